//! Lists what a deploy changes, with the changed settings and the affected tasks. Pure.

use super::{networks_of_stack, payloads_of_stack, policies};
use crate::shortage;
use api::model::{
    HIDDEN, PayloadRef, Release, Service, ServiceSpec, StackSpec, TaskState, UpdatePolicy,
    VariableMarks, compose_key, is_hidden,
};
use api::proto::stack_change::Action;
use api::proto::{DeployStackReply, SettingChange, StackChange};
use api::state::State;
use api::wire::StackObject;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Settings of an object: the value by setting and, for items of a list, by item.
type Settings = BTreeMap<(String, String), String>;

/// Returns the changes between the states before and after the deploy of `spec`, which had this reply. Values from
/// variables are hidden without `show_values`.
pub fn changes(
    before: &State,
    after: &State,
    spec: &StackSpec,
    reply: &DeployStackReply,
    show_values: bool,
) -> Vec<StackChange> {
    let mut changes = Vec::new();
    for (action, names) in [
        (Action::Created, &reply.created),
        (Action::Changed, &reply.updated),
        (Action::Removed, &reply.removed),
        (Action::Unchanged, &reply.unchanged),
    ] {
        changes.extend(names.iter().map(|name| change(before, after, action, name)));
    }
    for change in changes.iter_mut().filter(|it| it.kind == policies::KIND) {
        let [old, new] = [before, after].map(|state| policy(state, &spec.name, &change.name));
        change.settings = difference(&old, &new);
    }
    for change in changes.iter_mut().filter(|change| change.kind == "service") {
        let replacement = reply.replacements.get(&change.name);
        change.replacement = replacement.cloned().unwrap_or_default();
    }
    let listed: BTreeSet<String> = changes
        .iter()
        .map(|change| format!("{} {}", change.kind, change.name))
        .collect();
    // Garbage collection removes what no service uses any more.
    let networks = networks_of_stack(before, &spec.name)
        .map(|network| format!("network {}", network.spec.name));
    let payloads =
        payloads_of_stack(before, &spec.name).map(|payload| payload.spec.key().to_string());
    let unused: BTreeSet<String> = networks
        .chain(payloads)
        .filter(|name| !listed.contains(name))
        .collect();
    // The reply of a partial deploy lacks the objects of the other services.
    if spec.only.is_empty() && super::profiles::kept(before, spec).is_empty() {
        changes.extend(
            unused
                .iter()
                .map(|name| change(before, after, Action::Removed, name)),
        );
    }
    for change in changes.iter_mut().filter(|_| !show_values) {
        let marks = [before, after].map(|state| {
            let service = state.service_by_name(&change.name);
            let service = service.filter(|_| change.kind == "service");
            service
                .map(|it| it.spec.variables.clone())
                .unwrap_or_default()
        });
        hide(&mut change.settings, &marks);
    }
    changes
}

/// Hides the values that come from variables, by the marks of the old and of the new spec.
pub fn hide(settings: &mut [SettingChange], marks: &[VariableMarks; 2]) {
    for SettingChange { setting, old, new } in settings {
        for (value, marks) in [old, new].into_iter().zip(marks) {
            if value.is_some() && is_hidden(marks, setting) {
                *value = Some(HIDDEN.into());
            }
        }
    }
}

/// Returns the change of an object, whose text is its kind and name: `service shop_web`.
fn change(before: &State, after: &State, action: Action, text: &str) -> StackChange {
    let StackObject { kind, name } = StackObject::from_wire(text);
    let mut change = StackChange {
        kind: kind.into(),
        name: name.into(),
        action: action.into(),
        ..StackChange::default()
    };
    if kind == "service" {
        let (old, new) = (before.service_by_name(name), after.service_by_name(name));
        count_tasks(before, old.map(|s| &**s), new.map(|s| &**s), &mut change);
        let [old, new] = [(before, old), (after, new)].map(|(state, it)| match (it, action) {
            (Some(it), Action::Changed) => service(state, &it.spec),
            (Some(it), Action::Created | Action::Removed) => routes(state, &it.spec),
            _ => Settings::new(),
        });
        change.settings = difference(&old, &new);
    } else if action == Action::Changed {
        change.settings = difference(&payload(before, text), &payload(after, text));
    }
    change
}

/// Returns the services that differ between two releases.
pub fn between_releases(
    state: &State,
    from: &Release,
    to: &Release,
    show_values: bool,
) -> Vec<StackChange> {
    let specs = from.services.iter().chain(&to.services);
    let names: BTreeSet<&String> = specs.map(|spec| &spec.name).collect();
    let changes = names.into_iter().filter_map(|name| {
        let (action, old, new) = match (from.service(name), to.service(name)) {
            (Some(old), Some(new)) => (Action::Changed, service(state, old), service(state, new)),
            (Some(old), None) => (Action::Removed, routes(state, old), Settings::new()),
            (None, new) => (Action::Created, Settings::new(), routes(state, new?)),
        };
        let mut settings = difference(&old, &new);
        if !show_values {
            let marks =
                [from, to].map(|release| release.service(name).map(|it| it.variables.clone()));
            hide(&mut settings, &marks.map(Option::unwrap_or_default));
        }
        (action != Action::Changed || !settings.is_empty()).then(|| StackChange {
            kind: "service".into(),
            name: name.clone(),
            action: action.into(),
            settings,
            ..StackChange::default()
        })
    });
    changes.collect()
}

fn count_tasks(
    before: &State,
    old: Option<&Service>,
    new: Option<&Service>,
    change: &mut StackChange,
) {
    // A change of a scheduled job starts no task, and only 0 replicas stop a run.
    let is_scheduled = |service: &Service| service.spec.schedule.is_some();
    if new.is_some_and(|new| new.spec.due_times().is_some()) && old.is_none_or(is_scheduled) {
        return;
    }
    if new.is_some_and(|new| new.is_skipped() || new.is_stopped()) {
        return;
    }
    let is_live = |task: &&std::sync::Arc<api::model::Task>| {
        task.desired <= TaskState::Running && !task.status.state.is_ended()
    };
    // A slot has two live tasks while an update waits.
    let live = old.map_or(0, |old| {
        let tasks = before.tasks_of_service(old.id).filter(is_live);
        tasks.map(|task| task.slot).collect::<BTreeSet<_>>().len()
    });
    let live = u32::try_from(live).unwrap_or(u32::MAX);
    // The number of tasks of a global service follows from the nodes, which a deploy doesn't change.
    let continuous = new.filter(|new| !is_scheduled(new));
    let wanted = continuous.map_or(0, |new| new.spec.mode.replicas().unwrap_or(live));
    if let (Some(old), Some(new)) = (old, new)
        && old.template_revision != new.template_revision
    {
        // After a failed update, tasks may still have the configuration that returns.
        let tasks = before.tasks_of_service(old.id).filter(is_live);
        let staying = tasks.filter(|task| before.is_current(new, task)).count();
        let staying = u32::try_from(staying).unwrap_or(u32::MAX);
        change.tasks_restarted = live.min(wanted).saturating_sub(staying);
    }
    change.tasks_stopped = live.saturating_sub(wanted);
    // A completed task is not repeated while its configuration stays.
    let completed = match (old, new) {
        (Some(old), Some(new)) if old.template_revision == new.template_revision => {
            shortage::completed(before, old, new.meta.updated_at)
        }
        _ => 0,
    };
    change.tasks_started = wanted.saturating_sub(live).saturating_sub(completed);
}

fn difference(old: &Settings, new: &Settings) -> Vec<SettingChange> {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| old.get(key) != new.get(key));
    let change = |key: &(String, String)| SettingChange {
        setting: key.0.clone(),
        old: old.get(key).cloned(),
        new: new.get(key).cloned(),
    };
    changed.map(change).collect()
}

/// Returns the newest version and the labels of a secret or config, never its content.
fn payload(state: &State, text: &str) -> Settings {
    let payloads = state.payloads().values();
    let newest = payloads
        .filter(|payload| payload.spec.key().to_string() == text)
        .max_by_key(|payload| payload.version);
    let mut settings = Settings::new();
    if let Some(payload) = newest {
        let key = |setting: String| (setting, String::new());
        settings.insert(
            key("content".into()),
            format!("version {}", payload.version),
        );
        for (name, value) in &payload.spec.labels {
            settings.insert(key(format!("labels.{name}")), value.clone());
        }
    }
    settings
}

/// Returns the settings of the policy that a stack has for a volume.
fn policy(state: &State, stack: &str, volume: &str) -> Settings {
    let mut settings = Settings::new();
    if let Ok(value) = serde_json::to_value(policies::policy(state, stack, volume)) {
        flatten("", &value, &mut settings);
    }
    settings
}

/// Returns the routes of a service, with the versions of their secrets.
fn routes(state: &State, spec: &ServiceSpec) -> Settings {
    let mut settings = Settings::new();
    for mut route in spec.routes.iter().cloned() {
        for secret in route.secrets_mut() {
            let payload = secret.payload.and_then(|id| state.payloads().get(&id));
            if let Some(payload) = payload.filter(|payload| payload.version > 0) {
                secret.name = format!("{} (version {})", secret.name, payload.version);
            }
        }
        let text = api::syntax::route::describe(&route);
        settings.insert(("x-routes".into(), route.url()), text);
    }
    settings
}

/// Returns the settings of a service by their Compose keys.
fn service(state: &State, spec: &ServiceSpec) -> Settings {
    let mut settings = routes(state, spec);
    let mut spec = spec.clone();
    spec.routes.clear();
    for access in std::mem::take(&mut spec.port_access) {
        let key = format!(
            "ports.{}/{}.x-allow",
            access.target,
            access.protocol.as_str()
        );
        settings.insert((key, String::new()), access.allow.join(", "));
    }
    for ports in std::mem::take(&mut spec.expose) {
        let protocol = ports.protocol.as_str();
        let text = if ports.first == ports.last {
            format!("{}/{protocol}", ports.first)
        } else {
            format!("{}-{}/{protocol}", ports.first, ports.last)
        };
        settings.insert(("expose".into(), text.clone()), text);
    }
    // These follow from other settings.
    spec.gives_up = false;
    spec.may_finish = false;
    if let Some(image) = spec.template.container.pinned_image.take() {
        settings.insert(("image.id".into(), String::new()), image.id);
    }
    for network in std::mem::take(&mut spec.template.networks) {
        let name = state
            .networks()
            .get(&network.network)
            .map(|network| network.spec.name.clone());
        let key = format!("networks.{}", name.unwrap_or_default());
        settings.insert(
            (key, String::new()),
            format!("aliases {}", network.aliases.join(", ")),
        );
    }
    for PayloadRef { payload, file, .. } in std::mem::take(&mut spec.template.payloads) {
        let version = state
            .payloads()
            .get(&payload)
            .map_or(0, |payload| payload.version);
        let key = format!("{}s.{}", file.source.kind, file.source.name);
        let text = format!(
            "{}:{} {:04o}, version {version}",
            file.uid, file.gid, file.mode
        );
        settings.insert(
            (key, file.target.clone()),
            format!("{} {text}", file.target),
        );
    }
    if let Ok(value) = serde_json::to_value(&spec) {
        flatten("", &value, &mut settings);
    }
    // The model has all keys of these mappings once the file has one. A release chooses by itself for those that the file lacks.
    let mut defaults = Settings::new();
    if let Ok(value) = serde_json::to_value(UpdatePolicy::default()) {
        flatten("update", &value, &mut defaults);
        flatten("rollback", &value, &mut defaults);
    }
    settings.retain(|key, value| defaults.get(key) != Some(value));
    settings
}

fn flatten(path: &str, value: &Value, settings: &mut Settings) {
    let mut set =
        |path: &str, item: String, value: String| settings.insert((compose_key(path), item), value);
    match value {
        Value::Null => {}
        Value::Object(fields) => {
            // A counter that managers keep, and no setting of the file.
            let fields = fields.iter();
            let fields = fields.filter(|(key, _)| (path, key.as_str()) != ("template", "force"));
            for (key, value) in fields {
                let path = if path.is_empty() {
                    key.clone()
                } else {
                    format!("{path}.{key}")
                };
                flatten(&path, value, settings);
            }
        }
        Value::Array(items) if items.is_empty() => {}
        Value::Array(items) if path == "template.container.env" => {
            for item in items.iter().filter_map(Value::as_str) {
                let (name, value) = item.split_once('=').unwrap_or((item, ""));
                set(&format!("{path}.{name}"), String::new(), value.into());
            }
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for item in items {
                let text = show(item);
                set(path, text.clone(), text);
            }
        }
        other => drop(set(path, String::new(), show(other))),
    }
}

/// Returns a value as short text, without absent fields.
fn show(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Object(fields) => {
            let set = fields.iter().filter(|(_, value)| !value.is_null());
            let texts: Vec<String> = set
                .map(|(key, value)| format!("{key}: {}", show(value)))
                .collect();
            format!("{{{}}}", texts.join(", "))
        }
        other => other.to_string(),
    }
}
