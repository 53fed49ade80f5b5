//! `healthcheck:`

use crate::duration;
use crate::field::{Field, Report};
use crate::keys::{self, HEALTHCHECK};
use api::model::HealthCheck;
use api::yaml::shorten;

/// Reads the check. `None` if nothing is set, so that the image's own applies.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Option<HealthCheck> {
    let mut check = HealthCheck::default();
    let mut is_off = false;
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if HEALTHCHECK.is_unset(&key) {
            continue;
        }
        // 0 takes the image's value, as in Docker.
        let ms = |report: &mut Report<'_>| duration::read(report, &key).filter(|ms| *ms > 0);
        match key.key {
            "test" => check.test = test(report, &key),
            "disable" => is_off = key.flag(report).unwrap_or_default(),
            "interval" => check.interval_ms = ms(report),
            "timeout" => check.timeout_ms = ms(report),
            "start_period" => check.start_period_ms = ms(report),
            "start_interval" => check.start_interval_ms = ms(report),
            "retries" => {
                check.retries = key.number(report, 0, u32::MAX).filter(|number| *number > 0);
            }
            _ => keys::refuse(report, &key, &HEALTHCHECK),
        }
    }
    if is_off {
        check = HealthCheck {
            test: vec!["NONE".into()],
            ..HealthCheck::default()
        };
    }
    (check != HealthCheck::default()).then_some(check)
}

/// Reads a command as Docker writes it: with `CMD`, `CMD-SHELL` or `NONE` as its first word.
fn test(report: &mut Report<'_>, key: &Field<'_>) -> Vec<String> {
    if !key.is_list() {
        let text = key.text(report, "a command, or a list").unwrap_or_default();
        return match text {
            "" => Vec::new(),
            "NONE" => vec!["NONE".into()],
            _ => vec!["CMD-SHELL".into(), text.into()],
        };
    }
    let words = key.strings(report, "a list of words");
    let words: Vec<String> = words.into_iter().map(|(_, word)| word).collect();
    match words.split_first() {
        None => {}
        Some((first, rest)) => match first.as_str() {
            "NONE" => return vec!["NONE".into()],
            "CMD" | "CMD-SHELL" => {
                if rest.is_empty() {
                    report.refuse(key, format!("there is no command after {first}"));
                }
            }
            _ => report.refuse_with(
                key,
                format!(
                    "the list starts with {:?}, not with CMD, CMD-SHELL or NONE",
                    shorten(first)
                ),
                "add CMD as its first word",
            ),
        },
    }
    words
}
