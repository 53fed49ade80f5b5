//! Refusals of calls, and their conversion to gRPC statuses.

use api::convert::ConvertError;
use api::model::Message;
use api::proto::ConsentQuestion;
use api::state::{ApplyError, ErrorKind};
use api::status;
use tonic::{Code, Status};

pub const OLD_MANAGER: &str =
    "a manager of an earlier version would ignore this setting; upgrade clusterd on all managers";

/// Refused call. Nothing was changed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// Kind of refusal, for programs.
    pub code: Code,
    /// Object, cause and cure, for users.
    pub text: Message,
    /// Present if the call would succeed with its caller's consent.
    pub question: Option<Box<ConsentQuestion>>,
}

// prost derives no `Eq` for a message with a list, but the question has only texts.
impl Eq for Refusal {}

impl Refusal {
    /// Returns a refusal that no consent can lift.
    pub fn new(code: Code, text: impl Into<Message>) -> Self {
        Self {
            code,
            text: text.into(),
            question: None,
        }
    }

    /// An object doesn't exist.
    pub fn not_found(text: impl Into<Message>) -> Self {
        Self::new(Code::NotFound, text)
    }

    /// The request makes no sense.
    pub fn invalid(text: impl Into<Message>) -> Self {
        Self::new(Code::InvalidArgument, text)
    }

    /// Something else has to be done first.
    pub fn first(text: impl Into<Message>) -> Self {
        Self::new(Code::FailedPrecondition, text)
    }

    /// The object has changed since the caller read it. Programs may read it again and repeat the change.
    pub fn changed(text: impl Into<Message>) -> Self {
        Self::new(Code::Aborted, text)
    }

    /// The name exists already.
    pub fn taken(text: impl Into<Message>) -> Self {
        Self::new(Code::AlreadyExists, text)
    }

    /// A limit or a pool is exhausted.
    pub fn exhausted(text: impl Into<Message>) -> Self {
        Self::new(Code::ResourceExhausted, text)
    }
}

/// Limits of a status text, in lines and bytes. It is sent as an HTTP/2 header, whose size is limited.
const LINES_MAX: usize = 20;
const BYTES_MAX: usize = 4096;

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        if let Some(question) = refusal.question {
            return question.into_status();
        }
        let text = shortened(refusal.text.to_string());
        match refusal.text == text.as_str() {
            true => status::refusal(refusal.code, refusal.text),
            false => status::refusal(refusal.code, text),
        }
    }
}

/// Cuts a text that is too long and says how many lines are missing.
fn shortened(text: String) -> String {
    let lines = text.lines().count();
    if lines <= LINES_MAX && text.len() <= BYTES_MAX {
        return text;
    }
    let (mut short, mut told) = (String::new(), 0);
    for line in text.lines().take(LINES_MAX) {
        if short.len() + line.len() > BYTES_MAX {
            break;
        }
        short.push_str(line);
        short.push('\n');
        told += 1;
    }
    if told == 0 {
        short.extend(text.chars().take(BYTES_MAX / 4));
        return short + " …";
    }
    short + &format!("… and {} more", lines - told)
}

impl From<ConsentQuestion> for Refusal {
    fn from(question: ConsentQuestion) -> Self {
        Self {
            code: Code::FailedPrecondition,
            text: question.summary(),
            question: Some(Box::new(question)),
        }
    }
}

impl From<ConvertError> for Refusal {
    fn from(error: ConvertError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<ApplyError> for Refusal {
    fn from(error: ApplyError) -> Self {
        let code = match error.kind {
            ErrorKind::NotFound => Code::NotFound,
            ErrorKind::Taken => Code::AlreadyExists,
            ErrorKind::InUse => Code::FailedPrecondition,
            ErrorKind::Conflict => Code::Aborted,
            ErrorKind::Invalid => Code::InvalidArgument,
        };
        Self::new(code, error.message)
    }
}

impl From<scheduler::allocate::Refusal> for Refusal {
    fn from(refusal: scheduler::allocate::Refusal) -> Self {
        Self::exhausted(refusal.to_string())
    }
}

/// Returns the refusal of a call that its caller may not make.
pub fn denied(text: impl Into<Message>) -> Refusal {
    Refusal::new(Code::PermissionDenied, text)
}

#[cfg(test)]
mod tests {
    use super::shortened;

    #[test]
    fn a_long_text_is_cut_at_its_end() {
        assert_eq!(shortened("a\nb".into()), "a\nb");
        let many: Vec<String> = (0..500).map(|n| format!("service s{n}: no")).collect();
        let short = shortened(many.join("\n"));
        assert!(short.starts_with("service s0: no\n"), "{short}");
        assert!(
            short.ends_with("service s19: no\n… and 480 more"),
            "{short}"
        );
        let wide = ["ä".repeat(1500), "b".repeat(3000)].join("\n");
        let short = shortened(wide);
        assert!(short.ends_with("ä\n… and 1 more"), "{short}");
        let one = shortened("ä".repeat(9000));
        assert!(one.ends_with("ä …") && one.len() < 4096, "{}", one.len());
    }
}
