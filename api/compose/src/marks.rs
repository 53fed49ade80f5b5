//! Finds the settings of a service whose values come from variables or env files.

use super::merge;
use api::model::{ServiceSpec, VariableMarks};
use api::yaml::Position;
use api::yaml::{Entry, Node, Value};
use std::collections::BTreeSet;

/// Returns the marks of a service. `volumes` is the file's section, and `marked` has the positions of such values.
pub(super) fn of_service(
    service: &Node,
    spec: &ServiceSpec,
    volumes: Option<&Node>,
    marked: &BTreeSet<Position>,
) -> VariableMarks {
    let mut keys = BTreeSet::new();
    for Entry { key, node, .. } in entries(service) {
        if !matches!(key.as_str(), "environment" | "labels" | "deploy") {
            keys.extend(contains(&node, marked).then_some(key));
            continue;
        }
        for item in entries(&node) {
            // A variable without a value gets the caller's, and a placeholder may stand for a label.
            let is_indirect = key == "environment"
                && item
                    .node
                    .scalar()
                    .is_none_or(|text| text.contains(".Service.Labels"));
            if is_indirect || contains(&item.node, marked) {
                keys.insert(format!("{key}.{}", item.key));
            }
        }
    }
    // Mounts repeat the options of their volumes, such as the password of a share.
    let mut mounts = spec.template.container.mounts.iter();
    if mounts.any(|mount| !mount.options.driver_opts.is_empty())
        && volumes.is_some_and(|section| contains(section, marked))
    {
        keys.insert("volumes".into());
    }
    VariableMarks(Some(keys))
}

/// Returns the entries of a mapping, or of a list of `KEY=value`.
fn entries(node: &Node) -> Vec<Entry> {
    match &node.value {
        Value::Map(entries) => entries.clone(),
        Value::List(items) => items.iter().filter_map(merge::pair).collect(),
        _ => Vec::new(),
    }
}

fn contains(node: &Node, marked: &BTreeSet<Position>) -> bool {
    match &node.value {
        Value::Map(entries) => entries.iter().any(|entry| contains(&entry.node, marked)),
        Value::List(items) => items.iter().any(|item| contains(item, marked)),
        _ => marked.contains(&node.at),
    }
}
