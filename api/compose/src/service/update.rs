//! `update_config:` and `rollback_config:`

use crate::duration;
use crate::field::{Field, Report};
use crate::keys::{self, UPDATE};
use api::model::{FailureAction, UpdateOrder, UpdatePolicy};

/// Reads the settings.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> UpdatePolicy {
    let default = UpdatePolicy::default();
    let mut policy = default.clone();
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if UPDATE.is_unset(&key) {
            continue;
        }
        match key.key {
            "parallelism" => {
                policy.parallelism = key.number(report, 0, u32::MAX).unwrap_or_default();
            }
            "delay" => policy.delay_ms = duration::read(report, &key).unwrap_or_default(),
            // 0 means the default, as in Swarm.
            "monitor" => {
                let monitor = duration::read(report, &key).filter(|ms| *ms > 0);
                policy.monitor_ms = monitor.unwrap_or(default.monitor_ms);
            }
            "failure_action" => {
                let words = [
                    ("pause", FailureAction::Pause),
                    ("continue", FailureAction::Continue),
                    ("rollback", FailureAction::Rollback),
                ];
                policy.failure_action = key.word(report, &words).unwrap_or_default();
            }
            "max_failure_ratio" => policy.max_failure_permille = permille(report, &key),
            "order" => {
                let words = [
                    ("stop-first", UpdateOrder::StopFirst),
                    ("start-first", UpdateOrder::StartFirst),
                ];
                policy.order = key.word(report, &words).unwrap_or_default();
            }
            _ => keys::refuse(report, &key, &UPDATE),
        }
    }
    policy
}

/// Reads a number from 0 to 1 in thousandths.
fn permille(report: &mut Report<'_>, key: &Field<'_>) -> u32 {
    let what = "a number from 0 to 1";
    let Some(text) = key.scalar(report, what) else {
        return 0;
    };
    let permille = api::syntax::size::scale(&text, 1000).filter(|n| *n <= 1000);
    if permille.is_none() {
        report.expected(key, what);
    }
    permille
        .and_then(|n| u32::try_from(n).ok())
        .unwrap_or_default()
}
