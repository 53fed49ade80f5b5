//! Compares the protection of data before and after a change.

mod mounts;
mod placement;
mod retention;

pub use placement::departure;

use super::{Protection, Use};
use crate::volumes::{Data, Observed, SlotRef};
use api::model::{
    DataChange, DataChangeKind as Kind, Failover, KeptPolicy, Service, VolumePolicy, data_title,
    is_folder,
};
use api::state::State;
use mounts::{deleted_elsewhere, hidden, of_image, of_mount, of_unnamed, unmounted};
use placement::{of_linked_standbys, of_placement, of_replicas};
use std::collections::BTreeMap;

pub(super) type All<'a> = BTreeMap<String, Protection<'a>>;

/// A state, and the protection of its data.
#[derive(Clone, Copy)]
pub struct Side<'s, 'a> {
    /// The state.
    pub state: &'a State,
    /// Its volumes.
    pub observed: &'s Observed<'a>,
    /// Result of [`super::protection`].
    pub data: &'s All<'a>,
}

/// Returns what a change takes from the data that exists. `is_release` is true for a deploy or a rollback, which sets the
/// volumes without a name of removed services aside.
#[must_use]
pub fn difference<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    is_release: bool,
) -> Vec<DataChange> {
    let mut places: BTreeMap<(&str, &str), Vec<(&str, &Use<'_>)>> = BTreeMap::new();
    for (name, data) in after.data {
        for used in &data.uses {
            places
                .entry((&used.service.spec.name, used.path))
                .or_default()
                .push((name, used));
        }
    }
    let [policies, next_policies] = [before.state, after.state].map(crate::volumes::policies);
    let mut found = Vec::new();
    for (name, old) in before
        .data
        .iter()
        .filter(|(name, old)| old.exists && (old.is_written() || !is_folder(name)))
    {
        let new = after.data.get(name);
        let mut own = Vec::new();
        for former in old.uses.iter().filter(|it| it.writes) {
            let used = &renamed(before, after, former, new).unwrap_or_else(|| former.clone());
            let there = places
                .get(&(used.service.spec.name.as_str(), used.path))
                .map_or(&[][..], Vec::as_slice);
            let effect = match old.is_unnamed {
                _ if former.is_planned && continued(after, former).is_some() => None,
                true if new.is_some() => None,
                true => of_unnamed(before, after, (used, there), is_release),
                false => of_mount(after, (name, new), (used, there)),
            };
            let left = continued(after, used).and_then(|service| {
                of_placement(
                    [before, after],
                    (name, old),
                    (
                        former.service,
                        &Use {
                            service,
                            ..used.clone()
                        },
                    ),
                )
            });
            own.extend(
                left.or(effect)
                    .map(|(kind, text)| (kind, text, used.clone())),
            );
            let replicas =
                continued(after, former).and_then(|service| service.spec.mode.replicas());
            // An earlier task may run beside a copy that no slot uses any more.
            let is_split = |data: Data<'_>| {
                let volume = after.observed.volumes.get(&data.name);
                let copies = volume.into_iter().flat_map(|volume| &volume.copies);
                copies.filter(|copy| copy.state.holds_data()).count() > 1
            };
            if old.standby.is_some()
                && (replicas > former.service.spec.mode.replicas().max(Some(1))
                    || continued(after, former)
                        .is_some_and(|service| SlotRef::new(service, 1).data().any(is_split)))
                && there.iter().all(|(other, _)| other != name)
            {
                let text = format!(
                    "volume {name} can no longer fail over if this update fails, because its service then has data with a separate copy for each replica"
                );
                own.push((Kind::NoFailover, text, used.clone()));
            }
            if new.is_some() && !former.is_planned {
                own.extend(hidden(before, after, name, (former, used)));
            }
            if old.is_unnamed || there.iter().any(|(other, _)| other == name) {
                own.extend(of_image(before, after, (name, old), (former, used)));
            }
        }
        let ended = early_end(policy_of(after.state, &next_policies, name), old, new);
        for (_, text, _) in own.iter_mut().filter(|(kind, ..)| *kind == Kind::Replaced) {
            text.push_str(ended);
        }
        let writer = old
            .uses
            .iter()
            .find(|it| it.writes)
            .or(old.uses.first())
            .into_iter();
        let effects = match new {
            None if own.is_empty() && !old.is_unnamed => {
                vec![unmounted(before, after, (name, old))]
            }
            // The writers run on if the release fails, and a changed policy applies at once.
            Some(new)
                if old.is_written()
                    && (new.is_written()
                        || policy_of(before.state, &policies, name)
                            != policy_of(after.state, &next_policies, name)) =>
            {
                of_protection(name, old, new)
            }
            _ => Vec::new(),
        };
        own.extend(
            effects
                .into_iter()
                .zip(writer.cycle())
                .map(|((kind, text), used)| (kind, text, used.clone())),
        );
        found.extend(
            own.into_iter()
                .map(|(kind, text, used)| change(kind, name, &used, text)),
        );
    }
    for (name, new) in after.data.iter().filter(|(_, new)| new.exists) {
        found.extend(
            new.uses
                .iter()
                .filter_map(|used| of_replicas(before, name, used)),
        );
    }
    found.extend(of_linked_standbys(before, after, &found));
    // A policy returns with its volume, and may not suit the new writers.
    for (name, new) in after.data.iter().filter(|(name, it)| {
        let mut uses = before.data.get(*name).into_iter().flat_map(|old| &old.uses);
        it.exists && !uses.any(|used| used.writes && before.state.stays(used.service))
    }) {
        if let Some((problem, used)) = new
            .backup_problem
            .as_ref()
            .zip(new.uses.iter().find(|it| it.writes))
        {
            found.push(change(
                Kind::NoBackup,
                name,
                used,
                format!("{} gets no more backups: {problem}", data_title(name)),
            ));
        } else if let Some((policy, used)) =
            policy_of(before.state, &policies, name).zip(new.uses.iter().find(|it| it.writes))
        {
            let mut old = Protection {
                backup: policy.backup.as_ref(),
                standby: policy.standby,
                is_archived: policy.is_archived(),
                ..Protection::default()
            };
            // Only a service that is leaving could fail over until now. Separate copies end the standbys themselves.
            if new.uses.iter().all(|used| used.without_copy == 0)
                && before.state.writers_of(name).next().is_none()
            {
                old.failover_problems.clone_from(&new.failover_problems);
            }
            let effects = of_protection(name, &old, new).into_iter();
            found.extend(effects.map(|(kind, text)| change(kind, name, used, text)));
        }
    }
    for (name, next) in &next_policies {
        let present = policy_of(before.state, &policies, name);
        found.extend(retention::of_volume(before, after, name, present, next));
    }
    found.extend(deleted_elsewhere(before.state, &found));
    if api::is_sabotaged!(OnlyNewMountsAreJudged) {
        found.retain(|it| {
            matches!(it.kind, Kind::SetAside | Kind::Deleted) || it.text.contains(" gets volume ")
        });
    }
    found
}

/// Returns the policy of a volume: one of those in force, or that which is kept for its next writer.
fn policy_of<'a>(
    state: &'a State,
    in_force: &BTreeMap<String, &'a VolumePolicy>,
    name: &str,
) -> Option<&'a VolumePolicy> {
    let kept = || Some(&state.record::<KeptPolicy>(name)?.content.policy);
    in_force.get(name).copied().or_else(kept)
}

fn change(kind: Kind, data: &str, used: &Use<'_>, text: String) -> DataChange {
    DataChange {
        kind,
        data: data.to_owned(),
        service: used.service.id,
        service_name: used.service.spec.name.clone(),
        stack: used.service.spec.stack.clone(),
        path: used.path.to_owned(),
        text,
        limits: None,
    }
}

/// Returns a service in the later state, unless it goes.
fn continued<'a>(after: Side<'_, 'a>, used: &Use<'_>) -> Option<&'a Service> {
    let service = after.state.services().get(&used.service.id)?;
    after.state.stays(service).then_some(service)
}

/// Returns a mount of a service that goes as one of the new service that takes its data over.
fn renamed<'a>(
    before: Side<'_, 'a>,
    after: Side<'_, 'a>,
    used: &Use<'a>,
    new: Option<&Protection<'a>>,
) -> Option<Use<'a>> {
    let uses = &new.filter(|_| continued(after, used).is_none())?.uses;
    let new_ones = uses
        .iter()
        .filter(|it| it.writes && !before.state.services().contains_key(&it.service.id));
    let successor = new_ones.max_by_key(|it| (it.subpath == used.subpath, it.path == used.path))?;
    Some(Use {
        service: successor.service,
        ..used.clone()
    })
}

/// Judges the backups and standbys of data that is still written.
fn of_protection(name: &str, old: &Protection<'_>, new: &Protection<'_>) -> Vec<(Kind, String)> {
    let (title, mut found) = (data_title(name), Vec::new());
    if old.backup.is_some() && new.backup.is_none() {
        let reason = new.backup_problem.as_ref().map(|it| format!(": {it}"));
        let reason = reason.or_else(|| {
            Some(format!(
                " until a task has created volume {}",
                new.backup_awaits.as_ref()?
            ))
        });
        found.push((
            Kind::NoBackup,
            format!("{title} gets no more backups{}", reason.unwrap_or_default()),
        ));
    } else if old.is_archived && !new.is_archived {
        found.push((Kind::NoArchive, format!("the WAL of {title} is no longer archived, so it can return only to its snapshots from now on")));
    }
    let is_automatic = |it: &Protection<'_>| {
        it.standby
            .is_some_and(|it| it.failover == Failover::Automatic)
    };
    let problem = new
        .failover_problems
        .iter()
        .find(|it| !old.failover_problems.contains(it));
    match (old.standby, new.standby, problem) {
        (None, ..) => {}
        (_, None, _) => found.push((Kind::NoStandby, format!("{title} loses its standby copies"))),

        (.., Some(problem)) => found.push((
            Kind::NoFailover,
            format!("{title} can no longer fail over: {problem}"),
        )),
        _ if is_automatic(old) && !is_automatic(new) => {
            found.push((
                Kind::NoFailover,
                format!("{title} no longer fails over by itself"),
            ));
        }
        _ => {}
    }
    found
}

/// Returns a clause for data that its writers leave, unless it keeps a policy of its `own`. Any other protection
/// may end before the last task does.
fn early_end(
    own: Option<&VolumePolicy>,
    old: &Protection<'_>,
    new: Option<&Protection<'_>>,
) -> &'static str {
    if new.is_some_and(Protection::is_written) {
        ""
    } else if old.backup.is_some() && own.is_none_or(|own| own.backup.is_none()) {
        ", without further backups"
    } else if old.standby.is_some()
        && own
            .and_then(|own| own.standby)
            .or(new.and_then(|new| new.standby))
            .is_none()
    {
        ", without further standby copies"
    } else {
        ""
    }
}
