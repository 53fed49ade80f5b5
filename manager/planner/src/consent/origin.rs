//! Compares the folder and the files of a deploy with those of the stack's last one.

use super::{Effect, Found};
use api::model::{DeployInputs, EffectKind, RecordContent, Release, ServiceSpec, repository_of};
use api::state::{Op, State};
use api::text::{few, inert};

pub(crate) fn judge(state: &State, ops: &[Op], found: &mut Found) {
    let stored = ops.iter().filter_map(|op| match op {
        Op::PutRecord(record) => Release::of(&record.body),
        _ => None,
    });
    let Some(release) = stored.max_by_key(|release| release.number) else {
        return;
    };
    let Some(last) = state
        .releases(&release.stack)
        .next()
        .map(|last| last.content)
    else {
        return;
    };
    let Some(inputs) = &release.inputs else {
        return;
    };
    if release.number <= last.number {
        return;
    }
    if inputs.is_name_guessed && !release.folder.is_empty() {
        let effect = other_project(release, running_deploy(state, last));
        found.effects.extend(effect);
    }
    if let Some(earlier) = &last.inputs {
        found
            .effects
            .extend(no_env_file(&release.stack, earlier, inputs));
        found.note = missing_files(earlier, inputs);
    }
}

/// Returns the deploy whose services run after a release: the release itself, or the one that it has updated or returned to.
fn running_deploy<'a>(state: &'a State, release: &'a Release) -> &'a Release {
    let returned = release.returned().map(|rollback| rollback.to);
    let mut earlier = state
        .releases(&release.stack)
        .map(|stored| stored.content)
        .filter(|earlier| earlier.number < release.number);
    let origin = match returned.or(release.restores) {
        Some(number) => earlier.find(|earlier| earlier.number == number),
        None if release.is_automatic || !release.is_applied() => earlier.next(),
        None => None,
    };
    origin.map_or(release, |origin| running_deploy(state, origin))
}

/// Judges a deploy from another folder of the same name, such as `docker`. Unrelated projects may both have a `db` or a `redis`,
/// so it suffices that half of the services are replaced. If the earlier folder is unknown, no service may be common to both.
fn other_project(release: &Release, running: &Release) -> Option<Effect> {
    if running.folder == release.folder {
        return None;
    }
    let services = &running.services;
    let replaced: Vec<&str> = services
        .iter()
        .filter(|old| is_replaced(old, release))
        .map(|old| old.name.as_str())
        .collect();
    let origin = if running.folder.is_empty() {
        if services
            .iter()
            .any(|old| release.service(&old.name).is_some())
        {
            return None;
        }
        "has other services than this project".to_owned()
    } else {
        format!("was deployed from {}", inert(&running.folder))
    };
    if replaced.is_empty() || replaced.len() * 2 < services.len() {
        return None;
    }
    let stack = &release.stack;
    let text = format!(
        "stack {stack} {origin}, and this deploy replaces {}",
        few(replaced)
    );
    let effect = Effect::new(EffectKind::ReplaceProject, stack, Some(stack), text);
    Some(effect.with_alternative("To run both projects, add `name: NAME` to this Compose file."))
}

fn is_replaced(old: &ServiceSpec, release: &Release) -> bool {
    release.service(&old.name).is_none_or(|new| {
        repository_of(&new.template.container.image) != repository_of(&old.template.container.image)
    })
}

fn no_env_file(stack: &str, earlier: &DeployInputs, inputs: &DeployInputs) -> Option<Effect> {
    if earlier.env_files.is_empty() || !inputs.env_files.is_empty() {
        return None;
    }
    let text = format!(
        "the last deploy read variables from {}, and this one has no such file, so passwords and other values may return to their defaults",
        inert(&earlier.env_files.join(" and "))
    );
    Some(Effect::new(EffectKind::NoEnvFile, stack, Some(stack), text))
}

/// Returns a sentence about the Compose files that only the earlier deploy has read, or nothing.
fn missing_files(earlier: &DeployInputs, inputs: &DeployInputs) -> String {
    let mut missing = earlier.compose_files.clone();
    missing.retain(|name| !inputs.compose_files.contains(name));
    if missing.is_empty() || missing.len() == earlier.compose_files.len() {
        return String::new();
    }
    format!(
        "The last deploy also read {}, which this one lacks.",
        inert(&missing.join(" and "))
    )
}
