//! Validation of secrets and configs.

use super::{Problems, bounded, is_path, labels, object};
use api::model::{ContainerSpec, PayloadFile, PayloadKey, PayloadSpec, StackSpec};
use std::collections::BTreeSet;

/// Checks a secret or a config.
pub fn payload(spec: &PayloadSpec, problems: &mut Problems) {
    let what = spec.key().to_string();
    object(spec.kind.as_str(), &spec.name, problems);
    labels(&what, &spec.labels, problems);
    if let Some(problem) = spec.kind.size_problem(spec.data.as_bytes().len()) {
        problems.push(format!("{what}: {problem}"));
    } else if spec.is_template
        && let Err(problem) = api::content_template::check(spec.data.as_bytes())
    {
        problems.push(format!("{what}: {problem}"));
    }
}

/// Checks the files of secrets and configs in a container.
pub(super) fn files<'a>(
    what: &str,
    files: impl ExactSizeIterator<Item = &'a PayloadFile>,
    container: &ContainerSpec,
    problems: &mut Problems,
) {
    bounded(what, "secrets and configs", files.len(), problems);
    let mut targets: BTreeSet<&String> = container.mounts.iter().map(|m| &m.target).collect();
    for file in files {
        let (source, target) = (&file.source, &file.target);
        if !is_path(target) || target == "/" {
            problems.push(format!(
                "{what}: {source}: target {target:?} is not an absolute path below /"
            ));
        }
        if !targets.insert(target) {
            problems.push(format!(
                "{what}: {source}: the target {target} is used twice"
            ));
        }
        if file.mode > 0o7777 {
            problems.push(format!(
                "{what}: {source}: {:o} is not a valid file mode",
                file.mode
            ));
        }
    }
}

/// Checks that a stack's secrets and configs are unique, and that together they fit into one transaction.
pub(super) fn of_stack(spec: &StackSpec, problems: &mut Problems) {
    let mut seen = BTreeSet::new();
    for part in &spec.payloads {
        payload(part, problems);
        let key = part.key();
        if part.stack.as_deref() != Some(spec.name.as_str()) {
            problems.push(format!("{key}: it doesn't belong to stack {}", spec.name));
        }
        if spec.external_payloads.contains(&key) {
            problems.push(format!("{key}: it can't be the stack's own and external"));
        }
        if !seen.insert(key.clone()) {
            problems.push(format!("{key}: it is listed twice"));
        }
    }
    bounded(
        &format!("stack {}", spec.name),
        "external secrets and configs",
        spec.external_payloads.len(),
        problems,
    );
    if let Some(problem) = api::model::too_much_data(&spec.payloads) {
        problems.push(format!("stack {}: {problem}", spec.name));
    }
}

/// Returns whether a stack's services may refer to this payload.
pub(super) fn has(spec: &StackSpec, key: &PayloadKey) -> bool {
    spec.external_payloads.contains(key) || spec.payloads.iter().any(|part| part.key() == *key)
}
