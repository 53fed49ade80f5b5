//! Compares the folder and the files of a deploy with those of the stack's last one.

use super::{Effect, Found};
use api::model::{DeployInputs, EffectKind, RecordContent, Release, ServiceSpec, repository_of};
use api::state::{Op, State};
use api::text::{few, inert};

/// Adds the effects of a deploy's files. `found` has all other effects by now.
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
    let running = running_deploy(state, last);
    if inputs.is_name_guessed && !release.folder.is_empty() {
        found.effects.extend(other_project(release, running));
    }
    // These read no files.
    if release.restores.is_some() || release.is_automatic {
        return;
    }
    let Some(earlier) = running.inputs.as_ref().or(last.inputs.as_ref()) else {
        return;
    };
    let missing = missing_files(earlier, inputs);
    found
        .effects
        .extend(no_env_file(&release.stack, earlier, inputs));
    if missing.is_empty() {
        return;
    }
    let lack = format!(
        "last deploy also read {}, which this one lacks",
        inert(&missing.join(" and "))
    );
    if found.effects.is_empty() {
        found
            .effects
            .extend(no_compose_file(release, running, &lack));
    } else {
        found.note = format!("The {lack}.");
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

/// Judges a deploy whose variables lack their file, or come from `.env` because `--env-file` was forgotten.
fn no_env_file(stack: &str, earlier: &DeployInputs, inputs: &DeployInputs) -> Option<Effect> {
    let names_no_file = inputs.env_files.iter().all(|name| name == ".env");
    let is_same = earlier
        .env_files
        .iter()
        .all(|name| inputs.env_files.contains(name));
    if is_same || !names_no_file || !inputs.has_unset_variables {
        return None;
    }
    let text = format!(
        "the last deploy read variables from {}, and this one doesn't, so passwords and other values may change",
        inert(&earlier.env_files.join(" and "))
    );
    Some(Effect::new(EffectKind::NoEnvFile, stack, Some(stack), text))
}

/// Returns the Compose files that only the earlier deploy has read, if this one reads the others and no new one.
fn missing_files(earlier: &DeployInputs, inputs: &DeployInputs) -> Vec<String> {
    let mut missing = earlier.compose_files.clone();
    missing.retain(|name| !inputs.compose_files.contains(name));
    let is_subset = inputs.compose_files.len() + missing.len() == earlier.compose_files.len();
    if inputs.compose_files.is_empty() || !is_subset {
        return Vec::new();
    }
    missing
}

/// Judges a deploy that lacks a Compose file, and so removes services or changes their variables.
fn no_compose_file(release: &Release, running: &Release, lack: &str) -> Option<Effect> {
    let affected = running.services.iter().filter(|old| {
        let new = release.service(&old.name);
        new.is_none_or(|new| new.template.container.env != old.template.container.env)
    });
    let names = few(affected.map(|old| old.name.as_str()));
    if names.is_empty() {
        return None;
    }
    let stack = &release.stack;
    let text = format!("the {lack}, so it removes {names} or changes their variables");
    Some(Effect::new(
        EffectKind::NoComposeFile,
        stack,
        Some(stack),
        text,
    ))
}
