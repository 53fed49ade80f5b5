//! Keeps a deploy token from its stack's backups, and from what only an administrator has given a service. Pure.

use super::{limits, uploads};
use crate::powers::Powers;
use crate::refusal::{Refusal, denied};
use crate::shared_names::volumes::may_be_same;
use api::message;
use api::model::{
    BackupPolicy, KeptPolicy, Mount, Release, ReleaseResult, ServiceSpec, StackSource, StackSpec,
    TaskTemplate, VolumePolicy,
};
use api::state::State;
use std::collections::BTreeSet;

/// Refuses an upload that changes how a volume is backed up, unless an administrator has allowed that upload.
///
/// Even a change that keeps as many snapshots could replace them with useless ones.
pub(super) fn admit_backups(
    state: &State,
    stack: &StackSpec,
    source: &StackSource,
) -> Result<(), Refusal> {
    let Some(command) = limits::allow_commit_command(&stack.name, source) else {
        return Ok(());
    };
    match changed_backup(state, stack) {
        None => Ok(()),
        Some(volume) => Err(denied(message!(
            "an upload may not change the x-backup of volume {volume}";
            "undo that change,";
            "or as an administrator who intends it run {command}" => command
        ))),
    }
}

/// Returns a volume that is backed up, and that would get other settings for that.
fn changed_backup<'a>(state: &State, stack: &'a StackSpec) -> Option<&'a str> {
    let none = VolumePolicy::default();
    let own = state.stacks().get(stack.name.as_str());
    // The policy of a volume that leaves the file altogether is kept. That of an external one ends.
    let mounts = stack
        .services
        .values()
        .flat_map(|service| &service.spec.template.container.mounts);
    let with_own_policy = mounts
        .filter_map(Mount::policy_name)
        .filter(|name| own.is_some_and(|own| own.policies.contains_key(*name)));
    let declared = stack
        .volumes
        .keys()
        .chain(stack.policies.keys())
        .map(String::as_str);

    declared.chain(with_own_policy).find(|name| {
        let old = own.and_then(|own| own.policies.get(*name));
        let kept = state
            .record::<KeptPolicy>(name)
            .map(|kept| &kept.content.policy);
        let old = old.or(kept).unwrap_or(&none);
        let new = stack.policies.get(*name).unwrap_or(&none);
        let is_changed = comparable(old) != comparable(new) || old.skips_backup != new.skips_backup;
        is_changed && (old.backup.is_some() || has_snapshots(state, name))
    })
}

/// Returns the backups of a policy without `before_release: false`, which versions before 0.7.0 didn't store.
fn comparable(policy: &VolumePolicy) -> Option<BackupPolicy> {
    let mut backup = policy.backup.clone()?;
    backup.skips_releases = false;
    Some(backup)
}

/// Returns true also for a volume that is only saved together with another one.
fn has_snapshots(state: &State, name: &str) -> bool {
    let mut volumes = state
        .volumes()
        .values()
        .filter(|volume| may_be_same(name, &volume.name));
    volumes.any(|volume| volume.backups.iter().any(|record| record.last.is_some()))
}

/// Refuses a token's command in a service. `with_options` are the volumes that have driver options.
///
/// # Errors
/// If the stack takes no uploads now, or the command would reach its node or another stack.
pub fn admit_command(
    state: &State,
    spec: &ServiceSpec,
    with_options: &BTreeSet<String>,
) -> Result<(), Refusal> {
    let name = &spec.name;
    let stack = spec.stack.as_deref().unwrap_or_default();
    let source = uploads::open_source(state, stack)?;
    if let Some(access) = root_access(state, spec, with_options) {
        return Err(denied(format!(
            "service {name} {access}, so only an administrator may run a command in it"
        )));
    }
    // A command has neither the routes nor the ports of its service.
    let command = ServiceSpec {
        name: name.clone(),
        stack: spec.stack.clone(),
        template: without_project_files(&spec.template),
        ..ServiceSpec::default()
    };
    match limits::exceeded(state, stack, source, vec![command], with_options) {
        None => Ok(()),
        Some((texts, _)) => Err(Refusal::first(format!(
            "only an administrator may run a command in service {name}. A token may use only what belongs to its stack: {texts}"
        ))),
    }
}

/// Gives a token's rollback the limits of an upload, whoever has deployed its target.
///
/// # Errors
/// If the release exceeds them, or has failed.
pub fn admit_rollback(
    state: &State,
    target: &Release,
    with_options: &BTreeSet<String>,
) -> Result<(), Refusal> {
    let Release { stack, number, .. } = target;
    let source = uploads::open_source(state, stack)?;
    if target.result == ReleaseResult::Failed {
        return Err(Refusal::first(message!(
            "release {number} has failed, and a rollback that fails is not undone";
            "choose a release that has worked, or upload that version again"
        )));
    }
    let changed = target
        .services
        .iter()
        .filter(|spec| !limits::is_deployed(state, spec));
    let changed = changed.map(|spec| ServiceSpec {
        template: without_project_files(&spec.template),
        ..spec.clone()
    });
    match limits::exceeded(state, stack, source, changed.collect(), with_options) {
        None => Ok(()),
        Some((texts, _)) => Err(Refusal::first(message!(
            "only an administrator may return to release {number}. A token may use only what belongs to its stack: {texts}";
            "ask one to run {command}" => stack_rollback_to((*number).into(), &stack)
        ))),
    }
}

/// Returns a service's access to its node, apart from its project files, as the predicate of a sentence.
fn root_access(
    state: &State,
    spec: &ServiceSpec,
    with_options: &BTreeSet<String>,
) -> Option<&'static str> {
    let mut powers = Powers::default();
    powers.with_options.clone_from(with_options);
    for template in state
        .services_with_power()
        .flat_map(|service| service.templates())
    {
        powers.add([&without_project_files(template)]);
    }
    powers.of(&spec.name, &without_project_files(&spec.template))
}

fn without_project_files(template: &TaskTemplate) -> TaskTemplate {
    let mut template = template.clone();
    template.container.mounts.retain(|mount| {
        let is_of_project = mount
            .options
            .project
            .as_ref()
            .is_some_and(|path| path.root.is_none());
        !is_of_project || mount.options.propagation.is_some()
    });
    template
}
