//! `profiles:` of services. A service with profiles is deployed only while one of them is active.

use super::field::{Field, Report};
use api::yaml::{Node, Value, join_path, shorten};
use std::collections::BTreeMap;

/// The active profiles.
pub(super) struct Active {
    pub names: Vec<String>,
    /// They come from the variable `COMPOSE_PROFILES`, and not from `--profile`.
    pub is_from_variable: bool,
}

impl Active {
    /// Returns the advice that activates one more profile. The option would replace those of the variable.
    fn advice(&self, profile: &str) -> String {
        if self.is_from_variable && !self.names.is_empty() {
            format!("add {profile} to COMPOSE_PROFILES")
        } else {
            format!("add --profile {profile}")
        }
    }
}

/// Removes the services without an active profile, and the key `profiles` from the others. Returns the keys of the removed ones.
pub(super) fn select(root: &mut Node, active: &Active, report: &mut Report<'_>) -> Vec<String> {
    let services = root
        .entries_mut()
        .iter_mut()
        .find(|section| section.key == "services");
    let Some(section) = services else {
        return Vec::new();
    };
    let (at, Value::Map(services)) = (section.at, &mut section.node.value) else {
        return Vec::new();
    };
    // The advice that would activate each removed service.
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
        let is_active = |name: &String| {
            active
                .names
                .iter()
                .any(|active| active == name || active == "*")
        };
        if profiles.is_empty() || profiles.iter().any(is_active) {
            return true;
        }
        removed.insert(service.key.clone(), active.advice(&profiles[0]));
        false
    });
    if services.is_empty() && !removed.is_empty() {
        let cure = removed.values().next().cloned();
        report.error(
            Some(at),
            "services",
            "no service has an active profile".into(),
            cure,
        );
        section.node.value = Value::Broken;
        return Vec::new();
    }
    for service in services {
        check_dependencies(
            &mut service.node,
            &join_path("services", &service.key),
            &removed,
            report,
        );
    }
    removed.into_keys().collect()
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
        let Some(advice) = removed.get(name) else {
            return false;
        };
        let problem = format!(
            "the service {:?} is not deployed, because its profile is not active",
            shorten(name)
        );
        let cure = Some(advice.clone());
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
