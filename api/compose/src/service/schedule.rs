//! `deploy.x-schedule:`, the times at which a job runs.

use crate::duration;
use crate::field::{Field, Report};
use crate::keys::{self, JOB_SCHEDULE};
use api::model::{JobSchedule, Overlap, Schedule};

const CRON: &str = "a schedule such as \"0 3 * * *\"";

/// Reads an expression of cron, or a mapping with one.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Option<JobSchedule> {
    let mut schedule = JobSchedule::default();
    let (mut cron, mut time_zone) = (None, "");
    if field.is_map() {
        for key in field.fields(report, "a mapping")? {
            if JOB_SCHEDULE.is_unset(&key) {
                continue;
            }
            match key.key {
                "cron" => cron = Some(key),
                "time_zone" => {
                    let what = "a time zone such as Europe/Berlin";
                    time_zone = key.text(report, what).unwrap_or_default();
                }
                "overlap" => {
                    schedule.overlap = key.word(report, &Overlap::WORDS).unwrap_or_default()
                }
                "timeout" => {
                    schedule.timeout_ms = duration::read(report, &key).filter(|ms| *ms > 0)
                }
                "catch_up" if key.node.value.text() == Some("always") => {}
                "catch_up" => schedule.catch_up_ms = duration::read(report, &key),
                _ => keys::refuse(report, &key, &JOB_SCHEDULE),
            }
        }
    } else {
        cron = Some(field.clone());
    }
    let Some(cron) = cron else {
        report.refuse_with(
            field,
            "the times are missing",
            format!("add cron: with {CRON}"),
        );
        return None;
    };
    match Schedule::new(cron.text(report, CRON)?, time_zone) {
        Ok(times) => Some(JobSchedule { times, ..schedule }),
        Err(error) => {
            report.refuse(field, error.to_string());
            None
        }
    }
}
