//! The end of an attempt. Only this file reads gRPC codes for the jobs.

use crate::refusal::Refusal;
use api::model::Message;
use api::status::of_status;
use tonic::{Code, Status};

/// Result of an attempt.
pub type Outcome = Result<(), Failure>;

/// Cause of a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A node refuses, and would do so again.
    Refused,
    /// Something that the job needs doesn't exist.
    Gone,
    /// A disk is full.
    NoRoom,
    /// The state has changed meanwhile.
    Outdated,
    /// Anything else, such as a node or a quorum that doesn't answer.
    Other,
}

/// A failed attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The cause, for rules.
    pub cause: Cause,
    /// The cause, for users.
    pub text: Message,
    /// The attempt has transferred data before it failed.
    pub has_progressed: bool,
}

impl Failure {
    /// Creates a failure without progress.
    pub fn new(cause: Cause, text: impl Into<Message>) -> Self {
        Self {
            cause,
            text: text.into(),
            has_progressed: false,
        }
    }

    /// Converts an error of the leader itself, such as a lost quorum. No rule undoes a job for it at once.
    pub fn passing(error: impl Into<Status>) -> Self {
        Self::new(Cause::Other, of_status(&error.into()))
    }

    pub fn outdated() -> Self {
        Self::new(Cause::Outdated, "the job is no longer due")
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let cause = match status.code() {
            Code::FailedPrecondition => Cause::Refused,
            Code::NotFound => Cause::Gone,
            Code::ResourceExhausted => Cause::NoRoom,
            Code::Aborted => Cause::Outdated,
            _ => Cause::Other,
        };
        Self::new(cause, of_status(&status))
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Status::from(refusal).into()
    }
}
