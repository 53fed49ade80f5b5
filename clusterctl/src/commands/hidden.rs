//! Hides the values from variables and env files in the JSON of lists, by the rules of a plan.
//!
//! Only texts are replaced, so each field keeps its type.

use super::rows::ServiceRow;
use anyhow::Result;
use api::model::{HIDDEN, VariableMarks, compose_key, is_hidden};
use serde_json::Value;

/// Fields of a service's spec that stay, because the table shows them too.
const SHOWN_FIELDS: [&str; 3] = ["mode", "ports", "ingress_ports"];

/// The `--show-values` option of lists.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ShowValuesArg {
    /// With --format json, show the values that may come from variables and env files
    #[arg(long)]
    pub show_values: bool,
}

/// Returns a service as JSON, without the values of its present and its previous configuration.
pub fn service(row: &ServiceRow) -> Result<Value> {
    let mut json = serde_json::to_value(row)?;
    for (name, spec) in ["spec", "previous"].into_iter().zip(row.service.specs()) {
        for (field, value) in json[name].as_object_mut().into_iter().flatten() {
            if !SHOWN_FIELDS.contains(&field.as_str()) {
                hide(value, field, &spec.variables);
            }
        }
    }
    Ok(json)
}

/// Hides the commands of the backups in a stack's JSON. The origin of their words is not stored.
pub fn hide_in_stack(json: &mut Value) {
    let policies = json.get_mut("policies").and_then(Value::as_object_mut);
    for (_, policy) in policies.into_iter().flatten() {
        for (field, value) in policy.as_object_mut().into_iter().flatten() {
            hide(value, field, &VariableMarks::default());
        }
    }
}

fn hide(value: &mut Value, path: &str, marks: &VariableMarks) {
    match value {
        Value::Object(fields) => {
            for (field, inner) in fields {
                hide(inner, &format!("{path}.{field}"), marks);
            }
        }
        Value::Array(items) => {
            for item in items {
                hide(item, path, marks);
            }
        }
        Value::String(text) => hide_text(text, &compose_key(path), marks),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn hide_text(text: &mut String, setting: &str, marks: &VariableMarks) {
    if setting != "environment" {
        if is_hidden(marks, setting) {
            *text = HIDDEN.to_owned();
        }
    } else if let Some((name, _)) = text.split_once('=')
        && is_hidden(marks, &format!("{setting}.{name}"))
    {
        *text = format!("{name}={HIDDEN}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_stack_keeps_its_policies_without_their_commands() {
        let policy = |word: &str| {
            let options = json!({"before": [word], "after": [word], "dump": [word], "load": [word], "check": [word], "service": "db"});
            json!({"name": "shop", "policies": {"shop_db": {"backup": {"repository": "offsite", "options": options}}}})
        };
        let mut stack = policy("--password=planted");
        hide_in_stack(&mut stack);
        assert_eq!(stack, policy(HIDDEN));
    }
}
