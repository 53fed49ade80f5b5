//! `profiles:` of services. A service with profiles is part of the stack only while one of them is active.

use super::field::{Field, Report};
use api::yaml::{Node, Value, join_path, shorten};
use std::collections::BTreeMap;

/// Removes the services without an active profile, and the key `profiles` from the others.
pub(super) fn select(root: &mut Node, active: &[String], report: &mut Report<'_>) {
    let services = root
        .entries_mut()
        .iter_mut()
        .find(|section| section.key == "services");
    let Some(section) = services else {
        return;
    };
    let (at, Value::Map(services)) = (section.at, &mut section.node.value) else {
        return;
    };
    // The profiles of each removed service.
    let mut removed: BTreeMap<String, String> = BTreeMap::new();
    services.retain_mut(|service| {
        let Some(entry) = service.node.take("profiles") else {
            return true;
        };
        let field = Field {
            path: format!("{}.profiles", join_path("services", &service.key)),
            key: "profiles",
            at: entry.at,
            node: &entry.node,
        };
        let Some(profiles) = names(report, &field) else {
            return true;
        };
        let is_active = |name: &String| active.iter().any(|active| active == name || active == "*");
        if profiles.is_empty() || profiles.iter().any(is_active) {
            return true;
        }
        let (what, name) = match profiles.as_slice() {
            [one] => ("its profile", one.clone()),
            _ => ("none of its profiles", profiles.join(", ")),
        };
        let state = if profiles.len() == 1 {
            "is not active"
        } else {
            "is active"
        };
        let text = format!(
            "not deployed, because {what} ({name}) {state}; add --profile {}",
            profiles[0]
        );
        report.warn(&field, text);
        removed.insert(service.key.clone(), profiles[0].clone());
        false
    });
    if services.is_empty() && !removed.is_empty() {
        let cure = removed
            .values()
            .next()
            .map(|profile| format!("add --profile {profile}"));
        report.error(
            Some(at),
            "services",
            "no service has an active profile".into(),
            cure,
        );
        section.node.value = Value::Broken;
        return;
    }
    for service in services {
        check_dependencies(
            &mut service.node,
            &join_path("services", &service.key),
            &removed,
            report,
        );
    }
}

fn names(report: &mut Report<'_>, field: &Field<'_>) -> Option<Vec<String>> {
    let items = field.items(report, "a list of profiles")?;
    let mut names = Vec::with_capacity(items.len());
    for item in items {
        names.push(item.text(report, "the name of a profile")?.to_owned());
    }
    Some(names)
}

/// Refuses dependencies on removed services, and drops those that are not required.
fn check_dependencies(
    service: &mut Node,
    path: &str,
    removed: &BTreeMap<String, String>,
    report: &mut Report<'_>,
) {
    let depends_on = service
        .entries_mut()
        .iter_mut()
        .find(|key| key.key == "depends_on");
    let Some(depends_on) = depends_on else {
        return;
    };
    let mut refuse = |at, name: &str| {
        let Some(profile) = removed.get(name) else {
            return false;
        };
        let problem = format!(
            "the service {:?} is not deployed, because its profile is not active",
            shorten(name)
        );
        let cure = Some(format!("add --profile {profile}"));
        report.error(Some(at), &format!("{path}.depends_on"), problem, cure);
        true
    };
    match &mut depends_on.node.value {
        Value::List(items) => {
            items.retain(|item| !item.scalar().is_some_and(|name| refuse(item.at, &name)))
        }
        Value::Map(entries) => entries.retain(|entry| {
            let required = entry.node.get("required").map(|entry| &entry.node.value);
            let optional =
                required == Some(&Value::Bool(false)) && removed.contains_key(&entry.key);
            !optional && !refuse(entry.at, &entry.key)
        }),
        _ => {}
    }
}
