//! Remarks about data that the reply to any call may carry, and questions to its user. Both travel in headers, so a new call
//! needs no field for them.

use crate::messages;
use api::message;
use api::model::{Cure, Message};
use api::proto::Candidates;
use prost::Message as _;
use tonic::metadata::{BinaryMetadataValue, MetadataMap, MetadataValue};
use tonic::{Code, Request, Status};

const REMARK_HEADER: &str = "x-cluster-remark-bin";
const MARKS_HEADER: &str = "x-cluster-remark-marks-bin";
const ANSWER_HEADER: &str = "x-cluster-answer";
/// Limit for all remarks of a reply in bytes. HTTP/2 limits the size of headers.
const BYTES_MAX: usize = 6_500;

/// Adds lines for the user to a reply.
pub fn attach(headers: &mut MetadataMap, remarks: &[Message]) {
    let mut append = |remark: &Message| {
        headers.append_bin(
            REMARK_HEADER,
            MetadataValue::from_bytes(remark.to_string().as_bytes()),
        );
        headers.append_bin(MARKS_HEADER, messages::header(remark));
    };
    let mut bytes = 0;
    for (at, remark) in remarks.iter().enumerate() {
        // Each header has an overhead of 32 bytes and its name.
        bytes += remark.len() + messages::header(remark).as_encoded_bytes().len() + 128;
        if bytes > BYTES_MAX {
            return append(
                &message!("... and {} more", remarks.len() - at; "see {command}" => status()),
            );
        }
        append(remark);
    }
}

/// Returns the lines that a reply has for the user.
#[must_use]
pub fn read(headers: &MetadataMap) -> Vec<Message> {
    let mut marks = headers.get_all_bin(MARKS_HEADER).into_iter();
    let read = |text: &BinaryMetadataValue| {
        let marks = marks.next();
        let text = String::from_utf8_lossy(&text.to_bytes().ok()?).into_owned();
        Some(messages::read(text, marks).printable(1_000))
    };
    headers
        .get_all_bin(REMARK_HEADER)
        .into_iter()
        .filter_map(read)
        .collect()
}

/// Treatment of a call that may continue with the wrong copy of a volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum InDoubt {
    /// The call fails with a [`question`].
    #[default]
    Ask,
    /// The user has agreed.
    Continue,
}

impl InDoubt {
    /// Returns the treatment that a request asks for.
    pub fn of<T>(request: &Request<T>) -> Self {
        match request.metadata().get(ANSWER_HEADER) {
            Some(answer) if answer == "yes" => Self::Continue,
            _ => Self::Ask,
        }
    }

    /// Returns a request with this treatment.
    pub fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let value = match self {
            Self::Ask => "ask",
            Self::Continue => "yes",
        };
        request
            .metadata_mut()
            .insert(ANSWER_HEADER, MetadataValue::from_static(value));
        request
    }
}

/// Returns the refusal of a call whose user has to choose first. Its text has the command for each choice, and its details have
/// the candidates, for a client that can ask.
#[must_use]
pub fn question(candidates: &Candidates, choices: Vec<Cure>) -> Status {
    let cause = message!("{}; nothing was changed", candidates.doubt);
    let text = cause.and(Message::all(choices.into_iter().map(Message::from)));
    let refusal = messages::refusal(Code::FailedPrecondition, text);
    Status::with_details_and_metadata(
        refusal.code(),
        refusal.message(),
        candidates.encode_to_vec().into(),
        refusal.metadata().clone(),
    )
}

/// Returns the candidates of a [`question`], or `None` for other refusals.
#[must_use]
pub fn candidates(status: &Status) -> Option<Candidates> {
    Candidates::decode(status.details())
        .ok()
        .filter(|candidates| !candidates.doubt.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_answer_continues_in_doubt() {
        assert_eq!(InDoubt::of(&Request::new(())), InDoubt::Ask);
        for treatment in [InDoubt::Ask, InDoubt::Continue] {
            assert_eq!(InDoubt::of(&treatment.request(())), treatment);
        }
    }

    #[test]
    fn remarks_beyond_the_limit_are_counted() {
        let (mut headers, remarks) = (MetadataMap::new(), vec![Message::from("ü".repeat(468)); 10]);
        attach(&mut headers, &remarks);
        let read = read(&headers);
        assert_eq!(read[..6], remarks[..6]);
        assert_eq!(read[6..], ["... and 4 more; see `clusterctl status`"]);
    }
}
