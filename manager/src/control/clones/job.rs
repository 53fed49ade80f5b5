//! The leader's work for copies of stacks. Their records have the steps, so any leader continues.

use super::{find, rehearsal, trial};
use crate::control::{lookup, stacks};
use crate::jobs::{Cause, Due, Failure, History, Next, Outcome, Rules, Work};
use crate::leader::{Leader, address};
use api::message;
use api::model::{
    Availability, CLONE_LABEL, CloneStep, ClusterVolume, Message, Node, NodeState, RecordKind,
    RestoreStep, StackClone, Timestamp, aside_origin, data_title,
};
use api::proto::agent_client::AgentClient;
use api::proto::{AgentRemoveVolumeRequest, AgentVolumesRequest};
use api::state::{Event, Op, State};
use scheduler::volumes::rehearsals::{self, Verdict};
use scheduler::volumes::{observe, put, restores};
use std::collections::BTreeSet;
use std::time::Duration;

/// Longest wait of one attempt for a change of the state, and the interval at which times are compared.
const LOOK_MS: u64 = 5_000;
/// Time for which a failed copy keeps its record, so that its client reads the reason.
const RESULT_TIME: Duration = Duration::from_secs(2);
/// Time for which an expired copy keeps its name.
const NAME_MS: u64 = 90 * 24 * 3_600_000;

/// Work for the stack with this name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// Takes the next step that follows from the state.
    Advance(String),
    /// Judges the services of a rehearsal.
    Try(String),
    /// Removes the volumes and the record.
    Clear(String),
    /// Makes a copy of this stack from its backups.
    Rehearse(String),
}

impl Rules for Job {
    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let clones = || state.records::<StackClone>();
        let mut jobs = Vec::from_iter(clones().filter_map(|stored| {
            match stored.content.step {
                CloneStep::Removing => Some(Self::Clear(stored.name.into())),
                _ if !advance(state, stored.name, now).is_empty() => {
                    Some(Self::Advance(stored.name.into()))
                }
                step => (step == CloneStep::Running && stored.content.is_rehearsal())
                    .then(|| Self::Try(stored.name.into())),
            }
        }));
        let has_schedule = rehearsals::stacks(state).next().is_some();
        if has_schedule
            && !clones().any(|stored| {
                stored.content.is_rehearsal() && obstacle(state, stored.content).is_none()
            })
        {
            jobs.extend(
                rehearsals::due(state, &observe(state), now)
                    .map(|stack| Self::Rehearse(stack.into())),
            );
        }
        let is_used = has_schedule || clones().next().is_some();
        Due {
            jobs,
            is_used,
            next_at: is_used.then(|| now.plus_ms(LOOK_MS)),
        }
    }

    fn after(&self, outcome: &Outcome, history: &mut History, _: u64) -> Next {
        Next::Repeat(if outcome.is_err() && history.attempts > 10 {
            LOOK_MS
        } else {
            500
        })
    }
}

impl Work for Job {
    const SETTLE_MS: u64 = 100;

    fn matters(event: &Event, is_used: bool) -> bool {
        matches!(event, Event::Record(key, ..) if key.kind == RecordKind::StackClone)
            || crate::jobs::brings_policies(event)
            || is_used && matches!(event, Event::Volume(..) | Event::Payload(..))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        match self {
            Self::Advance(name) => Ok(leader
                .commit(|state, now| advance(state, name, now))
                .await?),
            Self::Try(name) => {
                let verdicts = trial::run(
                    leader,
                    name,
                    find(&state, name).ok_or_else(Failure::outdated)?,
                )
                .await;
                Ok(leader
                    .commit(|state, now| match advance(state, name, now) {
                        ops if ops.is_empty() => {
                            end(state, name, Message::default(), &verdicts, now)
                        }
                        // A drain may have killed the check.
                        interrupted => interrupted,
                    })
                    .await?)
            }
            Self::Clear(name) => {
                clear(
                    leader,
                    name,
                    find(&state, name).ok_or_else(Failure::outdated)?,
                )
                .await
            }
            Self::Rehearse(stack) => rehearsal::begin(leader, &state, stack).await,
        }
    }
}

/// Returns the same result for each rehearsed volume.
pub(super) fn for_all(clone: &StackClone, verdict: &Verdict) -> Vec<(String, Verdict)> {
    clone
        .rehearsed
        .iter()
        .map(|name| (name.clone(), verdict.clone()))
        .collect()
}

/// Returns the transaction of the step that is due; empty for none.
pub(super) fn advance(state: &State, name: &str, now: Timestamp) -> Vec<Op> {
    let Some(stored) = state.record::<StackClone>(name) else {
        return Vec::new();
    };
    let clone = stored.content;
    if clone.step == CloneStep::Expired {
        return Vec::from_iter(
            (now.since_ms(clone.expires_at) > NAME_MS)
                .then(|| Op::remove_record::<StackClone>(name)),
        );
    }
    let stop = |reason: Message, verdict: fn(Message) -> Verdict| {
        end(
            state,
            name,
            reason.clone(),
            &for_all(clone, &verdict(reason)),
            now,
        )
    };
    if let Some(reason) = interruption(state, clone, now) {
        return stop(reason, Verdict::Skipped);
    }
    if !state.stacks().contains_key(name)
        || clone.is_rehearsal() && !state.stacks().contains_key(clone.source.as_str())
    {
        // If the source returns, its rehearsal is still due.
        let reopened = clone.rehearsed.iter().filter_map(|name| {
            let mut volume = ClusterVolume::clone(state.volumes().get(name.as_str())?);
            volume
                .backups
                .iter_mut()
                .flat_map(|record| &mut record.rehearsal)
                .for_each(|last| last.tried_at = None);
            Some(put(volume))
        });
        return reopened
            .chain(end(state, name, Message::default(), &[], now))
            .collect();
    }
    if clone.step != CloneStep::Filling {
        return new_logins(state, name);
    }
    // The job of restores has stored a node's refusal.
    if !clone.failure.is_empty() {
        return stop(clone.failure.clone(), Verdict::Failed);
    }
    let mut is_complete = true;
    for own in clone.volumes.iter().filter(|volume| volume.copy.is_some()) {
        let volume = state.volumes().get(own.name.as_str());
        match volume.and_then(|volume| volume.last_restore.as_ref()) {
            Some(restore) if restore.step < RestoreStep::Done => is_complete = false,
            _ if volume
                .is_some_and(|volume| volume.copies.iter().any(|copy| copy.id == own.copy)) => {}
            last => {
                let reason = last.map_or("its restore was dropped".into(), |last| {
                    last.message.clone()
                });
                return stop(
                    reason.after(format_args!(
                        "{} can't be copied: ",
                        data_title(&own.source)
                    )),
                    Verdict::Skipped,
                );
            }
        }
    }
    let restore_ms = Some(now.since_ms(stored.meta.created_at));
    Vec::from_iter(is_complete.then(|| {
        state.put_record(
            name,
            StackClone {
                step: CloneStep::Running,
                restore_ms,
                is_used: !clone.is_rehearsal(),
                ..clone.clone()
            },
        )
    }))
}

/// Returns the changes that give a copy's routes the newest version of their users, so that a revoked password opens none.
fn new_logins(state: &State, name: &str) -> Vec<Op> {
    let routed = state
        .services_of_stack(name)
        .filter(|service| !service.spec.routes.is_empty());
    Vec::from_iter(routed.filter_map(|service| {
        let mut spec = Box::new(service.spec.clone());
        for users in spec
            .routes
            .iter_mut()
            .flat_map(|route| &mut route.basic_auth)
        {
            users.payload = Some(state.payloads_named(&users.key()).next_back()?.id);
        }
        (spec.routes != service.spec.routes).then(|| Op::UpdateService {
            id: service.id,
            spec,
            vips: service.vips.clone(),
            at_revision: service.meta.revision,
            update: None,
        })
    }))
}

/// Returns the reason why a copy has to end now.
fn interruption(state: &State, clone: &StackClone, now: Timestamp) -> Option<Message> {
    if now >= clone.expires_at {
        return Some(if clone.is_rehearsal() {
            message!(
                "it has not ended within {} hours",
                rehearsal::LIFETIME_HOURS
            )
        } else {
            "it has expired".into()
        });
    }
    let Some(node) = state.nodes().get(&clone.node?) else {
        return Some("its node was removed".into());
    };
    let troubles = [
        (node.status.state == NodeState::Down, "went down"),
        (
            node.spec.availability != Availability::Active,
            "was drained or paused",
        ),
        (
            node.description.low_disk_bytes.is_some(),
            "ran short of disk space",
        ),
    ];
    troubles
        .into_iter()
        .find_map(|(holds, text)| holds.then(|| message!("node {} {text}", lookup::name(node))))
}

/// Returns the transaction that removes a copy's stack, and stores the results of its rehearsal.
fn end(
    state: &State,
    name: &str,
    failure: Message,
    verdicts: &[(String, Verdict)],
    now: Timestamp,
) -> Vec<Op> {
    let Some(clone) = find(state, name).filter(|clone| clone.step < CloneStep::Removing) else {
        return Vec::new();
    };
    let mut ops = stacks::removal(state, name).unwrap_or_default().0;
    ops.retain(
        |op| !matches!(op, Op::PutRecord(record) if record.body.kind() == RecordKind::StackClone),
    );
    ops.push(state.put_record(
        name,
        StackClone {
            step: CloneStep::Removing,
            failure,
            ..clone.clone()
        },
    ));
    ops.extend(results(state, clone, verdicts, now));
    ops
}

/// Returns the changes that store the results of a rehearsal.
pub(super) fn results(
    state: &State,
    clone: &StackClone,
    verdicts: &[(String, Verdict)],
    now: Timestamp,
) -> Vec<Op> {
    let (mut ops, observed) = (Vec::new(), observe(state));
    for copy in state
        .stacks()
        .get(clone.source.as_str())
        .into_iter()
        .flat_map(|stack| rehearsals::of_stack(state, &observed, stack, now))
    {
        let verdict = verdicts.iter().find(|(name, _)| *name == copy.volume.name);
        ops.extend(
            verdict
                .and_then(|(_, verdict)| rehearsals::note(&observed, &copy, None, Some(verdict))),
        );
    }
    ops
}

/// Returns the names of a node's volumes that may be a copy's.
fn candidates(node: &Node, clone: &StackClone) -> Vec<String> {
    node.description
        .volumes
        .iter()
        .filter(|name| clone.has_volume(aside_origin(name).unwrap_or(name)))
        .cloned()
        .collect()
}

/// Returns the reason for which the removal of a copy waits for a user.
pub(super) fn obstacle(state: &State, clone: &StackClone) -> Option<String> {
    let mut down = state
        .nodes()
        .values()
        .filter(|node| node.status.state == NodeState::Down && clone.step == CloneStep::Removing);
    let node =
        down.find(|node| clone.node == Some(node.id) || !candidates(node, clone).is_empty())?;
    Some(format!(
        "node {} has some of its data, and is down",
        lookup::name(node)
    ))
}

/// Removes the volumes that have a copy's label, and then its record. Those on which a user may have worked go to the bin.
async fn clear(leader: &Leader, name: &str, clone: &StackClone) -> Outcome {
    let volumes = |state: &State| {
        Vec::from_iter(
            clone
                .volumes
                .iter()
                .filter_map(|own| state.volumes().get(own.name.as_str()).cloned()),
        )
    };
    let cancel = |state: &State, _| {
        let open = BTreeSet::from_iter(
            volumes(state)
                .iter()
                .filter_map(|volume| {
                    volume
                        .restoring()
                        .filter(|restore| restore.step < RestoreStep::Switching)
                })
                .map(|restore| restore.id),
        );
        open.into_iter()
            .flat_map(|id| restores::cancel(&observe(state), id))
            .map(put)
            .collect()
    };
    leader.commit(cancel).await?;
    let is_idle = |state: &State| {
        state.services_of_stack(name).next().is_none()
            && volumes(state)
                .iter()
                .all(|volume| volume.restoring().is_none() && volume.moving().is_none())
    };
    if !leader
        .wait_until(Duration::from_millis(LOOK_MS), is_idle)
        .await
    {
        return Ok(());
    }
    let state = leader.read(State::clone).await?;
    for node in state
        .nodes()
        .values()
        .filter(|node| node.status.state != NodeState::Down)
    {
        remove_volumes(leader, node, clone).await?;
    }
    if let Some(reason) = obstacle(&state, clone) {
        return Err(Failure::new(Cause::Other, reason));
    }
    if !clone.failure.is_empty() {
        tokio::time::sleep(RESULT_TIME).await;
    }
    let forget = |state: &State, _| {
        let gone = volumes(state).into_iter().filter(|volume| {
            state
                .nodes()
                .values()
                .all(|node| !node.description.volumes.contains(&volume.name))
        });
        let emptied = gone.map(|volume| {
            put(ClusterVolume {
                name: volume.name.clone(),
                meta: volume.meta,
                ..ClusterVolume::default()
            })
        });
        // Only a user's removal has no reason.
        let last = match clone.is_used && !clone.failure.is_empty() {
            true => state.put_record(
                name,
                StackClone {
                    step: CloneStep::Expired,
                    volumes: Vec::new(),
                    route: None,
                    ..clone.clone()
                },
            ),
            false => Op::remove_record::<StackClone>(name),
        };
        emptied.chain([last]).collect()
    };
    Ok(leader.commit(forget).await?)
}

async fn remove_volumes(leader: &Leader, node: &Node, clone: &StackClone) -> Outcome {
    let (names, mut client) = (
        candidates(node, clone),
        AgentClient::new(leader.local.dialer.node(&address(node), node.id)),
    );
    if names.is_empty() {
        return Ok(());
    }
    let listed = client
        .list_volumes(AgentVolumesRequest {
            names,
            without_sizes: true,
            in_bin: false,
        })
        .await?
        .into_inner()
        .volumes;
    for volume in listed
        .into_iter()
        .filter(|volume| volume.labels.get(CLONE_LABEL) == Some(&clone.id.to_string()))
    {
        let is_permanent = !clone.is_used;
        client
            .remove_volume(AgentRemoveVolumeRequest {
                name: volume.name.clone(),
                is_permanent,
            })
            .await?;
        leader
            .wait_for_report(node.id, |known| !known.volumes.contains(&volume.name))
            .await;
    }
    Ok(())
}
