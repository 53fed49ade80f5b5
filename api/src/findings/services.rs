//! Findings about missing tasks and about updates.

use super::event_severity;
use crate::advice;
use crate::model::Reason;
use crate::model::{
    Command, Cure, Finding, FindingKind as Kind, Service, Severity, Subject, Task, TaskState,
    Timestamp, UpdateState,
};
use crate::text::plural;

/// Milliseconds after which a start that hasn't failed is a problem all the same.
const START_MAX_MS: u64 = 10 * 60_000;

/// Returns the finding about a service that runs fewer tasks than it should. `reason` may be empty.
pub fn tasks_missing(
    service: &Subject,
    severity: Severity,
    (running, wanted): (u32, u32),
    reason: &str,
) -> Finding {
    let (name, tasks) = (&service.name, plural(wanted, "task", "tasks"));
    let colon = if reason.is_empty() { "" } else { ": " };
    service.finding(
        severity,
        Kind::TasksMissing,
        format!("service {name} runs {running} of {wanted} {tasks}{colon}{reason}"),
        Cure::new("to see its tasks", Command::service_ps(name)),
    )
}

/// Returns true if no node accepts a task. False for a task that only waits for its turn in a normal start.
pub fn has_no_node(task: &Task) -> bool {
    let why = &task.status.message;
    task.status.state == TaskState::Pending && !why.is_empty() && !Reason::is_turn(why)
}

/// Returns true if a start that began at `since` takes too long.
pub fn is_slow_start(since: Timestamp, now: Timestamp) -> bool {
    now.since_ms(since) >= START_MAX_MS
}

/// Returns the finding about an update that is stuck, is paused or was rolled back. `tasks` are the service's tasks, and
/// `is_outdated` is true for those with an earlier configuration. `is_of_bad_release`: a rollback of the stack is the cure.
pub fn of_update(
    service: &Service,
    tasks: &[&Task],
    is_outdated: impl Fn(&Task) -> bool,
    is_of_bad_release: bool,
    now: Timestamp,
) -> Option<Finding> {
    let (name, update) = (&service.spec.name, service.update.as_ref()?);
    if update.state == UpdateState::Completed || service.is_off() {
        return None;
    }
    let is_live =
        |task: &&Task| task.desired <= TaskState::Running && !task.status.state.is_ended();
    let live = tasks.iter().copied().filter(is_live);
    let (earlier, current): (Vec<&Task>, Vec<&Task>) = live.partition(|task| is_outdated(task));
    if Reason::AwaitsReplicas.is_in(&update.message) && service.paused().is_none() {
        let cause = format!("the update of service {name} {}", update.message.cause());
        let advice =
            advice!("once they run, the update goes on by itself").and(update.message.advice());
        return Some(Subject::service(service).finding(
            Severity::Warning,
            Kind::Update,
            cause,
            advice,
        ));
    }
    let obstacle = match service.paused().is_some() {
        true => Some(update.message.to_string()),
        false if earlier.is_empty() || update.state.has_ended() => None,
        false => current.iter().find_map(|task| obstacle(task, now)),
    };
    let object = Subject::service(service);
    let deploy_again = Cure::new(
        "read its output, then correct the service and deploy again",
        Command::service_logs(name),
    );
    if let Some(reason) = obstacle {
        let rollback = match &service.spec.stack {
            Some(stack) if is_of_bad_release => Command::stack_rollback(stack),
            _ => Command::service_rollback(name),
        };
        let is_rollback = update.state.is_rollback();
        let back = Cure::new("to go back to the configuration that worked", rollback);
        let cure = match (is_rollback || service.previous.is_none(), update.is_final) {
            (true, _) => vec![deploy_again],
            (false, true) => vec![deploy_again, back],
            (false, false) => vec![
                Cure::by_hand("if you correct the cause, the update goes on by itself"),
                back,
            ],
        };
        let change = if is_rollback { "rollback" } else { "update" };
        let cause = format!(
            "the {change} of service {name} {}: {reason}",
            update_effect(service, !earlier.is_empty())
        );
        return Some(object.finding(Severity::Warning, Kind::Update, cause, cure));
    }
    let (severity, tense) = match update.state {
        _ if Reason::RollbackRequested.is_in(&update.message) => return None,
        UpdateState::RollingBack => (Severity::Warning, "is being"),
        UpdateState::RolledBack => (event_severity(update.ended_at, now)?, "was"),
        _ => return None,
    };
    let cause = format!(
        "the update of service {name} has failed and {tense} rolled back: {}",
        update.message
    );
    Some(object.finding(severity, Kind::Update, cause, deploy_again))
}

/// Returns the reason for which a new task holds up its update.
fn obstacle(task: &Task, now: Timestamp) -> Option<String> {
    let status = &task.status;
    // A prefetch that has its image waits for other tasks.
    let is_slow = !task.is_ready()
        && status.state != TaskState::Ready
        && is_slow_start(task.meta.created_at, now);
    (has_no_node(task) || is_slow).then(|| match status.message.as_str() {
        "" => format!("task {} is still {}", task.name(), status.state.as_str()),
        message => message.to_owned(),
    })
}

/// Returns the state of an update that doesn't go on, as the rest of a sentence about it. `has_earlier`: tasks with an earlier
/// configuration run.
#[must_use]
pub fn update_effect(service: &Service, has_earlier: bool) -> &'static str {
    match (service.is_halted(), has_earlier) {
        _ if service.update.iter().any(|it| it.state.is_rollback()) => "is paused",
        _ if !service.may_return_all() => {
            "has failed, and doesn't go back by itself because the new tasks may have changed its data"
        }
        (true, _) if service.spec.job => "has failed, and the job is not tried again",
        (true, _) => "has failed, and its tasks return to the last configuration that worked",
        (false, true) => "waits, and its earlier tasks run on",
        (false, false) => "is paused",
    }
}
