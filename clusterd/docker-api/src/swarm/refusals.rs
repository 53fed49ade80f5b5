//! Errors that clients recognize by their text. Each begins with Docker's words.

use crate::protocol::ApiError;
use api::model::Feature;
use http::StatusCode;
use std::fmt::Display;
use tonic::{Code, Status};

/// Beginning of each refusal of a node that is no manager.
pub(super) const NO_MANAGER: &str = "This node is not a swarm manager.";

/// Returns a refusal with the status that clients expect of a node in the wrong state.
pub(super) fn unavailable(message: impl Display) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Returns the words with which dockerd passes on a refusal of its manager.
pub(super) fn of_manager(code: Code, words: impl Display) -> String {
    format!("rpc error: code = {code:?} desc = {words}")
}

/// Returns the error of a stale update. It has no cure, because docker-py compares its end.
pub(super) fn out_of_sequence() -> ApiError {
    ApiError::internal(of_manager(Code::Unknown, "update out of sequence"))
}

/// Converts a manager's refusal. With the code `code`, Docker's words replace the text before its cure.
pub(super) fn reworded(status: Status, code: Code, words: impl Display) -> ApiError {
    let problem = (status.code() == code).then(|| rpc::messages::of_status(&status));
    let mut error = ApiError::from(status);
    if let Some(problem) = problem {
        let cure = api::text::facts(&problem).into_iter().skip(1);
        error.message = cure.fold(words.to_string(), |text, part| format!("{text}; {part}"));
    }
    error
}

/// Converts the error of a search for one object.
pub(super) fn missing(kind: impl Display, name: &str, status: Status) -> ApiError {
    reworded(status, Code::NotFound, format!("{kind} {name} not found"))
}

/// Refuses a setting while the cluster may have a leader of an earlier release, which would drop it without an error.
pub(super) async fn check_level(
    api: &crate::Api,
    feature: Option<Feature>,
) -> Result<(), ApiError> {
    let Some(feature) = feature else {
        return Ok(());
    };
    let status = api
        .control()
        .get_status(api::proto::GetStatusRequest {})
        .await?;
    feature
        .require(status.get_ref().level)
        .map_err(|missing| ApiError::invalid(missing.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_object_has_dockers_words_and_the_managers_cure() {
        let status = Status::not_found("no service \"wbe\"; did you mean \"web\"?");
        let error = missing("service", "wbe", status);
        assert_eq!(error.status, StatusCode::NOT_FOUND);
        assert_eq!(
            error.message,
            "service wbe not found; did you mean \"web\"?"
        );
        let other = missing("service", "web", Status::unavailable("no leader; wait"));
        assert_eq!(other.message, "no leader; wait");
    }
}
