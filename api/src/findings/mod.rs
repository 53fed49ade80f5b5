//! Rules of findings whose facts are all in the replies of managers. Pure.
//!
//! The leader applies them, besides the rules in `manager/planner/src/findings/`. clusterctl applies them only to the replies of a
//! leader whose release sends no findings.

pub mod cures;
mod groups;
mod managers;
mod nodes;
mod report;
mod services;
#[cfg(test)]
mod tests;

pub use groups::{Group, groups};
pub use report::{COMMAND_INDENT, Problem, counts, cure_lines, problems, sentence, titled};
pub use services::{has_no_node, is_slow_start, of_update, tasks_missing, update_effect};

use crate::advice;
use crate::model::{
    Command, Cure, Finding, FindingKey, FindingKind, Severity, Subject, SubjectKind, Timestamp,
};
use crate::proto::{Backups, ClusterStatus};
use crate::text::{facts, format_timestamp, plural};
use std::collections::BTreeMap;

/// Maximum number of findings in a list, apart from the one that counts the others.
pub const FINDINGS_MAX: usize = 1_000;
/// Milliseconds for which a past event, such as a rollback, is a warning. Then it becomes a note.
pub const EVENT_WARNS_MS: u64 = 3_600_000;
/// Milliseconds for which a past event is a finding.
pub const EVENT_SHOWN_MS: u64 = 24 * 3_600_000;

/// Returns the findings about managers, nodes and backups of the cluster's state.
pub fn of_status(status: &ClusterStatus, now: Timestamp) -> Vec<Finding> {
    let mut found = managers::findings(&status.managers, status.nodes as usize);
    found.extend(nodes::findings(status, now));
    let failure = status.backups.as_ref().and_then(backup_failure);
    found.extend(failure.map(|cause| {
        let cure = Cure::new(
            "correct the cause, then check the next backup",
            Command::backup_ls(),
        );
        Subject::cluster().finding(Severity::Warning, FindingKind::Backup, cause, cure)
    }));
    found
}

/// Returns the findings of a status that has none. Such a status doesn't tell starting tasks from failing ones, and has
/// some warnings only as text.
pub fn of_earlier_release(status: &ClusterStatus, now: Timestamp) -> Vec<Finding> {
    let mut found = of_status(status, now);
    for short in &status.services_short {
        let object = Subject::named(SubjectKind::Service, &short.name, None);
        let severity = match short.running {
            0 => Severity::Fault,
            _ => Severity::Warning,
        };
        let counts = (short.running, short.wanted);
        found.push(tasks_missing(&object, severity, counts, &short.message));
    }
    let cluster = Subject::cluster();
    let more = (status.services_short_count as usize).saturating_sub(status.services_short.len());
    if more > 0 {
        let services = plural(more, "service runs", "services run");
        let cause = format!("{more} more {services} fewer tasks than configured");
        let cure = advice!("see {command}" => service_ls());
        found.push(cluster.finding(Severity::Warning, FindingKind::Omitted, cause, cure));
    }
    let texts = status.data_path_warnings.iter();
    let texts = texts
        .chain(&status.data_warnings)
        .chain(&status.job_warnings);
    let problems = texts.map(|text| crate::earlier::read(text));
    found.extend(
        problems.map(|it| cluster.finding_of(Severity::Warning, FindingKind::Other, &it, "")),
    );
    found
}

/// Returns the severity of an event at the time `at`, or `None` if it is too old to be shown.
pub fn event_severity(at: Timestamp, now: Timestamp) -> Option<Severity> {
    match now.since_ms(at.or_long_ago(now)) {
        age if age < EVENT_WARNS_MS => Some(Severity::Warning),
        age if age < EVENT_SHOWN_MS => Some(Severity::Note),
        _ => None,
    }
}

/// Merges findings with the same key, sorts them with the gravest first, and limits their number.
pub fn settle(findings: Vec<Finding>) -> Vec<Finding> {
    let mut merged: BTreeMap<FindingKey, Finding> = BTreeMap::new();
    for found in findings {
        let key = found.key();
        let found = match merged.remove(&key) {
            Some(first) => merge(first, found),
            None => found,
        };
        merged.insert(key, found);
    }
    let mut findings: Vec<Finding> = merged.into_values().collect();
    sort(&mut findings);
    if let Some(severity) = findings.get(FINDINGS_MAX).map(|found| found.severity) {
        let more = findings.split_off(FINDINGS_MAX).len();
        findings.push(Subject::cluster().finding(
            severity,
            FindingKind::Omitted,
            format!(
                "{more} more {} left out",
                plural(more, "finding is", "findings are")
            ),
            "resolve the others first",
        ));
        sort(&mut findings);
    }
    findings
}

/// Sorts findings by severity, kind and name.
pub fn sort(findings: &mut [Finding]) {
    findings.sort_by(|a, b| {
        (a.severity, a.kind, &a.object.name).cmp(&(b.severity, b.kind, &b.object.name))
    });
}

fn merge(first: Finding, second: Finding) -> Finding {
    let mut all = facts(&first.cause);
    let more = Vec::from_iter(
        facts(&second.cause)
            .into_iter()
            .filter(|it| !all.contains(it)),
    );
    all.extend(more);
    let (severity, cures) = (
        first.severity.min(second.severity),
        [first.cures(), second.cures()].concat(),
    );
    let found = first
        .object
        .finding(severity, first.kind, all.join("; "), cures);
    let mut peers = [first.peers, second.peers].concat();
    peers.sort();
    peers.dedup();
    Finding {
        port: first.port,
        awaited_volume: first.awaited_volume,
        peers,
        ..found
    }
}

/// Returns the place of a backup of the cluster's state. `repository` is empty for a file.
pub fn backup_place(path: &str, repository: &str) -> String {
    match repository {
        "" => path.to_owned(),
        _ => format!("snapshot {path} in {repository}"),
    }
}

/// Describes why the last scheduled backup failed, or else what the last backup lacks.
pub fn backup_failure(backups: &Backups) -> Option<String> {
    let Some(failure) = &backups.failure else {
        let last = backups.rows.first()?.note.as_ref()?;
        let place = backup_place(&last.path, &last.repository);
        return (!last.warning.is_empty()).then(|| format!("{place}: {}", last.warning));
    };
    Some(format!(
        "the scheduled backup on {} failed at {}: {}",
        backups.failed_on,
        format_timestamp(failure.at),
        failure.why
    ))
}

fn node_subject(id: &bytes::Bytes, hostname: &str) -> Subject {
    match crate::convert::node_id(id) {
        Ok(id) => Subject::node(id, hostname),
        Err(_) => Subject::machine(hostname),
    }
}
