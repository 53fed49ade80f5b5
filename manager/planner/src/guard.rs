//! The guard of all changes by users and commits: judges a transaction by its effect on the data of services, and on the
//! clients that reach them. Pure.
//!
//! It makes a change harmless where it can: services that fail over become exclusive, and a policy stays with its volume.
//! Other effects are returned, and most of them need [consent](crate::consent). Without that, they are findings while they last.

mod reach;

use crate::refusal::{OLD_MANAGER, Refusal};
use crate::validate;
use api::model::{
    DataChange, DataChangeKind as Kind, KeptPolicy, LEVEL_0_4, Message, Service, ServiceId,
    StackSpec, Timestamp, is_folder,
};
use api::state::{Op, State, Transaction};
use api::{message, warning};
use reach::Reach;
use scheduler::exposure::Opening;
use scheduler::volumes::protection::{
    Side, anticipate, as_next, as_running, difference, protection,
};
use scheduler::volumes::{Scope, changes, failing_over, observe, observe_within, put};
use std::collections::BTreeSet;

/// Effects of a change.
#[derive(Debug, Default)]
pub struct Verdict {
    /// Data that services no longer get, and protection that ends.
    pub changes: Vec<DataChange>,
    /// Ports and routes that admit more clients.
    pub openings: Vec<Opening>,
    /// Services that have become exclusive although their own stack has no `x-standby`.
    pub exclusive: Vec<Service>,
    /// The change is a deploy or a rollback.
    is_release: bool,
    /// A service gets a new volume or folder.
    has_new_data: bool,
    /// All nodes move the anonymous volumes of removed services to their bins.
    has_bin: bool,
    /// Volumes that have `x-backup: false`.
    waived: BTreeSet<String>,
    /// Services with data that the change doesn't remove.
    staying: BTreeSet<ServiceId>,
}

impl Verdict {
    /// Returns true for an effect that is neither harmless nor exactly what the user has asked for.
    fn is_surprising(&self, change: &DataChange) -> bool {
        match change.kind {
            Kind::SetAside => false,
            Kind::Unmounted => self.is_release,
            Kind::NoBackup => !self.waived.contains(&change.data),
            Kind::Replaced | Kind::Deleted | Kind::NoStandby | Kind::NoFailover => true,
            Kind::Opened | Kind::Split | Kind::Bypassed | Kind::NoArchive => true,
            Kind::LessRetention => true,
        }
    }

    /// Returns true for an effect that needs consent. Data that no service mounts any more is safe, unless an empty volume may
    /// have taken its place. Anonymous volumes are only deleted by a command that removes their service.
    #[must_use]
    pub fn needs_consent(&self, change: &DataChange) -> bool {
        self.is_surprising(change)
            && change.kind != Kind::Deleted
            && (change.kind != Kind::Unmounted || self.has_new_data)
    }

    /// Returns the lines about the effects that need no consent, for a user who `sees` some stacks. The warnings come first.
    pub fn remarks(&self, sees: impl Fn(Option<&str>) -> bool) -> Vec<Message> {
        let mut lines = Vec::new();
        for change in &self.changes {
            if self.needs_consent(change) || !sees(change.stack.as_deref()) {
                continue;
            }
            lines.push(if change.kind == Kind::Deleted && self.has_bin {
                warning!(
                    "{}, and stay in the bin for two days", change.text;
                    "to bring them back, see {command}" => volume_ls_bin()
                )
            } else if self.is_surprising(change) {
                warning!("{}", change.text)
            } else {
                change.text.as_str().into()
            });
        }
        lines.sort_by_key(|line| !line.is_warning());
        for service in &self.exclusive {
            if sees(service.spec.stack.as_deref()) {
                lines.push(exclusive_text(service).into());
            }
        }
        let mut seen = BTreeSet::new();
        lines.retain(|line| seen.insert(line.clone()));
        lines
    }

    /// Returns the records that make the surprising effects findings. If the caller `is_asked`, an effect that needs consent
    /// takes place only with that consent, and is no finding.
    #[must_use]
    pub fn findings(&self, before: &State, is_asked: bool) -> Vec<Op> {
        let opened = self.openings.iter().map(|opening| &opening.change);
        let changes = self.changes.iter().chain(opened).filter(|change| {
            self.is_surprising(change)
                && !matches!(change.kind, Kind::Deleted | Kind::LessRetention)
                && !(is_asked && self.needs_consent(change))
        });
        records(before, changes)
    }
}

/// Describes a service that has become exclusive.
#[must_use]
pub fn exclusive_text(service: &Service) -> String {
    format!(
        "service {} fails over with a volume that has x-standby, so it becomes exclusive: it stops while its node reaches no \
         majority of the managers",
        service.spec.name
    )
}

/// Returns the operations that store some effects.
fn records<'a>(before: &State, changes: impl Iterator<Item = &'a DataChange>) -> Vec<Op> {
    let mut names = BTreeSet::new();
    let mut ops = Vec::new();
    for change in changes.filter(|change| before.level() >= change.kind.level()) {
        let name = change.record_name();
        if !names.insert(name.clone()) {
            continue;
        }
        let mut record = change.clone();
        // The finding lasts until the limits before the first opening are back.
        if let Some(earlier) = before.record::<DataChange>(&name) {
            record.limits.clone_from(&earlier.content.limits);
        }
        ops.push(before.put_record(&name, record));
    }
    ops
}

/// Completes a transaction, and returns its effects.
///
/// # Errors
/// If the state refuses the transaction, or the cluster can't make it harmless yet.
pub fn judge(before: &State, ops: &mut Vec<Op>, at: Timestamp) -> Result<Verdict, Refusal> {
    let reach = Reach::of(before, ops);
    let mut next = reach.services.clone();
    // A path of another stack may inherit its limits from a removed one.
    for op in ops.iter() {
        if let Op::RemoveStack(name) = op {
            next.extend(
                before
                    .services_of_stack(name)
                    .map(|service| (service.id, None)),
            );
        }
    }
    let mut verdict = Verdict {
        openings: scheduler::exposure::opened(before, &next, at),
        is_release: reach.is_release,
        has_bin: before
            .nodes()
            .values()
            .map(|node| &node.description)
            .all(|node| {
                node.feature_level() >= api::model::LEVEL_0_5
                    && (node.low_disk_bytes.is_none() || node.slots.is_empty())
            }),
        ..Verdict::default()
    };
    if let Some(scope) = reach.scope(before) {
        judge_data(before, &scope, ops, at, &mut verdict)?;
    }
    // The volumes of a copy go with it.
    verdict.changes.retain(|change| {
        change.kind != Kind::Unmounted
            || !before
                .records::<api::model::StackClone>()
                .any(|clone| clone.content.has_volume(&change.data))
    });
    // Only a node's own report tells its folders from its files, and no pass may have stored them yet.
    if matches!(ops[..], [Op::RemoveNode(_)]) {
        let unstored = changes(before, &observe(before), at).into_iter();
        ops.splice(..0, unstored.filter(|data| is_folder(&data.name)).map(put));
    }

    // Nodes keep the anonymous volumes of a removed service while it has such a record.
    let set_aside = verdict.changes.iter().filter(|change| {
        change.kind == Kind::SetAside && !verdict.staying.contains(&change.service)
    });
    if before.level() < LEVEL_0_4
        && let Some(change) = set_aside.clone().next()
    {
        let name = &change.service_name;
        return Err(Refusal::first(message!(
            "service {name} has anonymous volumes, which can't be set aside yet:";
            "{OLD_MANAGER}, or delete them with {command}" => service_rm(&name)
        )));
    }
    ops.extend(records(before, set_aside));
    Ok(verdict)
}

/// Adds the effects on the data of a scope to a verdict.
fn judge_data(
    before: &State,
    scope: &Scope,
    ops: &mut Vec<Op>,
    at: Timestamp,
    verdict: &mut Verdict,
) -> Result<(), Refusal> {
    // New services with new data take nothing away, and only a policy could make them exclusive.
    let has_policy = || {
        ops.iter()
            .any(|op| matches!(op, Op::PutStack(it) if !it.policies.is_empty()))
            || before.all_policies().any(|(name, _)| scope.has_data(name))
    };
    let has_volume = || scope.volumes(before).next().is_some();
    if scope.services(before).next().is_none() && !has_policy() && !has_volume() {
        return Ok(());
    }
    let mut after = before.clone();
    after.apply(
        before.revision() + 1,
        Transaction {
            at,
            ops: ops.clone(),
        },
    )?;
    for op in ops.iter() {
        if let Op::UpdateService { id, spec, .. } = op
            && before
                .services()
                .get(id)
                .is_some_and(|it| it.spec.template != spec.template)
        {
            after.assume_updated(*id);
        }
    }
    let unblocked = unblocked(before, ops);
    unblocked.iter().for_each(|id| after.assume_updated(*id));
    let is_of_nodes = |op: &Op| {
        matches!(
            op,
            Op::UpdateNode { .. } | Op::RemoveNode(_) | Op::PutVolume(_)
        )
    };
    if !ops.iter().all(is_of_nodes) {
        verdict.exclusive = make_exclusive(before, &after, scope, ops)?;
    }
    let staying = scope
        .services(&after)
        .filter(|service| after.stays(service));
    verdict.staying.extend(staying.map(|service| service.id));

    let [old_volumes, mut new_volumes] = [before, &after].map(|state| observe_within(state, scope));
    let is_changed = |service: &&Service| {
        let [old, new] = [before, &after].map(|state| {
            let own = state
                .services()
                .get(&service.id)
                .filter(|own| state.stays(own));
            own.map(|own| &own.spec.template)
        });
        old != new || unblocked.contains(&service.id)
    };
    let mut old = protection(before, &old_volumes, scope.services(before));
    for service in scope.services(before).filter(is_changed) {
        as_running(before, &old_volumes, service, &mut old);
    }
    if !old.values().any(|it| it.exists)
        && !has_volume()
        && !before.all_policies().any(|(name, _)| scope.has_data(name))
    {
        return Ok(());
    }
    anticipate(&after, &mut new_volumes, scope.services(&after));
    let mut new = protection(&after, &new_volumes, scope.services(&after));
    for service in scope.services(&after).filter(is_changed) {
        as_next(service, &mut new);
    }
    verdict.waived.extend(
        new.iter()
            .filter(|(_, it)| it.is_waived)
            .map(|(name, _)| name.clone()),
    );
    verdict.has_new_data = new
        .iter()
        .any(|(name, it)| it.is_written() && !old.contains_key(name));
    verdict.changes = difference(
        Side {
            state: before,
            observed: &old_volumes,
            data: &old,
        },
        Side {
            state: &after,
            observed: &new_volumes,
            data: &new,
        },
        verdict.is_release,
    );
    // The data of a removed node has its own remarks and findings.
    if after.nodes().len() < before.nodes().len() {
        verdict
            .changes
            .retain(|change| change.kind == Kind::NoFailover);
    }
    Ok(())
}

/// Returns the services whose unfinished update may take effect because a move stops their tasks, or brings their data together.
fn unblocked(state: &State, ops: &[Op]) -> BTreeSet<ServiceId> {
    let moved = ops.iter().filter_map(|op| {
        if let Op::PutVolume(volume) = op {
            volume.moving().map(|_| &volume.name)
        } else {
            None
        }
    });
    let users = moved.flat_map(|name| state.services_linked_to(name));
    let is_behind = |service: &&Service| {
        state
            .tasks_of_service(service.id)
            .any(|task| task.is_running() && !state.is_current(service, task))
    };
    users.filter(is_behind).map(|service| service.id).collect()
}

/// Makes the services of a scope exclusive that fail over with a standby. Returns those that become so for another stack.
fn make_exclusive(
    before: &State,
    after: &State,
    scope: &Scope,
    ops: &mut Vec<Op>,
) -> Result<Vec<Service>, Refusal> {
    let mut changed = Vec::new();
    for name in failing_over(after, &[], |spec| !scope.services.contains(&spec.name)) {
        let Some(service) = after.service_by_name(&name) else {
            continue;
        };
        let mut spec = service.spec.clone();
        spec.prepare_failover();
        let old = before.services().get(&service.id);
        if !spec.template.disconnect.exclusive
            || old.is_some_and(|it| {
                it.spec.template.disconnect == spec.template.disconnect && spec == service.spec
            })
        {
            continue;
        }
        let own = ops.iter_mut().rev().find_map(|op| match op {
            Op::CreateService(new) if new.id == service.id => Some(&mut new.spec),
            Op::UpdateService { id, spec, .. } if *id == service.id => Some(&mut **spec),
            _ => None,
        });
        match (own, old) {
            (Some(own), _) => own.prepare_failover(),
            // A change would run the job again. Its next run gets the setting.
            _ if spec.job && spec.schedule.is_none() => continue,
            (None, old) => ops.push(Op::UpdateService {
                id: service.id,
                spec: Box::new(spec.clone()),
                vips: service.vips.clone(),
                at_revision: old.map_or(0, |it| it.meta.revision),
                update: None,
            }),
        }
        let problems = after
            .cluster()
            .map(|it| validate::leases([&spec].into_iter(), &it.spec));
        if let Some(problem) = problems.into_iter().flatten().next() {
            return Err(Refusal::first(problem));
        }
        let stack = spec
            .stack
            .as_deref()
            .and_then(|name| after.stacks().get(name));
        if !stack.is_some_and(|it| it.policies.values().any(|policy| policy.standby.is_some())) {
            changed.push(Service::clone(service));
        }
    }
    Ok(changed)
}

/// Returns the changes that keep the policies of the volumes that leave a stack's file, and that drop those which the file
/// now decides on. `file` is absent for the removal of the stack.
pub fn keep_policies(state: &State, stack: &str, file: Option<&StackSpec>) -> Vec<Op> {
    let ends_copy = file.is_none() && state.record::<api::model::StackClone>(stack).is_some();
    if ends_copy || state.level() < LEVEL_0_4 || api::is_sabotaged!(PolicyLeavesWithFile) {
        return Vec::new();
    }
    let declares = |name: &str| {
        file.is_some_and(|it| it.volumes.contains_key(name) || it.policies.contains_key(name))
    };
    let mounts = |name: &str| {
        let services = file.into_iter().flat_map(|it| it.services.values());
        let mut mounts = services.flat_map(|it| &it.spec.template.container.mounts);
        mounts.any(|mount| mount.policy_name() == Some(name))
    };
    let is_elsewhere = |name: &str| {
        state
            .stacks()
            .values()
            .any(|it| it.name != stack && it.policies.contains_key(name))
    };
    let old = state
        .stacks()
        .get(stack)
        .into_iter()
        .flat_map(|it| &it.policies);
    let kept = old
        .filter(|(name, _)| !declares(name) && !mounts(name) && !is_elsewhere(name))
        .map(|(name, policy)| {
            state.put_record(
                name,
                KeptPolicy {
                    stack: stack.to_owned(),
                    policy: policy.clone(),
                },
            )
        });
    let decided = state.records::<KeptPolicy>().filter(|it| declares(it.name));
    kept.chain(decided.map(|it| Op::remove_record::<KeptPolicy>(it.name)))
        .collect()
}

#[cfg(test)]
mod tests;
