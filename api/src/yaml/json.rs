//! Reads other YAML files than Compose files, with the same parser and limits.

use super::parse;
use super::{Budget, Node, Value};

/// Returns the first document of a YAML text as JSON.
///
/// # Errors
/// Returns the line and the problem.
pub fn to_json(text: &str) -> Result<serde_json::Value, String> {
    match parse::parse(text, 0, &mut Budget::default()) {
        Ok(documents) => Ok(documents.into_iter().next().map(json).unwrap_or_default()),
        Err(faults) => Err(faults.first().map_or_else(String::new, |fault| {
            format!("line {}: {}", fault.at.line, fault.problem)
        })),
    }
}

fn json(node: Node) -> serde_json::Value {
    match node.value {
        Value::Null | Value::Broken => serde_json::Value::Null,
        Value::Bool(value) => value.into(),
        Value::Number(text, whole) => match whole.and_then(|whole| i64::try_from(whole).ok()) {
            Some(whole) => whole.into(),
            None => text.into(),
        },
        Value::Text(text) => text.into(),
        Value::List(items) => items.into_iter().map(json).collect(),
        Value::Map(entries) => entries
            .into_iter()
            .map(|entry| (entry.key, json(entry.node)))
            .collect(),
    }
}
