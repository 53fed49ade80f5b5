//! Events within a bound, in which a crash loop is one entry. Pure.
//!
//! When a task ends like an earlier one of its slot, its end replaces that one's and counts it, and the steps of its
//! start are dropped. So a crash loop doesn't push other events out of the history.

use api::proto::ClusterEvent;
use prost::Message;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// Maximum number of events.
pub const EVENTS_MAX: usize = 10_000;
/// Maximum size of all events as protobuf, bytes.
pub const BYTES_MAX: usize = 4 << 20;
/// Longest time between two ends of one crash loop, milliseconds.
const LOOP_MS: u64 = 3_600_000;

/// Revision of an event, and a number that orders the events of one revision.
type Position = (u64, u64);

#[derive(Debug, Default)]
pub struct History {
    events: BTreeMap<Position, Arc<ClusterEvent>>,
    bytes: usize,
    /// Number of the events that were ever added.
    added: u64,
    /// Events of tasks by the name of their slot, the oldest first.
    slots: HashMap<String, VecDeque<Position>>,
    /// Last change of each service, by name. It ends the crash loops of the service.
    changes: HashMap<String, Position>,
}

fn is_own_end(event: &ClusterEvent) -> bool {
    matches!(&*event.action, "failed" | "rejected" | "complete")
}

fn is_change_of_service(event: &ClusterEvent) -> bool {
    event.kind == "service" && matches!(&*event.action, "created" | "updated" | "rollback started")
}

fn first_at(event: &ClusterEvent) -> i64 {
    match event.count {
        0 => event.at,
        _ => event.first_at,
    }
}

impl History {
    /// Adds an event. Its revision must not be below that of an earlier one.
    pub fn add(&mut self, mut event: Arc<ClusterEvent>) {
        self.added += 1;
        let position = (event.revision, self.added);
        if event.kind == "task" {
            if is_own_end(&event) {
                event = self.fold(event);
            }
            let slot = self.slots.entry(event.name.clone()).or_default();
            slot.push_back(position);
        } else if is_change_of_service(&event) {
            self.changes.insert(event.name.clone(), position);
        }
        self.bytes += event.encoded_len();
        self.events.insert(position, event);
        while self.events.len() > EVENTS_MAX || self.bytes > BYTES_MAX {
            let Some(&oldest) = self.events.keys().next() else {
                break;
            };
            self.remove(oldest);
        }
    }

    fn remove(&mut self, position: Position) {
        let Some(event) = self.events.remove(&position) else {
            return;
        };
        self.bytes -= event.encoded_len();
        if self.changes.get(&event.name) == Some(&position) {
            self.changes.remove(&event.name);
        }
        if let Some(slot) = self.slots.get_mut(&event.name)
            && let Ok(index) = slot.binary_search(&position)
        {
            slot.remove(index);
            if slot.is_empty() {
                self.slots.remove(&event.name);
            }
        }
    }

    /// Returns the events of the slot of a task's event, the newest first.
    fn slot(&self, name: &str) -> impl Iterator<Item = (Position, &Arc<ClusterEvent>)> {
        let positions = self.slots.get(name).into_iter().flatten().rev();
        positions.filter_map(|position| Some((*position, self.events.get(position)?)))
    }

    /// Returns the entry for the end of a task, and removes the entries that it stands for.
    fn fold(&mut self, end: Arc<ClusterEvent>) -> Arc<ClusterEvent> {
        let service = end.name.rsplit_once('.').map_or("", |(service, _)| service);
        let changed = self.changes.get(service).copied().unwrap_or_default();
        let near: Vec<_> = self
            .slot(&end.name)
            .take_while(|(position, _)| *position > changed)
            .take_while(|(_, event)| event.at.abs_diff(end.at) <= LOOP_MS)
            .collect();
        let same = near
            .iter()
            .find(|(_, event)| (&event.action, event.exit_code) == (&end.action, end.exit_code));
        let Some(&(position, earlier)) = same else {
            return end;
        };
        let counts = [earlier.count.max(1), end.count.max(1)];
        let entry = ClusterEvent {
            // An entry from the leader's history may count the earlier one already.
            count: match end.count > 0 && end.first_at <= earlier.at {
                true => counts[0].max(counts[1]),
                false => counts[0].saturating_add(counts[1]),
            },
            first_at: first_at(earlier).min(first_at(&end)),
            ..ClusterEvent::clone(&end)
        };
        let steps = near.iter().filter(|(_, event)| event.id == end.id);
        let replaced: Vec<_> = steps.map(|(step, _)| *step).chain([position]).collect();
        for position in replaced {
            self.remove(position);
        }
        Arc::new(entry)
    }

    /// Returns the stack in the previous event of the same task.
    pub fn stack_of(&self, task: &ClusterEvent) -> Option<&str> {
        // Looks only as far as the events of a predecessor and a successor can go.
        let mut near = self.slot(&task.name).take(16);
        let (_, previous) = near.find(|(_, event)| event.id == task.id)?;
        Some(&previous.stack)
    }

    /// Returns the entries after a revision, the oldest first.
    pub fn after(&self, revision: u64) -> impl Iterator<Item = &Arc<ClusterEvent>> {
        let later = (Excluded((revision, u64::MAX)), Unbounded);
        self.events.range(later).map(|(_, event)| event)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns an event of a task, one second for each revision.
    pub fn task(revision: u64, name: &str, id: u8, action: &str) -> ClusterEvent {
        ClusterEvent {
            revision,
            at: i64::try_from(revision).unwrap() * 1_000,
            kind: "task".into(),
            action: action.into(),
            name: name.into(),
            id: vec![id].into(),
            ..ClusterEvent::default()
        }
    }

    fn shown(events: impl IntoIterator<Item = ClusterEvent>) -> Vec<String> {
        let mut history = History::default();
        events.into_iter().for_each(|e| history.add(e.into()));
        let line = |e: &Arc<ClusterEvent>| format!("{} {} {}", e.name, e.action, e.count);
        history.after(0).map(line).collect()
    }

    #[test]
    fn a_crash_loop_is_one_entry() {
        let mut history = History::default();
        history.add(task(1, "web.2", 0, "failed").into());
        for round in 1..=200 {
            for (step, action) in (0..).zip(["assigned", "running", "failed"]) {
                history.add(task(u64::from(round) * 10 + step, "web.1", round, action).into());
            }
        }
        let all: Vec<_> = history.after(0).collect();
        let actions: Vec<_> = all.iter().map(|e| (&*e.action, e.count)).collect();
        let expected = [
            ("failed", 0),
            ("assigned", 0),
            ("running", 0),
            ("failed", 200),
        ];
        assert_eq!(actions, expected);
        assert_eq!((all[3].first_at, all[3].at), (12_000, 2_002_000));
    }

    #[test]
    fn another_exit_code_a_pause_or_an_update_begins_another_entry() {
        let failed = |revision, id| task(revision, "web.1", id, "failed");
        let killed = ClusterEvent {
            exit_code: Some(137),
            ..failed(2, 2)
        };
        let updated = ClusterEvent {
            kind: "service".into(),
            ..task(4, "web", 0, "updated")
        };
        let events = [
            failed(1, 1),
            killed,
            failed(3, 3),
            updated,
            failed(5, 5),
            failed(9_000, 6),
        ];
        let expected = [
            "web.1 failed 0",
            "web.1 failed 2",
            "web updated 0",
            "web.1 failed 0",
            "web.1 failed 0",
        ];
        assert_eq!(shown(events), expected);
    }

    #[test]
    fn an_entry_that_includes_the_earlier_one_does_not_count_it_twice() {
        let counted = |first_at| ClusterEvent {
            count: 7,
            first_at,
            ..task(9, "web.1", 9, "failed")
        };
        let first = task(1, "web.1", 1, "failed");
        assert_eq!(shown([first.clone(), counted(1_000)]), ["web.1 failed 7"]);
        assert_eq!(shown([first, counted(2_000)]), ["web.1 failed 8"]);
    }

    #[test]
    fn number_bytes_and_indexes_are_bounded() {
        let mut history = History::default();
        for revision in 1..=12_000 {
            history.add(task(revision, &format!("web.{revision}"), 1, "running").into());
        }
        assert_eq!(history.after(0).next().unwrap().revision, 2_001);
        assert_eq!(history.slots.len(), EVENTS_MAX);
        for revision in 20_000..25_000 {
            let large = ClusterEvent {
                kind: "service".into(),
                message: "x".repeat(2_000),
                ..task(revision, &format!("s{revision}"), 1, "created")
            };
            history.add(large.into());
        }
        let bytes: usize = history.after(0).map(|e| e.encoded_len()).sum();
        assert!((BYTES_MAX - 3_000..=BYTES_MAX).contains(&bytes), "{bytes}");
        assert!(history.slots.is_empty());
        assert_eq!(history.changes.len(), history.events.len());
    }
}
