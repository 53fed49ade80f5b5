//! Rehearsals of backups: when they are due, and their results. Also finds the command that loads a dump.

use super::backups::{Scheduled, scheduled, with_record};
use super::{Observed, SlotRef, policies, policies_of_stack, put};
use api::model::{
    BackupOptions, BackupProof, Message, Mount, Rehearsal, ServiceId, ServiceSpec, Stack, Timestamp,
};
use api::state::{Op, State};

const HOUR_MS: u64 = 3_600_000;
/// Delay after the first attempt that could not run. Each further one waits three times as long.
const RETRY_MS: u64 = 60_000;
/// Number of failed attempts from which a backup counts as stale.
const FAILED_BACKUPS: u32 = 3;

/// Result of a rehearsal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The services have worked on the restored data.
    Proven(BackupProof),
    /// The backup would not bring the stack back.
    Failed(Message),
    /// The rehearsal could not run.
    Skipped(Message),
}

/// Returns the stacks that have `rehearse` in a policy.
pub fn stacks(state: &State) -> impl Iterator<Item = &Stack> {
    let asks = |stack: &&Stack| {
        stack
            .policies
            .values()
            .flat_map(|policy| &policy.backup)
            .any(|backup| backup.rehearse.is_some())
    };
    state
        .stacks_with_policies()
        .map(|stack| -> &Stack { stack })
        .filter(asks)
}

/// Returns the first copy of each volume whose backups a stack rehearses.
#[must_use]
pub fn of_stack<'o>(
    state: &'o State,
    observed: &'o Observed<'_>,
    stack: &Stack,
    now: Timestamp,
) -> Vec<Scheduled<'o>> {
    let (own, mut all) = (
        policies_of_stack(state, stack),
        scheduled(state, observed, now),
    );
    all.retain(|copy| copy.policy.rehearse.is_some() && own.contains_key(&copy.volume.name));
    all.sort_by(|a, b| (&a.volume.name, &a.copy).cmp(&(&b.volume.name, &b.copy)));
    all.dedup_by(|a, b| a.volume.name == b.volume.name);
    all
}

impl Scheduled<'_> {
    /// Returns the results of its rehearsals, while the policy asks for them.
    #[must_use]
    pub fn rehearsal(&self) -> Option<&Rehearsal> {
        self.policy.rehearse.as_ref()?;
        self.volume.backups_of(&self.copy)?.rehearsal.as_ref()
    }

    /// Returns true if the repository lacks a backup that it should have by now.
    #[must_use]
    pub fn is_stale(&self, now: Timestamp) -> bool {
        self.is_overdue(now)
            || self
                .failure()
                .is_some_and(|failure| failure.attempts >= FAILED_BACKUPS)
    }

    /// Returns true while a backup is about to come. Its `keep` could remove the snapshot that a rehearsal reads.
    fn awaits_backup(&self, now: Timestamp) -> bool {
        let tried = self
            .volume
            .backups_of(&self.copy)
            .and_then(|record| record.tried.as_ref());
        !self.is_stale(now)
            && (tried != Some(self.policy) || self.open_since().is_some_and(|due| due <= now))
    }

    fn rehearsal_at(&self, now: Timestamp) -> Option<Timestamp> {
        let Some((last, tried_at)) = self
            .rehearsal()
            .and_then(|last| Some((last, last.tried_at?.or_long_ago(now))))
        else {
            return Some(Timestamp::default());
        };
        let backup = self.volume.backups_of(&self.copy)?.last.as_ref();
        let retry_ms = match last.skipped {
            0 => backup
                .filter(|backup| last.is_fault && backup.at > tried_at)
                .map(|_| HOUR_MS),
            count => Some(
                RETRY_MS
                    .saturating_mul(3_u64.saturating_pow(count - 1))
                    .min(6 * HOUR_MS),
            ),
        };
        let next = self.policy.rehearse.as_ref()?.next_after(tried_at);
        next.into_iter()
            .chain(retry_ms.map(|ms| tried_at.plus_ms(ms)))
            .min()
    }
}

/// Returns the stack whose rehearsal has been due for the longest time.
#[must_use]
pub fn due<'a>(state: &'a State, observed: &Observed<'_>, now: Timestamp) -> Option<&'a str> {
    let times = stacks(state).filter_map(|stack| {
        let copies = of_stack(state, observed, stack, now);
        let at = copies
            .iter()
            .filter_map(|copy| copy.rehearsal_at(now))
            .min()?;
        (at <= now && !copies.iter().any(|copy| copy.awaits_backup(now)))
            .then_some((at, stack.name.as_str()))
    });
    times.min().map(|(_, name)| name)
}

/// Returns the change that stores the start of a rehearsal, its result, or both.
#[must_use]
pub fn note(
    observed: &Observed<'_>,
    copy: &Scheduled<'_>,
    started_at: Option<Timestamp>,
    verdict: Option<&Verdict>,
) -> Option<Op> {
    let changed = with_record(observed, &copy.volume.name, copy.node, |record| {
        let last = record.rehearsal.get_or_insert_default();
        last.tried_at = started_at.or(last.tried_at);
        match verdict.cloned() {
            None => {}
            Some(Verdict::Proven(proof)) => {
                *last = Rehearsal {
                    tried_at: last.tried_at,
                    proof: Some(proof),
                    ..Rehearsal::default()
                }
            }
            Some(Verdict::Failed(reason)) => {
                (last.failure, last.is_fault, last.skipped) = (reason.printable(1_000), true, 0)
            }
            Some(Verdict::Skipped(reason)) => {
                last.skipped = last.skipped.saturating_add(1);
                // Only a success ends a fault.
                if !last.is_fault {
                    last.failure = reason.printable(1_000);
                } else if last.skipped == 1 {
                    last.failure = reason
                        .after(format_args!(
                            "{}. A later one could not run: ",
                            last.failure.cause()
                        ))
                        .printable(1_000);
                }
            }
        }
    });
    changed.map(put)
}

/// Returns the options of a volume's backups.
#[must_use]
pub fn backup_options<'a>(state: &'a State, name: &str) -> Option<&'a BackupOptions> {
    policies(state).remove(name)?.backup_options()
}

/// Returns the options of a volume's backups if they have a command that loads a dump.
#[must_use]
pub fn load_options<'a>(state: &'a State, name: &str) -> Option<&'a BackupOptions> {
    backup_options(state, name).filter(|options| !options.load.is_empty())
}

/// Returns the service, slot and mount that write a volume. `preferred` is the full name of a service.
pub fn writer<'a>(
    specs: impl IntoIterator<Item = &'a ServiceSpec>,
    name: &str,
    preferred: &str,
) -> Option<(&'a ServiceSpec, u32, &'a Mount)> {
    let lasting = specs.into_iter().filter(|spec| !spec.job);
    let found = lasting.filter_map(|spec| {
        (1..=spec.mode.replicas().unwrap_or(1).max(1)).find_map(|slot| {
            let data = SlotRef::of_spec(ServiceId(0), spec, slot)
                .data()
                .find(|data| data.name == name && !data.mount.read_only)?;
            Some((spec, slot, data.mount))
        })
    });
    found.min_by_key(|(spec, ..)| (spec.name != preferred, &spec.name))
}
