//! Difference between two forms of a body, as a JSON merge patch (RFC 7386).

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

type Patch = Map<String, Value>;

/// Returns the patch that turns `normal` into `written`. It is empty if they are equal.
pub(super) fn difference<T: Serialize>(normal: &T, written: &T) -> String {
    match (serde_json::to_value(normal), serde_json::to_value(written)) {
        (Ok(Value::Object(from)), Ok(Value::Object(to))) if from != to => {
            Value::Object(patch_between(&from, to)).to_string()
        }
        _ => String::new(),
    }
}

fn patch_between(from: &Patch, to: Patch) -> Patch {
    let removed = from.keys().filter(|key| !to.contains_key(*key));
    let mut patch: Patch = removed.map(|key| (key.clone(), Value::Null)).collect();
    for (key, new) in to {
        let change = match (from.get(&key), new) {
            (Some(old), new) if *old == new => continue,
            (Some(Value::Object(old)), Value::Object(new)) => {
                Value::Object(patch_between(old, new))
            }
            (_, new) => new,
        };
        patch.insert(key, change);
    }
    patch
}

/// Applies each part of a patch after which `is_same` still holds for the body.
pub(super) fn apply<T: Serialize + DeserializeOwned>(
    normal: T,
    patch: &str,
    is_same: impl Fn(&T) -> bool,
) -> T {
    let (Ok(patch), Ok(json)) = (serde_json::from_str(patch), serde_json::to_value(&normal)) else {
        return normal;
    };
    let mut current = (normal, json);
    try_part(&mut current, &[], &patch, &is_same);
    current.0
}

/// Applies the part of a patch at a path, or else those of its own parts that keep the meaning.
fn try_part<T: DeserializeOwned>(
    current: &mut (T, Value),
    path: &[&str],
    part: &Value,
    is_same: &impl Fn(&T) -> bool,
) {
    let wrap = |inner, key: &&str| Value::Object(Patch::from_iter([((*key).to_owned(), inner)]));
    let mut json = current.1.clone();
    merge(&mut json, path.iter().rfold(part.clone(), wrap));
    match T::deserialize(&json).ok().filter(is_same) {
        Some(body) => *current = (body, json),
        None => {
            for (key, inner) in part.as_object().into_iter().flatten() {
                try_part(current, &[path, &[key.as_str()]].concat(), inner, is_same);
            }
        }
    }
}

fn merge(target: &mut Value, patch: Value) {
    match (target, patch) {
        (Value::Object(fields), Value::Object(patch)) => {
            for (key, change) in patch {
                match change {
                    Value::Null => drop(fields.remove(&key)),
                    change => merge(fields.entry(key).or_insert(Patch::new().into()), change),
                }
            }
        }
        (target, patch) => *target = patch,
    }
}
