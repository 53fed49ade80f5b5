//! Parts that all of Swarm's objects share: id, version, times and labels.

use crate::protocol::{ApiError, Request, Response, Result, response, time};
use api::model::{Labels, Meta};
use http::StatusCode;
use serde_json::{Value, json};
use std::fmt::Display;

/// Label by which Docker's clients group objects into a stack.
pub(super) const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Adds id, version and times to the fields of an object.
pub(super) fn with_meta(id: impl Display, meta: Meta, mut object: Value) -> Value {
    object["ID"] = id.to_string().into();
    object["Version"] = json!({"Index": meta.revision});
    object["CreatedAt"] = time::format_ms(meta.created_at.0).into();
    object["UpdatedAt"] = time::format_ms(meta.updated_at.0).into();
    without_absent(object)
}

/// Removes the fields of an object that are `null`, `false`, an empty text or an empty list, as dockerd does.
pub(super) fn without_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| match value {
            Value::Null | Value::Bool(false) => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            _ => true,
        });
    }
    object
}

fn without_absent(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// Returns an object's labels, with the one that names its stack.
pub(super) fn with_stack(labels: &Labels, stack: Option<&str>) -> Labels {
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

/// Converts milliseconds to the nanoseconds of a Go duration.
pub(super) fn nanoseconds(ms: u64) -> i64 {
    i64::try_from(ms)
        .unwrap_or(i64::MAX)
        .saturating_mul(1_000_000)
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
        Some(_) => Err(out_of_sequence()),
    }
}

/// Returns the error of a stale update. Clients recognize it by its first words.
pub(super) fn out_of_sequence() -> ApiError {
    ApiError::internal("update out of sequence: the object has changed meanwhile; try again")
}

pub(super) fn done() -> Response {
    response::empty(StatusCode::OK)
}
