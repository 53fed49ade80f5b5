//! Describes the stored result of a release, for `deploy`, `status` and the dashboard alike.

use crate::lookup;
use api::model::{
    AnswerKind, AutomaticRollback, Cure, FailureCause, Message, Release, ReleaseResult,
    RollbackStep, SiteCheck, StayingService, TaskState,
};
use api::state::State;
use api::text::few;
use api::{advice, message, warning};
use scheduler::releases::restore_point;
use std::collections::{BTreeMap, BTreeSet};

/// Largest number of routes and ports in one line.
const CHECKS_MAX: usize = 3;

/// Returns the lines about what runs after a release that has not succeeded.
#[must_use]
pub fn lines(state: &State, release: &Release) -> Vec<Message> {
    match &release.rollback {
        _ if release.result == ReleaseResult::Succeeded => Vec::new(),
        Some(back) => {
            let mut lines = vec![of_rollback(release, back)];
            lines.extend(
                back.stays
                    .iter()
                    .map(|staying| of_staying(release, back, staying)),
            );
            lines.extend(of_trial(state, release));
            lines.extend(of_gate(release));
            lines.extend(of_data(state, release, back));
            lines
        }
        None => running_versions(state, &release.stack),
    }
}

/// Describes a release whose candidates have failed while the old tasks served.
fn of_trial(state: &State, release: &Release) -> Option<Message> {
    let group = release.watch.group.as_ref()?;
    let deployed_at = state
        .record::<Release>(&release.record_name())?
        .meta
        .created_at;
    let has_served_throughout = group.members.iter().all(|name| {
        state.service_by_name(name).is_some_and(|service| {
            let mut tasks = state.tasks_of_service(service.id);
            tasks.any(|task| state.is_replica(task) && task.meta.created_at < deployed_at)
        })
    });
    if group.promoted_at.is_some() || !has_served_throughout {
        return None;
    }
    let members = few(group.members.iter().map(String::as_str));
    let line = message!("no visitor has reached the new version of {members}");
    // A program that waits for a lock of its old version crashes, or never listens.
    let may_be_locked_out = group.members.contains(&release.culprit)
        && matches!(release.cause, FailureCause::Crash | FailureCause::Route);
    if !may_be_locked_out {
        return Some(line);
    }
    Some(line.and(advice!(
        "if the cause is that {} can't run twice, set order: stop-first under deploy.update_config",
        release.culprit
    )))
}

/// Gives the reason why the data of an automatic update has not returned with its code.
fn of_gate(release: &Release) -> Option<Message> {
    let gate = release.gate.as_ref()?;
    if gate.opened_at.is_some() {
        return Some(message!(
            "the data has not returned, because visitors may have written to it since the update"
        ));
    }
    let obstacle = &gate.obstacle;
    (!obstacle.is_empty()).then(|| message!("the data has not returned, because {obstacle}"))
}

fn has_restore_point(state: &State, release: &Release, to: u32) -> bool {
    lookup::release(state, &release.stack, to)
        .is_ok_and(|target| restore_point::of_rollback(state, target).is_ok())
}

/// Returns the release to which code and data have to return, if a rollback of the code has not been enough and a restore point exists.
#[must_use]
pub fn data_rollback(state: &State, release: &Release) -> Option<u32> {
    let has_failed = release.result == ReleaseResult::Failed && release.is_applied();
    if let Some(to) = release
        .restores
        .filter(|_| has_failed && !release.returns_data())
    {
        return has_restore_point(state, release, to).then_some(to);
    }
    let rollback = release
        .rollback
        .as_ref()
        .filter(|_| !release.is_returning())?;
    // Older data cures no other problem, such as a node that is down.
    let may_be_unreadable = rollback.step == RollbackStep::Refused
        || (!rollback.problem.is_empty() && has_failed_program(state, release));
    let is_down = may_be_unreadable || release.watch.checks.iter().any(SiteCheck::has_regressed);
    let is_needed = (is_down || !rollback.stays.is_empty()) && !rollback.keeps_site();
    (is_needed && has_restore_point(state, release, rollback.to)).then_some(rollback.to)
}

/// Returns true if a program of the version to which the stack has returned has ended by itself since.
fn has_failed_program(state: &State, release: &Release) -> bool {
    let returned_at = release.watch.switched_at.unwrap_or_default();
    let mut services = state.services_of_stack(&release.stack);
    services.any(|service| {
        let mut tasks = state.tasks_of_service(service.id);
        !service.spec.job
            && tasks.any(|task| {
                matches!(task.status.state, TaskState::Failed | TaskState::Complete)
                    && !task.status.is_outage()
                    && state.is_current(service, task)
                    && task.meta.updated_at >= returned_at
            })
    })
}

/// Returns the fix that [`data_rollback`] calls for.
#[must_use]
pub fn data_cure(state: &State, release: &Release) -> Option<Cure> {
    Some(Cure::rollback_with_data(
        &release.stack,
        data_rollback(state, release)?,
    ))
}

/// Describes the data that the earlier release meets, if a migration has run or the site still fails.
fn of_data(state: &State, release: &Release, rollback: &AutomaticRollback) -> Option<Message> {
    let to = rollback.to;
    let migrations = few(rollback.migrations.iter().map(String::as_str));
    let needs_data = data_rollback(state, release).is_some();
    let line = if rollback.step == RollbackStep::Refused {
        return None;
    } else if rollback.keeps_site() {
        message!(
            "the other services stay on release {}, because the migration {migrations} has run and the site works",
            release.number
        )
    } else if !migrations.is_empty() {
        message!(
            "the migration {migrations} has run, and is not undone: release {to} uses the migrated data"
        )
    } else if needs_data && rollback.stays.is_empty() {
        message!("the volumes have kept their present data")
    } else {
        return None;
    };
    // If the data has to return, that command is the fix of the whole failure.
    if needs_data || !has_restore_point(state, release, to) {
        return Some(line);
    }
    Some(line.and(advice!(
        "if release {to} can't use that data, return to the restore point, which loses all later writes: {command}" => stack_rollback_data(to.into(), &release.stack)
    )))
}

fn of_rollback(release: &Release, back: &AutomaticRollback) -> Message {
    let to = back.to;
    let problem = back.problem.cause();
    let mut services = release.services.iter();
    if !back.stays.is_empty() && services.all(|spec| spec.job || back.keeps_for_data(&spec.name)) {
        return message!("stack {} is not rolled back", release.stack);
    }
    let stack = if back.keeps_site() {
        format!("service {}", few(back.only.iter().map(String::as_str)))
    } else if back.stays.is_empty() {
        format!("stack {}", release.stack)
    } else {
        format!("the rest of stack {}", release.stack)
    };
    // Workers may have had an older version than the rest of that release.
    let target = if back.keeps_site() {
        "its earlier version".to_owned()
    } else {
        format!("release {to}")
    };
    match back.step {
        RollbackStep::Due | RollbackStep::Switched => {
            message!("{stack} is returning to {target}")
        }
        RollbackStep::Refused => {
            message!("{stack} can't return to {target} by itself: {problem}")
        }
        RollbackStep::Done if !problem.is_empty() => {
            message!("{stack} is back on {target}, but {problem}")
        }
        RollbackStep::Done => message!(
            "{stack} is back on {target}{}",
            answers(&release.watch.checks)
        ),
    }
}

/// Returns the end of a sentence with the failed answers, or else with the others.
fn answers(checks: &[SiteCheck]) -> String {
    let is_failing = checks.iter().any(|check| check.after.fails());
    let shown = checks.iter().filter(|check| {
        check.after.kind != AnswerKind::Untried && check.after.fails() == is_failing
    });
    let texts: Vec<String> = shown
        .take(CHECKS_MAX)
        .map(|check| format!("{} {}", check.title(), check.after))
        .collect();
    if texts.is_empty() {
        return String::new();
    }
    format!(
        ", {} {}",
        if is_failing { "but" } else { "and" },
        texts.join(", ")
    )
}

fn of_staying(release: &Release, back: &AutomaticRollback, staying: &StayingService) -> Message {
    let StayingService {
        service,
        path,
        is_new_data,
    } = staying;
    let risk = if *is_new_data {
        "doesn't mount them"
    } else {
        "may be unable to read them"
    };
    message!(
        "service {service} stays on release {}, because it may have changed the files at {path}, and release {} {risk}",
        release.number,
        back.to
    )
}

/// Returns a line for each release that has ready tasks, and one for the services without any.
fn running_versions(state: &State, stack: &str) -> Vec<Message> {
    let mut by_release = BTreeMap::<u32, BTreeSet<&str>>::new();
    let mut down = Vec::new();
    for service in state
        .services_of_stack(stack)
        .filter(|service| !service.spec.job)
    {
        let name = service.spec.name.as_str();
        let ready: Vec<_> = state
            .tasks_of_service(service.id)
            .filter(|task| state.is_replica(task))
            .collect();
        if ready.is_empty() && state.desired_tasks(service) > 0 {
            down.push(name);
        }
        for number in ready
            .iter()
            .filter_map(|task| state.release_of(service, state.template(task)?))
        {
            by_release.entry(number).or_default().insert(name);
        }
    }
    let mut lines = Vec::new();
    if !down.is_empty() {
        lines.push(message!("no task of {} is ready", few(down)));
    }
    lines.extend(
        by_release
            .into_iter()
            .map(|(number, names)| message!("release {number} runs in {}", few(names))),
    );
    lines
}

/// Returns the warnings about a release that has succeeded although something doesn't work.
#[must_use]
pub fn warnings(release: &Release) -> Vec<Message> {
    if release.result != ReleaseResult::Succeeded {
        return Vec::new();
    }
    let mut warnings: Vec<Message> = release.watch.checks.iter().filter_map(of_check).collect();
    let report = release.watch.report.iter();
    for failed in report.filter_map(|report| report.failed_requests.as_ref()) {
        warnings.push(warning!(
            "{}, although it worked before the release",
            failed.text()
        ));
    }
    if !release.watch.broken_before.is_empty() {
        let names = few(release.watch.broken_before.iter().map(String::as_str));
        warnings.push(warning!(
            "service {names} failed before this release, and didn't count for its result"
        ));
    }
    warnings
}

fn of_check(check: &SiteCheck) -> Option<Message> {
    let SiteCheck { before, after, .. } = check;
    let title = check.title();
    let redirect = check.redirect_note();
    let is_new = before.kind == AnswerKind::Untried;
    let warning = match after.status {
        503 => warning!("{title} {after}{redirect}, which counts as a maintenance page"),
        401 | 403 | 404 if before.works() && before != after => {
            warning!("{title} {before} before the release, and {after} after it{redirect}")
        }
        403 if is_new => warning!("{title} {after}{redirect}"),
        _ if !after.fails() => return None,
        _ if before.kind == AnswerKind::Silent => {
            warning!("{title} {after}{redirect}, and {before} before the release")
        }
        _ if before.fails() => {
            warning!("{title} {after}{redirect}, and failed before the release too")
        }
        _ => warning!("{title} {after}{redirect}"),
    };
    Some(warning.and(check.usual_fix()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, deploy, running, two_nodes, web_stack};
    use api::model::{ReleaseData, ReleasePhase, TaskId, TaskStatus};
    use api::state::Op;

    #[test]
    fn older_data_is_advised_only_if_the_earlier_version_has_failed() {
        let mut state = two_nodes();
        deploy(&mut state, &web_stack("shop", "", ""), "");
        let web = state.service_by_name("shop_web").unwrap().id;
        running(&mut state, 1, web.0, 1, 1);

        let good = Release {
            stack: "shop".into(),
            number: 1,
            phase: ReleasePhase::Watching,
            result: ReleaseResult::Succeeded,
            ..Release::default()
        };
        let failed = Release {
            number: 2,
            result: ReleaseResult::Failed,
            data: vec![ReleaseData {
                volume: "shop_db".into(),
                snapshot: "1a".into(),
                ..ReleaseData::default()
            }],
            rollback: Some(AutomaticRollback {
                to: 1,
                step: RollbackStep::Done,
                problem: message!("shop_db.1: its node node2 is down"),
                ..AutomaticRollback::default()
            }),
            ..good.clone()
        };
        for release in [good, failed.clone()] {
            let op = state.put_record(&release.record_name(), release);
            apply(&mut state, vec![op]);
        }
        assert_eq!(data_rollback(&state, &failed), None);

        let status = TaskStatus {
            state: TaskState::Failed,
            ..TaskStatus::default()
        };
        let id = TaskId(1);
        apply(&mut state, vec![Op::SetTaskStatus { id, status }]);
        assert_eq!(data_rollback(&state, &failed), Some(1));
    }
}
