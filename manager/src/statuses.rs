//! Statuses of failed writes, and the causes of failed calls to other nodes.

use api::model::Message;
use planner::refusal::Refusal;
use raft_store::ProposeError;
use rpc::dialer::root_cause;
use rpc::messages;
use rpc::proxy::retry_elsewhere;
use tonic::{Code, Status};

/// Returns the status for a failed read or write. `written` says whether a write may already have reached other
/// managers.
pub fn propose_status(error: ProposeError, written: bool) -> Status {
    match error {
        ProposeError::Refused(refused) => Refusal::from(refused).into(),
        ProposeError::NotLeader { .. } if !written => retry_elsewhere("this manager does not lead"),
        ProposeError::NotLeader { .. } => Status::unavailable(
            "this manager lost the lead during the change, which may have been made: check before you repeat it",
        ),
        ProposeError::TooLarge { bytes, limit } => Status::resource_exhausted(format!(
            "the change has {bytes} bytes and the limit is {limit}; make it in parts"
        )),
        ProposeError::Unavailable(cause) if !written => retry_elsewhere(cause),
        ProposeError::Unavailable(cause) => Status::unavailable(cause),
    }
}

/// Returns the reason for which a call to another node failed: that node's message, or the cause that kept the call
/// from reaching it.
pub fn reason(status: &Status) -> String {
    problem(status).to_string()
}

/// Does the same as [`reason`], and keeps the cures.
pub fn problem(status: &Status) -> Message {
    match status.code() {
        Code::Unavailable | Code::Unknown if std::error::Error::source(status).is_some() => {
            root_cause(status).into()
        }
        _ => messages::of_status(status),
    }
}
