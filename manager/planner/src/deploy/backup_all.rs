//! Turns `x-backup-all` into a policy for each volume, data folder and data file. All later checks then see ordinary policies.

use crate::refusal::{OLD_MANAGER, Refusal};
use api::message;
use api::model::{Feature, Mount, MountSource, ServiceId, StackSpec, VolumePolicy};
use api::state::State;
use scheduler::volumes::{SlotRef, plugin_of};
use std::collections::BTreeMap;

/// Adds the policies to a stack, and removes the key.
///
/// # Errors
/// If `exclude` names no mount, which would leave a mistake unnoticed, or a manager lacks the feature.
pub fn expand(state: &State, stack: &mut StackSpec) -> Result<(), Refusal> {
    let Some(all) = stack.backup_all.take() else {
        return Ok(());
    };
    if Feature::BACKUP_ALL.is_missing_at(state.level()) {
        return Err(Refusal::first(message!(
            "{}: {OLD_MANAGER}",
            Feature::BACKUP_ALL
        )));
    }
    let mounts = stack
        .services
        .values()
        .map(|service| &service.spec)
        .chain(super::profiles::kept(state, stack))
        .flat_map(|spec| &spec.template.container.mounts);
    let binds: Vec<&Mount> = mounts.filter(|mount| mount.bind_root().is_some()).collect();
    if let Some(unknown) = all
        .excluded
        .iter()
        .find(|path| !binds.iter().any(|bind| is_named(bind, path)))
    {
        return Err(Refusal::invalid(format!(
            "x-backup-all: no service mounts {unknown:?}; write a path as it stands under volumes:, or give a named volume x-backup: false"
        )));
    }

    let mut is_excluded_by_name = BTreeMap::<String, bool>::new();
    for (name, mount) in written(state, stack) {
        let is_excluded = all.excluded.iter().any(|path| is_named(mount, path));
        *is_excluded_by_name.entry(name).or_default() |= is_excluded;
    }
    for (name, is_excluded) in is_excluded_by_name {
        let mut others = state
            .stacks_with_policies()
            .filter(|other| other.name != stack.name);
        if others.any(|other| other.policies.contains_key(&name)) {
            continue;
        }
        let policy: &mut VolumePolicy = stack.policies.entry(name).or_default();
        policy.skips_backup |= is_excluded;
        if policy.backup.is_none() && !policy.skips_backup {
            policy.backup = Some(all.policy.clone());
        }
    }
    Ok(())
}

/// Returns the data on the nodes to which a stack may write, by the names under which policies are stored.
fn written<'a>(state: &State, stack: &'a StackSpec) -> Vec<(String, &'a Mount)> {
    let mut found = Vec::new();
    for service in stack.services.values() {
        let spec = &service.spec;
        let on_nodes = SlotRef::of_spec(ServiceId(0), spec, 1)
            .data()
            .map(|data| data.mount);
        let mounts = spec.template.container.mounts.iter();
        let files = mounts.filter(|mount| mount.writable_project_file().is_some());
        for mount in on_nodes.chain(files).filter(|mount| !mount.read_only) {
            let name = match &mount.source {
                MountSource::Volume(name) if can_be_read(state, name, mount) => Some(name.as_str()),
                _ => mount.bind_root(),
            };
            found.extend(name.map(|name| (name.to_owned(), mount)));
        }
    }
    found
}

/// Returns false for a volume of a plugin, and for a device.
fn can_be_read(state: &State, name: &str, mount: &Mount) -> bool {
    let options = &mount.options.driver_opts;
    let mut flags = options
        .get("o")
        .into_iter()
        .flat_map(|flags| flags.split(','));
    let is_bind = flags.any(|flag| matches!(flag, "bind" | "rbind"));
    !mount.has_plugin() && plugin_of(state, name).is_none() && (options.is_empty() || is_bind)
}

/// Returns true if a path of `exclude` is the source of a bind.
fn is_named(mount: &Mount, path: &str) -> bool {
    let plain = |path: &str| {
        path.trim_start_matches("./")
            .trim_end_matches('/')
            .to_owned()
    };
    let written = mount
        .options
        .project
        .as_ref()
        .map(|project| project.written.as_str());
    let MountSource::Bind(source) = &mount.source else {
        return false;
    };
    written
        .into_iter()
        .chain([source.as_str()])
        .any(|own| plain(own) == plain(path))
}
