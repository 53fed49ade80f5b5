//! Findings about scheduled jobs: failed runs, and due times without a run.

use api::model::Severity::{Fault, Warning};
use api::model::{
    Command, Cure, Finding, FindingKind as Kind, JobRunState, Service, Subject, Timestamp,
};

/// Milliseconds by which the last due time may be ahead without a finding: the clocks of managers differ a little.
const AHEAD_MAX_MS: u64 = 60_000;

pub fn findings(service: &Service, now: Timestamp) -> Vec<Finding> {
    if service.due_times().is_none() {
        return Vec::new();
    }
    let Some(runs) = service.runs.as_ref() else {
        return Vec::new();
    };
    let (object, name) = (Subject::service(service), &service.spec.name);
    let mut found = Vec::new();
    let last = runs.last_ended();
    if let Some(run) = last.filter(|run| run.state == JobRunState::Failed) {
        found.push(object.finding(
            Fault,
            Kind::JobFailed,
            format!("run {} of job {name} failed: {}", run.number, run.message),
            vec![
                Cure::new(
                    "to find the reason, read its output",
                    Command::service_logs(name),
                ),
                Cure::new("to run it again", Command::service_run(name)),
            ],
        ));
    }
    if !runs.skipped.is_empty() {
        found.push(object.finding(
            Warning,
            Kind::JobSkipped,
            format!("job {name} skipped its last due time: {}", runs.skipped),
            Cure::new("to see its runs", Command::service_ps(name)),
        ));
    }
    // The leader sets a time back that is further ahead.
    let ahead_ms = runs.handled.since_ms(now);
    if ahead_ms > AHEAD_MAX_MS && !runs.handled.is_far_after(now) {
        let wait = api::text::format_duration((ahead_ms / 60_000 * 60).cast_signed());
        found.push(object.finding(
            Warning,
            Kind::JobSkipped,
            format!("job {name} waits for {wait}, because the leader's clock was that much ahead at its last due time"),
            Cure::new("if the clock is right now, the job goes on by itself. To run it earlier", Command::service_run(name)),
        ));
    }
    found
}
