//! Conversions of single values between Docker's bodies and the model. `field` names the value in errors.

use crate::protocol::{ApiError, Result};
use api::model::Labels;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::HashMap;
use std::fmt::Display;

/// Returns the refusal of a field.
pub(super) fn invalid(field: &str, problem: impl Display) -> ApiError {
    ApiError::invalid(format!("{field}: {problem}"))
}

/// Returns a value unless it is zero or empty.
pub(crate) fn nonzero<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// Returns true if a value, or any part of it, is neither zero nor empty.
pub(super) fn is_set(value: &impl Serialize) -> bool {
    fn has_content(value: &Value) -> bool {
        match value {
            Value::Null => false,
            Value::Bool(is_true) => *is_true,
            Value::Number(number) => number.as_f64() != Some(0.0),
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => items.iter().any(has_content),
            Value::Object(fields) => fields.values().any(has_content),
        }
    }
    serde_json::to_value(value).is_ok_and(|value| has_content(&value))
}

/// Reads a number of a smaller type.
pub(super) fn number<T: TryFrom<i64>>(field: &str, value: Option<i64>) -> Result<Option<T>> {
    let narrow = |value: i64| {
        let refusal = |_| invalid(field, format!("{value} is out of range"));
        T::try_from(value).map_err(refusal)
    };
    value.map(narrow).transpose()
}

/// Reads a number for which 0 means absent.
pub(super) fn positive<T: TryFrom<i64>>(field: &str, value: Option<i64>) -> Result<Option<T>> {
    number(field, value.and_then(nonzero))
}

/// Returns a number as Docker's bodies have it, saturating.
pub(super) fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Reads the nanoseconds of a Go duration as milliseconds.
pub(super) fn duration_ms(field: &str, ns: Option<i64>) -> Result<Option<u64>> {
    Ok(number::<u64>(field, ns)?.map(|ns| ns.div_ceil(1_000_000)))
}

/// Reads a duration for which 0 means the default.
pub(super) fn positive_ms(field: &str, ns: Option<i64>) -> Result<Option<u64>> {
    duration_ms(field, ns.and_then(nonzero))
}

/// Converts milliseconds to the nanoseconds of a Go duration.
pub(super) fn nanoseconds(ms: u64) -> i64 {
    signed(ms).saturating_mul(1_000_000)
}

/// Converts between enums whose variants have the same names in JSON. Returns `None` for Docker's empty name.
pub(super) fn word<T: DeserializeOwned>(variant: impl Serialize) -> Option<T> {
    let name = serde_json::to_value(variant).ok();
    serde_json::from_value(name.filter(|name| name != "")?).ok()
}

pub(crate) fn read_map(map: Option<HashMap<String, String>>) -> Labels {
    map.into_iter().flatten().collect()
}

pub(crate) fn show_map(map: &Labels) -> HashMap<String, String> {
    map.clone().into_iter().collect()
}
