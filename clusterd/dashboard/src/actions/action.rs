//! An action as its form describes it, and its command.

use crate::fields::Fields;
use crate::view::text;
use api::proto::{RestoreVolumeRequest, RollbackStackRequest};
use api::syntax::time::{self, Context, LaterToday};
use tonic::Status;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Scale,
    Restart,
    Rollback,
    Stop,
    Start,
    StopStack,
    StartStack,
    /// Rollback of a stack.
    Release,
    Drain,
    Activate,
    Move,
    BackUp,
    /// Restore of a snapshot.
    Restore,
    RestoreAt,
}

impl Verb {
    const ALL: [Self; 14] = [
        Self::Scale,
        Self::Restart,
        Self::Rollback,
        Self::Stop,
        Self::Start,
        Self::StopStack,
        Self::StartStack,
        Self::Release,
        Self::Drain,
        Self::Activate,
        Self::Move,
        Self::BackUp,
        Self::Restore,
        Self::RestoreAt,
    ];

    /// Returns the value of the field `do`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Scale => "scale",
            Self::Restart => "restart",
            Self::Rollback => "rollback",
            Self::Stop => "stop",
            Self::Start => "start",
            Self::StopStack => "stop-stack",
            Self::StartStack => "start-stack",
            Self::Release => "release",
            Self::Drain => "drain",
            Self::Activate => "activate",
            Self::Move => "move",
            Self::BackUp => "backup",
            Self::Restore => "restore",
            Self::RestoreAt => "restore-at",
        }
    }
}

#[derive(Debug)]
pub(super) struct Action {
    pub verb: Verb,
    /// Service, stack, node or volume.
    pub name: String,
    /// Node of a volume's copy, or the repository of a restore.
    pub from: String,
    /// The user's choice: a number of tasks, a release, the target of a move, a repository, a snapshot or a time.
    pub value: String,
}

impl Action {
    pub fn parse(fields: &Fields) -> Result<Self, Status> {
        let verb = Verb::ALL
            .into_iter()
            .find(|verb| verb.word() == fields.get("do"));
        let verb = verb.filter(|_| !fields.get("name").is_empty());
        Ok(Self {
            verb: verb.ok_or_else(|| {
                Status::invalid_argument(
                    "the request names no known action and object; reload the page",
                )
            })?,
            name: fields.get("name").to_owned(),
            from: fields.get("from").to_owned(),
            value: fields.get("value").trim().to_owned(),
        })
    }

    pub fn replicas(&self) -> Result<u32, Status> {
        let value = &self.value;
        value.parse().map_err(|_| {
            Status::invalid_argument(format!("{value:?} is not a number of tasks; use 0 or more"))
        })
    }

    pub fn release(&self) -> Result<u32, Status> {
        let invalid = |_| Status::invalid_argument("the request names no release; reload the page");
        self.value.parse().map_err(invalid)
    }

    /// Returns the value as a time. It has to name its zone, because that of the browser is unknown.
    pub fn time(&self) -> Result<i64, Status> {
        let context = Context {
            now: jiff::Timestamp::now(),
            zone: None,
            later_today: LaterToday::Refused,
        };
        match time::parse(&self.value, &context) {
            Ok(at) => Ok(at.as_millisecond()),
            Err(refusal) => Err(Status::invalid_argument(refusal.to_string())),
        }
    }

    pub fn rollback_request(&self) -> Result<RollbackStackRequest, Status> {
        Ok(RollbackStackRequest {
            stack: self.name.clone(),
            to: Some(self.release()?),
            level: api::model::LEVEL,
            ..RollbackStackRequest::default()
        })
    }

    pub fn restore_request(&self) -> Result<RestoreVolumeRequest, Status> {
        let mut request = RestoreVolumeRequest {
            name: self.name.clone(),
            repository: self.from.clone(),
            ..RestoreVolumeRequest::default()
        };
        if self.verb == Verb::RestoreAt {
            request.at = Some(self.time()?);
        } else {
            request.snapshot.clone_from(&self.value);
        }
        Ok(request)
    }

    /// Returns the command line with the same effect.
    pub fn command(&self) -> String {
        let (name, from, value) = (self.name.as_str(), self.from.as_str(), self.value.as_str());
        match self.verb {
            Verb::Scale => text::command(&["service", "scale", &format!("{name}={value}")]),
            Verb::Restart => text::command(&["service", "restart", name]),
            Verb::Rollback => text::command(&["service", "rollback", name]),
            Verb::Stop => text::command(&["stop", name]),
            Verb::Start => text::command(&["start", name]),
            Verb::StopStack => text::command(&["stack", "stop", name]),
            Verb::StartStack => text::command(&["stack", "start", name]),
            Verb::Release => text::command(&["stack", "rollback", "--to", value, name]),
            Verb::Drain => text::command(&["node", "drain", name]),
            Verb::Activate => text::command(&["node", "update", "--availability", "active", name]),
            Verb::Move => text::command(&["volume", "move", "--from", from, name, value]),
            Verb::Restore => text::command(&[
                "volume",
                "restore",
                "--from",
                from,
                "--snapshot",
                value,
                name,
            ]),
            Verb::RestoreAt => {
                text::command(&["volume", "restore", "--from", from, "--at", value, name])
            }
            Verb::BackUp if value.is_empty() => {
                text::command(&["volume", "backup", "--node", from, name])
            }
            Verb::BackUp => {
                text::command(&["volume", "backup", "--to", value, "--node", from, name])
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(form: &str) -> Result<Action, Status> {
        Action::parse(&Fields::parse(form.as_bytes()))
    }

    #[test]
    fn a_form_becomes_its_command() {
        for (form, command) in [
            (
                "do=scale&name=web&value=3",
                "clusterctl service scale web=3",
            ),
            ("do=drain&name=a%3Bb", "clusterctl node drain 'a;b'"),
            (
                "do=move&name=v&from=a&value=b",
                "clusterctl volume move --from a v b",
            ),
        ] {
            assert_eq!(parse(form).unwrap().command(), command);
        }
    }

    #[test]
    fn an_incomplete_form_is_refused() {
        assert!(parse("do=remove&name=web").is_err() && parse("do=scale").is_err());
        for value in ["", "-1", "1.5", "4294967296"] {
            assert!(
                parse(&format!("do=scale&name=web&value={value}"))
                    .unwrap()
                    .replicas()
                    .is_err(),
                "{value}"
            );
        }
    }
}
