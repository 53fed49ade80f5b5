//! Parts that all of Swarm's objects share: id, version, times and labels.

use super::refusals;
use crate::protocol::{ApiError, Request, Response, Result, response, time};
use api::model::{Labels, Meta};
use docker_types::models::ObjectVersion;
use docker_types::swarm::Versioned;
use http::StatusCode;
use std::fmt::Display;

/// Label by which Docker's clients group objects into a stack.
pub(super) const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Adds id, version and times to the fields of an object.
pub(super) fn with_meta<T>(id: impl Display, meta: Meta, object: T) -> Versioned<T> {
    Versioned {
        id: id.to_string(),
        version: version(meta.revision),
        created_at: time::format_ms(meta.created_at.0),
        updated_at: time::format_ms(meta.updated_at.0),
        object,
    }
}

pub(super) fn version(index: u64) -> ObjectVersion {
    ObjectVersion { index: Some(index) }
}

/// Returns an object's labels, with the one that names its stack.
pub(crate) fn with_stack(labels: &Labels, stack: Option<&str>) -> Labels {
    let mut labels = labels.clone();
    labels.extend(stack.map(|stack| (STACK_LABEL.to_owned(), stack.to_owned())));
    labels
}

/// Returns the keys that only `old` has.
pub(super) fn removed_labels(old: &Labels, new: &Labels) -> Vec<String> {
    old.keys()
        .filter(|key| !new.contains_key(*key))
        .cloned()
        .collect()
}

/// Converts a message of a manager's reply.
pub(super) fn decode<P, T: TryFrom<P, Error: Display>>(message: Option<P>) -> Result<T> {
    T::try_from(present(message)?).map_err(ApiError::internal)
}

/// Returns a part that a manager's reply has to have.
pub(super) fn present<T>(part: Option<T>) -> Result<T> {
    part.ok_or_else(|| ApiError::internal("the manager's reply is incomplete"))
}

/// Refuses an update that is not based on the object's current version.
pub(super) fn check_version(request: &Request, meta: Meta) -> Result<()> {
    match request.number::<u64>("version")? {
        None => Err(ApiError::invalid(
            "the parameter version is missing; send the object's Version.Index",
        )),
        Some(version) if version == meta.revision => Ok(()),
        Some(_) => Err(refusals::out_of_sequence()),
    }
}

pub(super) fn done() -> Response {
    response::empty(StatusCode::OK)
}
