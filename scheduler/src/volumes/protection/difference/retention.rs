//! Finds the changes of `x-backup` after which backups are deleted sooner.

use super::Side;
use crate::volumes::policies_of_stack;
use api::model::{
    BackupKeep, BackupPolicy, DataChange, DataChangeKind, Schedule, ServiceId, Timestamp,
    VolumePolicy, data_title,
};
use api::text::{format_duration, plural};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Number of due times from which the interval of a schedule is estimated.
const SAMPLED_RUNS: u64 = 30;

/// Returns what a volume's next policy takes from its backups.
pub(super) fn of_volume(
    before: Side<'_, '_>,
    after: Side<'_, '_>,
    name: &str,
    present: Option<&VolumePolicy>,
    next: &VolumePolicy,
) -> Vec<DataChange> {
    // Snapshots outlast a time without a policy.
    let old = present
        .and_then(|policy| policy.backup.as_ref())
        .or_else(|| last_used(before, name));
    let (Some(old), Some(new)) = (old, &next.backup) else {
        return Vec::new();
    };
    let losses = [
        fewer_snapshots(old, new).or_else(|| shorter_history(old, new)),
        shorter_window(old, new),
    ];
    losses
        .into_iter()
        .flatten()
        .map(|loss| DataChange {
            kind: DataChangeKind::LessRetention,
            data: name.to_owned(),
            service: ServiceId(0),
            service_name: String::new(),
            stack: stack_with_policy(after, name),
            path: String::new(),
            text: format!("{} {loss}", data_title(name)),
            limits: None,
        })
        .collect()
}

/// Returns the policy of a volume's last scheduled backup.
fn last_used<'a>(side: Side<'_, 'a>, name: &str) -> Option<&'a BackupPolicy> {
    let records = &side.state.volumes().get(name)?.backups;
    records.iter().find_map(|record| record.tried.as_ref())
}

fn stack_with_policy(side: Side<'_, '_>, name: &str) -> Option<String> {
    let stacks = side.state.stacks_with_policies();
    let declaring = stacks.filter(|stack| policies_of_stack(side.state, stack).contains_key(name));
    declaring.last().map(|stack| stack.name.clone())
}

/// One count of `keep`.
#[derive(Clone, Copy)]
struct Rule {
    key: &'static str,
    count: u64,
    /// The rule keeps at most one snapshot in this time.
    period_ms: u64,
}

/// Returns the rules of a policy, or `None` if it keeps every snapshot.
fn rules(policy: &BackupPolicy) -> Option<[Rule; 6]> {
    let keep = policy.keep.filter(|keep| *keep != BackupKeep::default())?;
    let BackupKeep {
        last,
        hourly,
        daily,
        weekly,
        monthly,
        yearly,
    } = keep;
    let rules = [
        ("last", last, 0),
        ("hourly", hourly, HOUR_MS),
        ("daily", daily, DAY_MS),
        ("weekly", weekly, 7 * DAY_MS),
        ("monthly", monthly, 30 * DAY_MS),
        ("yearly", yearly, 365 * DAY_MS),
    ];
    Some(rules.map(|(key, count, period_ms)| Rule {
        key,
        count: count.into(),
        period_ms,
    }))
}

fn snapshots(count: u64) -> String {
    format!("{count} {}", plural(count, "snapshot", "snapshots"))
}

fn duration(ms: u64) -> String {
    format_duration((ms / 1_000).cast_signed())
}

fn fewer_snapshots(old: &BackupPolicy, new: &BackupPolicy) -> Option<String> {
    let new_rules = rules(new)?;
    let repository = &old.repository;
    let Some(old_rules) = rules(old) else {
        let kept = snapshots(new_rules.iter().map(|rule| rule.count).sum());
        return Some(format!(
            "keeps at most {kept} instead of all, so its next scheduled backup to {repository} deletes any others"
        ));
    };
    let mut lowered = Vec::new();
    let mut deleted = 0;
    for (old, new) in old_rules.into_iter().zip(new_rules) {
        if new.count >= old.count {
            continue;
        }
        lowered.push(match new.count {
            0 => format!("without {}: {}", old.key, old.count),
            count => format!("{}: {count} instead of {}", new.key, old.count),
        });
        deleted += old.count - new.count;
    }
    if deleted == 0 {
        return None;
    }
    Some(format!(
        "keeps fewer snapshots ({}), so its next scheduled backup to {repository} deletes up to {}",
        lowered.join(", "),
        snapshots(deleted)
    ))
}

/// Judges a more frequent schedule, whose snapshots displace the older ones.
fn shorter_history(old: &BackupPolicy, new: &BackupPolicy) -> Option<String> {
    if old.schedule == new.schedule {
        return None;
    }
    let old_ms = history_ms(old)?;
    let new_ms = history_ms(new)?;
    // Both times are estimates.
    if new_ms >= old_ms / 3 * 2 {
        return None;
    }
    Some(format!(
        "is backed up more often, so its {} will reach back about {} instead of {}",
        snapshots(rules(new)?.iter().map(|rule| rule.count).sum()),
        duration(new_ms),
        duration(old_ms)
    ))
}

/// Returns the age at which a policy deletes its oldest snapshot.
fn history_ms(policy: &BackupPolicy) -> Option<u64> {
    let rules = rules(policy)?;
    let interval_ms = interval_ms(&policy.schedule)?;
    rules
        .iter()
        .map(|rule| rule.count.saturating_mul(rule.period_ms.max(interval_ms)))
        .max()
}

fn interval_ms(schedule: &Schedule) -> Option<u64> {
    let first = schedule.next_after(Timestamp(0))?;
    let mut last = first;
    for _ in 0..SAMPLED_RUNS {
        last = schedule.next_after(last)?;
    }
    Some(last.since_ms(first) / SAMPLED_RUNS)
}

fn shorter_window(old: &BackupPolicy, new: &BackupPolicy) -> Option<String> {
    let old_ms = old.point_in_time_ms?;
    let new_ms = new.point_in_time_ms?;
    (new_ms < old_ms).then(|| {
        format!(
            "has a recovery window of {} instead of {}, so its next scheduled backup to {} deletes the older WAL",
            duration(new_ms),
            duration(old_ms),
            old.repository
        )
    })
}
