//! Advances a clone through its steps.

use super::find;
use crate::jobs::agenda::History;
use crate::jobs::failure::Outcome;
use crate::jobs::{Due, Next, Rules};
use crate::{lookup, stacks};
use api::message;
use api::model::{
    Availability, CloneStep, ClusterVolume, Message, Node, NodeState, RecordKind, RestoreStep,
    StackClone, Timestamp, aside_origin, data_title,
};
use api::state::{Op, State};
use scheduler::volumes::rehearsals::Verdict;
use scheduler::volumes::{observe, put, rehearsals};

/// Longest wait of one attempt for a change of the state, and the interval at which times are compared.
pub const LOOK_MS: u64 = 5_000;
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

/// Returns the same result for each rehearsed volume.
pub fn for_all(clone: &StackClone, verdict: &Verdict) -> Vec<(String, Verdict)> {
    clone
        .rehearsed
        .iter()
        .map(|name| (name.clone(), verdict.clone()))
        .collect()
}

/// Returns the transaction of the step that is due; empty for none.
pub fn advance(state: &State, name: &str, now: Timestamp) -> Vec<Op> {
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
            message!("it has not ended within {} hours", LIFETIME_HOURS)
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
pub fn end(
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
pub fn candidates(node: &Node, clone: &StackClone) -> Vec<String> {
    node.description
        .volumes
        .iter()
        .filter(|name| clone.has_volume(aside_origin(name).unwrap_or(name)))
        .cloned()
        .collect()
}

/// Returns the reason for which the removal of a copy waits for a user.
pub fn obstacle(state: &State, clone: &StackClone) -> Option<String> {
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

/// Time after which a rehearsal is given up.
pub const LIFETIME_HOURS: u64 = 12;
