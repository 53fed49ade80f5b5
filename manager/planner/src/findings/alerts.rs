//! Findings about webhooks that keep failing.

use api::advice;
use api::model::{Alert, Finding, FindingKind, Severity, Subject, SubjectKind, Timestamp};
use api::state::State;

fn counted(count: u64, word: &str) -> String {
    format!("{count} {word}{}", if count == 1 { "" } else { "s" })
}

/// Returns a duration in one unit, such as "5 minutes".
pub fn duration(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ 0..120 => counted(seconds, "second"),
        seconds @ 120..7_200 => counted(seconds / 60, "minute"),
        seconds @ 7_200..172_800 => counted(seconds / 3_600, "hour"),
        seconds => counted(seconds / 86_400, "day"),
    }
}

/// Number of failures in a row that is a finding.
pub const FAILURES: u32 = 3;

/// Returns a finding for each receiver that keeps failing.
pub fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let alerts = state.records::<Alert>();
    let failing = alerts.filter(|alert| alert.content.delivery.failures >= FAILURES);
    let finding = |name: &str, alert: &Alert| {
        let since = alert.delivery.failing_since.unwrap_or(now);
        Subject::named(SubjectKind::Alert, name, None).finding(
            Severity::Warning,
            FindingKind::Alert,
            format!(
                "alert {name} has failed for {}: {}",
                duration(now.since_ms(since)),
                alert.delivery.error
            ),
            advice!(
                "repair the receiver, then test it: {command}" => alert_test(&name);
                "if you no longer need this alert, remove it: {command}" => alert_rm(&name)
            ),
        )
    };
    failing
        .map(|alert| finding(alert.name, alert.content))
        .collect()
}
