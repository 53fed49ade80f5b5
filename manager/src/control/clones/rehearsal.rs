//! Begins the rehearsal of a stack: judges its newest backups, and makes a copy from them.

use crate::leader::Leader;
use api::message;
use api::model::{
    CopyId, CopyKind, DataChangeKind, DataCopy, Doubt, Message, Ranking, RestoreData, StackSpec,
    Timestamp, data_title, short_snapshot,
};
use api::proto::VolumeSnapshot;
use api::state::State;
use api::text::format_timestamp;
use planner::clone::close::{data_names, short};
use planner::clone::job::LIFETIME_HOURS;
use planner::clone::plan;
use planner::clone::plan::{Draft, Origin};
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::refusal::Refusal;
use planner::repositories::{generation, repository_for};
use planner::restore::{point_in_time, snapshots};
use planner::timeline::ran_at;
use scheduler::volumes::backups::{Scheduled, current_copies};
use scheduler::volumes::observe;
use scheduler::volumes::rehearsals::{self, Verdict, load_options};
use std::collections::{BTreeMap, BTreeSet};
/// A smaller backup may be a stray file beside a database that has its data elsewhere.
const BYTES_MIN: u64 = 1_000;

/// Results by the name of the volume.
type Verdicts = BTreeMap<String, Verdict>;

pub async fn begin(leader: &Leader, state: &State, stack: &str) -> Outcome {
    let mut verdicts = Verdicts::new();
    let prepared = prepare(leader, state, stack, &mut verdicts).await;
    let begun = leader.commit(|state, now| {
        let Some(stack) = state.stacks().get(stack) else {
            return Vec::new();
        };
        let planned = prepared
            .as_ref()
            .map_err(|refusal| refusal.text.clone())
            .and_then(|(draft, origins)| {
                draft
                    .begin(state, origins, "the cluster".into(), now, rand::random)
                    .map_err(|refusal| refusal.text)
            });
        let (mut ops, rest) = planned.map_or_else(
            |reason| (Vec::new(), Some(Verdict::Skipped(reason))),
            |(ops, _)| (ops, None),
        );
        let observed = observe(state);
        for copy in rehearsals::of_stack(state, &observed, stack, now) {
            ops.extend(rehearsals::note(
                &observed,
                &copy,
                Some(now),
                verdicts.get(&copy.volume.name).or(rest.as_ref()),
            ));
        }
        ops
    });
    Ok(begun.await?)
}

/// Returns the copy and its data. Enters the volumes that have a result without one.
async fn prepare(
    leader: &Leader,
    state: &State,
    stack: &str,
    verdicts: &mut Verdicts,
) -> Result<(Draft, Vec<Origin>), Refusal> {
    let (now, id, observed) = (rpc::now(), CopyId::random(), observe(state));
    let (mut clone, mut found) = (
        planner::clone::new(id, stack, now, LIFETIME_HOURS * 3_600_000),
        BTreeMap::new(),
    );
    for copy in rehearsals::of_stack(
        state,
        &observed,
        &*planner::lookup::stack(state, stack)?,
        now,
    ) {
        let name = &copy.volume.name;
        let verdict = match newest(leader, state, name).await {
            Ok((ranking, all)) => {
                found.insert(name.clone(), ranking.copies.first().cloned());
                flaw(state, &copy, (&ranking, &all), now).map(Verdict::Failed)
            }
            Err(failure) if failure.cause == Cause::Refused => Some(Verdict::Failed(failure.text)),
            Err(failure) => Some(Verdict::Skipped(failure.text)),
        };
        match verdict {
            Some(verdict) => drop(verdicts.insert(name.clone(), verdict)),
            None => clone.rehearsed.push(name.clone()),
        }
    }
    let times = clone
        .rehearsed
        .iter()
        .flat_map(|name| &found[name])
        .map(|best| best.until.unwrap_or(best.at));
    clone.data_at = times
        .max()
        .ok_or_else(|| Refusal::first("no backup is left to try"))?;
    plan::check_level(state)?;
    let file = file_at(state, stack, clone.data_at, &clone.rehearsed);
    let mut draft = Draft::new(
        state,
        &format!("rehearsal-{:.6}", id.to_string()),
        clone,
        &file,
    )?;
    draft.clone.without = draft.closed.refused.keys().cloned().collect();
    let sources = BTreeSet::from_iter(
        draft
            .clone
            .volumes
            .iter()
            .map(|volume| volume.source.clone()),
    );
    for name in std::mem::take(&mut draft.clone.rehearsed) {
        let is_mounted = sources.contains(&name);
        // Readers alone would prove nothing.
        let mut users = file
            .services
            .values()
            .map(|service| &service.spec)
            .filter(|spec| {
                data_names(spec).any(|own| own == name)
                    && (!is_mounted || rehearsals::writer([*spec], &name, "").is_some())
            });
        let reason = match users.find_map(|user| {
            Some((
                &user.name,
                draft.closed.refused.get(short(stack, &user.name))?,
            ))
        }) {
            Some((user, reason)) => {
                format!("service {user} {reason}, so its copy would not be harmless")
            }
            None if !is_mounted => {
                format!("stack {stack} has no service that mounts it, except jobs")
            }
            None => {
                draft.clone.rehearsed.push(name);
                continue;
            }
        };
        verdicts.insert(
            name,
            Verdict::Skipped(
                message!("{reason}"; "change that, or remove rehearse from its x-backup"),
            ),
        );
    }
    if draft.clone.rehearsed.is_empty() {
        return Err(Refusal::first("no backup is left to try"));
    }
    let mut chosen = Vec::new();
    for name in sources {
        let is_saved = observed
            .volumes
            .get(&name)
            .is_some_and(|volume| volume.backups.iter().any(|record| record.last.is_some()));
        let best = match found.remove(&name) {
            None if is_saved => newest(leader, state, &name)
                .await
                .map_err(|failure| Refusal::first(failure.text))?
                .0
                .copies
                .into_iter()
                .next(),
            known => known.flatten(),
        };
        if best
            .as_ref()
            .is_some_and(|best| best.kind == CopyKind::Dump)
            && load_options(state, &name).is_none()
        {
            return Err(Refusal::first(
                message!("the backup of {} is a dump", data_title(&name); "add load to its x-backup"),
            ));
        }
        chosen.extend(best.map(|best| (name, best)));
    }
    let node = super::room::place(
        leader,
        state,
        &mut draft,
        chosen.iter().filter_map(|(_, best)| best.bytes).sum(),
    )
    .await?;
    draft.clone.node = Some(node);
    let origins = chosen.into_iter().map(|(volume, best)| Origin {
        data: RestoreData::of_backup(best, volume),
        node,
    });
    Ok((draft, origins.collect()))
}

/// Returns the services that fit data of a time. A later release may need a migration, and a copy runs no job.
fn file_at(state: &State, stack: &str, at: Timestamp, rehearsed: &[String]) -> StackSpec {
    let earlier = ran_at(state, stack, at).ok().filter(|release| {
        let mounted = BTreeSet::from_iter(release.services.iter().flat_map(data_names));
        state.applied_releases(stack).next() != Some(release)
            && rehearsed.iter().all(|name| mounted.contains(name))
    });
    let mut file = plan::as_file(state, stack, earlier.as_ref());
    for spec in file.services.values_mut().map(|service| &mut service.spec) {
        if spec.mode.replicas() == Some(0) && data_names(spec).any(|name| rehearsed.contains(&name))
        {
            spec.mode.scale(1);
        }
    }
    file
}

/// Returns this cluster's snapshots of a volume's first copy, with the ranking by which a restore would choose.
async fn newest(
    leader: &Leader,
    state: &State,
    name: &str,
) -> Result<(Ranking, Vec<VolumeSnapshot>), Failure> {
    crate::jobs::archives::refresh(leader, name).await;
    let mut all = crate::control::repositories::snapshots::read(
        leader,
        &*repository_for(state, "", name, "x-backup")?,
        name,
    )
    .await?;
    let observed = observe(state);
    let volume = observed.volumes.get(name);
    let (copy, on) = volume
        .and_then(|volume| {
            current_copies(&observed, volume)
                .into_iter()
                .min_by_key(|(name, _)| name.clone())
        })
        .unzip();
    let copy = copy.unwrap_or_default();
    all.retain(|snapshot| {
        generation(state, snapshot).is_some()
            && snapshots::part(snapshot, name)
                .is_some_and(|part| copy.is_empty() || part.copy == copy)
    });
    Ok((
        snapshots::ranked(state, name, volume.zip(on), all.iter()),
        all,
    ))
}

/// Returns the reason why a volume's backups would not bring its data back, although its services might start on them.
pub(super) fn flaw(
    state: &State,
    copy: &Scheduled<'_>,
    (ranking, all): (&Ranking, &[VolumeSnapshot]),
    now: Timestamp,
) -> Option<Message> {
    let (name, repository) = (&copy.volume.name, &copy.policy.repository);
    let Some(DataCopy {
        id,
        at,
        bytes,
        until,
        ..
    }) = ranking.copies.first()
    else {
        return Some(message!("repository {repository} has no snapshot of it"));
    };
    let (best, time) = (
        all.iter().find(|snapshot| snapshot.id == *id)?,
        format_timestamp(until.unwrap_or(*at).0),
    );
    let last = copy
        .volume
        .backups_of(&copy.copy)
        .and_then(|record| record.last.as_ref());
    let lost = last.filter(|last| {
        last.repository == *repository && all.iter().all(|snapshot| snapshot.at < last.at.0)
    });
    let is_bypassed =
        planner::findings::data_changes::all(state)
            .into_iter()
            .any(|(change, lasts)| {
                lasts
                    && change.content.kind == DataChangeKind::Bypassed
                    && change.content.data == *name
            });
    let is_log_late = planner::findings::archives::of(state, copy)
        .is_some_and(|archive| !archive.trouble.is_empty());
    // Only a check can tell an intended deletion from a loss.
    let doubt = ranking.doubt.filter(|doubt| {
        *doubt == Doubt::MoreData
            || matches!(doubt, Doubt::Shrunk | Doubt::Reset) && copy.policy.options.check.is_empty()
    });
    Some(
        if *bytes == Some(0) || ranking.doubt == Some(Doubt::Empty) {
            message!("its last backup is empty"; "make sure that its service writes to the path at which the volume is mounted")
        } else if let Some(few) =
            bytes.filter(|bytes| *bytes < BYTES_MIN && copy.policy.options.check.is_empty())
        {
            message!("its last backup has only {few} bytes"; "make sure that its service writes to the volume, or add check to its x-backup")
        } else if let Some(doubt) = doubt {
            message!("{}", doubt.text("it"); "compare the sizes in {command}" => volume_snapshots(Some(name)))
        } else if let Some(lost) = lost {
            message!(
                "its backup is stale: repository {repository} has lost snapshot {}, and ends at {time}",
                short_snapshot(&lost.snapshot)
            )
        } else if copy.is_stale(now) || is_log_late {
            message!("its backup is stale: repository {repository} has nothing after {time}")
        } else if is_bypassed {
            message!("its backup is stale: the service's image now keeps its data at another path")
        } else {
            point_in_time::check_end(best, name, until.map(|end| end.0))
                .err()?
                .text
                .cause()
                .into()
        },
    )
}
