//! `deploy.x-schedule`.

use super::*;
use api::model::{RestartCondition, ServiceMode, ServiceSpec};

fn job(deploy: &str) -> Result<ServiceSpec, String> {
    let read = read_file(&web(&format!("deploy: {{{deploy}}}")));
    let (mut stack, _) = read.map_err(|errors| errors.join("\n"))?;
    Ok(stack.services.pop_first().unwrap().1.spec)
}

#[test]
fn a_schedule_makes_a_job_that_restarts_only_on_request() {
    use RestartCondition::{None as Never, OnFailure};
    for (more, condition) in [
        ("", Never),
        ("mode: replicated-job", Never),
        ("restart_policy: {max_attempts: 2}", OnFailure),
        ("restart_policy: {condition: on-failure}", OnFailure),
    ] {
        let spec = job(&format!("x-schedule: '*/5 * * * *', {more}")).unwrap();
        assert!(spec.job && spec.schedule.is_some(), "{more}");
        assert_eq!(spec.template.restart.condition, condition, "{more}");
    }
    let global = job("x-schedule: {cron: '0 ${TWO} * * *'}, mode: global").unwrap();
    assert_eq!(global.due_times().unwrap().cron, "0 2 * * *");
    assert_eq!((global.job, global.mode), (true, ServiceMode::Global));
    assert_eq!(
        global.newest_feature(),
        Some(api::model::Feature::SCHEDULED_JOBS)
    );
}

#[test]
fn mistakes_in_a_schedule_are_errors() {
    for (deploy, part) in [
        ("x-schedule: daily", "is no schedule"),
        ("x-schedule: {overlap: skip}", "add cron:"),
        (
            "x-schedule: {cron: '@daily', timezone: UTC}",
            "did you mean time_zone?",
        ),
        (
            "x-schedule: {cron: '@daily', time_zone: Bonn}",
            "is no time zone",
        ),
        (
            "x-schedule: {cron: '@daily', overlap: never}",
            "one of skip, queue",
        ),
        ("schedule: '@daily'", "did you mean x-schedule?"),
    ] {
        let error = job(deploy).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
    let misplaced = read_file(&web("x-schedule: '@daily'")).unwrap_err();
    assert!(misplaced[0].contains("deploy.x-schedule"), "{misplaced:?}");
}

#[test]
fn no_service_depends_on_a_scheduled_job() {
    let file =
        "services: {a: {image: a, depends_on: [b]}, b: {image: b, deploy: {x-schedule: '@daily'}}}";
    let errors = read_file(file).unwrap_err();
    assert!(
        errors[0].contains("b runs only on its schedule"),
        "{errors:?}"
    );
}
