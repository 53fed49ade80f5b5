//! Tests of the state machine with fixed and random events.

use super::*;
use api::model::Reason;
use proptest::prelude::*;

const NOW: Timestamp = Timestamp(1_000);

fn states(actions: &[Action]) -> Vec<TaskState> {
    actions
        .iter()
        .filter_map(|a| {
            if let Action::Report(s) = a {
                Some(s.state)
            } else {
                None
            }
        })
        .collect()
}

fn new(desired: TaskState, initial: InitialState) -> (TaskMachine, Vec<Action>) {
    TaskMachine::begin(desired, Timestamp(0), None, initial, NOW)
}

fn exit(code: i32) -> Exit {
    Exit {
        code,
        message: String::new(),
        reason: None,
    }
}

#[test]
fn a_task_passes_all_states_in_order() {
    let (mut machine, mut all) = new(TaskState::Running, InitialState::New);
    for input in [
        Input::Prepared,
        Input::Started {
            pid: 7,
            since: NOW,
            health: None,
        },
        Input::Exited(exit(0)),
        Input::Cleaned(Ok(())),
    ] {
        all.extend(machine.on(input, NOW));
    }
    use TaskState::{Complete, Preparing, Running, Starting};
    assert_eq!(states(&all), [Preparing, Starting, Running, Complete]);
    assert!(machine.is_done());
}

#[test]
fn a_task_restarted_offline_reports_it_in_its_running_status() {
    let (mut machine, mut all) = new(
        TaskState::Running,
        InitialState::Restarted("started again".into()),
    );
    for input in [
        Input::Prepared,
        Input::Started {
            pid: 8,
            since: NOW,
            health: None,
        },
    ] {
        all.extend(machine.on(input, NOW));
    }
    let Some(Action::Report(status)) = all
        .iter()
        .rfind(|action| matches!(action, Action::Report(_)))
    else {
        panic!("{all:?}")
    };
    assert_eq!(
        (status.state, status.pid, status.message.as_str()),
        (TaskState::Running, Some(8), "started again")
    );
}

#[test]
fn a_failure_reports_the_exit_code() {
    let (mut machine, _) = new(
        TaskState::Running,
        InitialState::Running {
            pid: 1,
            since: NOW,
            health: None,
        },
    );
    let _ = machine.on(Input::Exited(exit(3)), NOW);
    let end = machine.on(Input::Cleaned(Ok(())), NOW);
    let [Action::Report(status)] = end.as_slice() else {
        panic!("{end:?}")
    };
    assert_eq!(
        (status.state, status.exit_code, status.message.as_str()),
        (TaskState::Failed, Some(3), "exit code 3")
    );
}

#[test]
fn the_end_is_reported_after_the_cleanup() {
    let (mut machine, _) = new(
        TaskState::Running,
        InitialState::Running {
            pid: 1,
            since: NOW,
            health: None,
        },
    );
    assert_eq!(machine.on(Input::Exited(exit(0)), NOW), [Action::Clean(0)]);
    assert_eq!(
        states(&machine.on(Input::Cleaned(Ok(())), NOW)),
        [TaskState::Complete]
    );
}

#[test]
fn a_task_can_be_stopped_in_every_phase() {
    let (mut waiting, _) = TaskMachine::begin(
        TaskState::Running,
        Timestamp(5_000),
        None,
        InitialState::New,
        NOW,
    );
    assert!(
        waiting
            .on(Input::Prepared, NOW)
            .contains(&Action::Delay(4_000))
    );
    assert_eq!(
        waiting.on(Input::Desired(TaskState::Shutdown), NOW),
        [Action::Clean(0)]
    );

    let (mut preparing, _) = new(TaskState::Running, InitialState::New);
    assert_eq!(
        preparing.on(Input::Desired(TaskState::Remove), NOW),
        [Action::CancelPrepare]
    );
    assert_eq!(preparing.on(Input::Prepared, NOW), [Action::Clean(0)]);

    let (mut starting, _) = new(TaskState::Running, InitialState::New);
    let _ = starting.on(Input::Prepared, NOW);
    assert_eq!(starting.on(Input::Desired(TaskState::Shutdown), NOW), []);
    assert!(
        starting
            .on(
                Input::Started {
                    pid: 1,
                    since: NOW,
                    health: None
                },
                NOW
            )
            .contains(&Action::Stop)
    );

    let (_, begun) = new(
        TaskState::Shutdown,
        InitialState::Running {
            pid: 1,
            since: NOW,
            health: None,
        },
    );
    assert!(
        begun.contains(&Action::Stop),
        "runs, and must stop: {begun:?}"
    );
    assert_eq!(
        new(TaskState::Shutdown, InitialState::New).1,
        [Action::Clean(0)]
    );
}

#[test]
fn a_container_is_stopped_only_once() {
    let (mut machine, _) = new(
        TaskState::Running,
        InitialState::Running {
            pid: 1,
            since: NOW,
            health: None,
        },
    );
    assert_eq!(
        machine.on(Input::Desired(TaskState::Shutdown), NOW),
        [Action::Stop]
    );
    assert_eq!(machine.on(Input::Desired(TaskState::Remove), NOW), []);
}

#[test]
fn a_rejected_task_is_not_prepared_again_after_a_restart() {
    let kept = serde_json::to_vec(&End::Rejected {
        reason: "no image".into(),
    })
    .unwrap();
    let end: End = serde_json::from_slice(&kept).unwrap();
    let (mut machine, mut all) = new(TaskState::Running, end.clone().into());
    all.extend(machine.on(Input::Cleaned(Ok(())), NOW));
    assert_eq!(states(&all), [TaskState::Rejected]);
    assert!(format!("{all:?}").contains("no image"));
    assert!(!all.contains(&Action::Prepare));

    let (mut machine, mut all) = new(TaskState::Shutdown, end.into());
    all.extend(machine.on(Input::Cleaned(Ok(())), NOW));
    assert_eq!(states(&all), [TaskState::Shutdown]);
}

#[test]
fn the_saved_end_of_a_container_keeps_its_format() {
    let end = End::Exited(exit(3));
    let kept = serde_json::to_string(&end).unwrap();
    assert_eq!(kept, r#"{"code":3,"message":""}"#);
    assert_eq!(serde_json::from_str::<End>(&kept).unwrap(), end);
}

#[test]
fn a_failed_cleanup_is_reported_and_repeated() {
    let (mut machine, _) = new(TaskState::Running, InitialState::Lost);
    let mut all = Vec::new();
    for _ in 0..4 {
        all.extend(machine.on(Input::Cleaned(Err("busy".into())), NOW));
    }
    assert_eq!(states(&all), [TaskState::Failed]);
    assert!(format!("{all:?}").contains("the container was not removed completely: busy"));
    assert!(!machine.is_done());
    assert!(machine.on(Input::Cleaned(Ok(())), NOW).is_empty());
    assert!(machine.is_done());
}

fn input() -> impl Strategy<Value = Input> {
    prop_oneof![
        Just(Input::Desired(TaskState::Running)),
        Just(Input::Desired(TaskState::Shutdown)),
        Just(Input::Desired(TaskState::Remove)),
        Just(Input::Prepared),
        Just(Input::PrepareFailed("no image".into())),
        Just(Input::DelayOver),
        Just(Input::Started {
            pid: 5,
            since: NOW,
            health: None
        }),
        Just(Input::StartFailed("no such file".into())),
        any::<i32>().prop_map(|code| Input::Exited(exit(code))),
        Just(Input::Cleaned(Ok(()))),
        Just(Input::Cleaned(Err("busy".into()))),
    ]
}

proptest! {
    #[test]
    fn states_only_move_forward(inputs in proptest::collection::vec(input(), 0..30), late in any::<bool>()) {
        let not_before = Timestamp(if late { 9_000 } else { 0 });
        let (mut machine, mut all) = TaskMachine::begin(TaskState::Running, not_before, None, InitialState::New, NOW);
        for input in inputs {
            let done = machine.is_done();
            let actions = machine.on(input, NOW);
            prop_assert!(!done || actions.is_empty(), "{actions:?} after the end");
            all.extend(actions);
        }
        let reported = states(&all);
        prop_assert!(reported.windows(2).all(|w| w[0] < w[1]), "{reported:?}");
    }
}

#[test]
fn a_task_stopped_before_its_container_started_is_shut_down_not_failed() {
    let (mut machine, mut all) = new(TaskState::Running, InitialState::New);
    for input in [
        Input::Prepared,
        Input::Desired(TaskState::Shutdown),
        Input::StartFailed("the task must stop".into()),
        Input::Cleaned(Ok(())),
    ] {
        all.extend(machine.on(input, NOW));
    }
    use TaskState::{Preparing, Shutdown, Starting};
    assert_eq!(states(&all), [Preparing, Starting, Shutdown]);
}

fn probe() -> HealthProbe {
    HealthProbe {
        keeps_schedule: false,
        command: vec!["check".into()],
        interval_ms: 1_000,
        timeout_ms: 1_000,
        start_period_ms: 0,
        start_interval_ms: 1_000,
        retries: 1,
    }
}

fn reports(actions: &[Action]) -> Vec<&TaskStatus> {
    let reports = actions.iter().filter_map(|action| match action {
        Action::Report(status) => Some(status),
        _ => None,
    });
    reports.collect()
}

#[test]
fn a_task_with_a_health_check_runs_once_that_succeeds_and_fails_when_it_fails_later() {
    let running = InitialState::Running {
        pid: 7,
        since: NOW,
        health: Some(probe()),
    };
    let (mut machine, first) = new(TaskState::Running, running);
    let [status] = reports(&first)[..] else {
        panic!("{first:?}")
    };
    assert_eq!((status.state, status.pid), (TaskState::Starting, Some(7)));
    assert!(first.contains(&Action::Probe(100, probe())));

    let early = machine.on(Input::Probed(Err("exit code 1: not yet".into())), NOW);
    assert_eq!(states(&early), []);

    let healthy = machine.on(Input::Probed(Ok(())), Timestamp(1_500));
    assert_eq!(states(&healthy), [TaskState::Running]);
    assert!(healthy.contains(&Action::Probe(1_000, probe())));
    assert_eq!(states(&machine.on(Input::Probed(Ok(())), NOW)), []);

    let late = Timestamp(9_500);
    let unhealthy = machine.on(Input::Probed(Err("exit code 1".into())), late);
    let [status] = reports(&unhealthy)[..] else {
        panic!("{unhealthy:?}")
    };
    assert_eq!((status.state, status.unhealthy), (TaskState::Running, true));
    assert_eq!(unhealthy.last(), Some(&Action::Stop));

    // It ends well after the stop signal, and has failed all the same.
    let _ = machine.on(Input::Exited(exit(0)), late);
    let end = machine.on(Input::Cleaned(Ok(())), late);
    let [status] = reports(&end)[..] else {
        panic!("{end:?}")
    };
    assert_eq!(
        (status.state, status.message.as_str(), status.ready_ms),
        (TaskState::Failed, "unhealthy: exit code 1", Some(8_000))
    );
}

#[test]
fn a_prefetch_never_starts() {
    let (mut machine, mut all) = new(TaskState::Ready, InitialState::New);
    for input in [
        Input::Prepared,
        Input::Desired(TaskState::Shutdown),
        Input::Cleaned(Ok(())),
    ] {
        all.extend(machine.on(input, NOW));
    }
    use TaskState::{Preparing, Ready, Shutdown};
    assert_eq!(states(&all), [Preparing, Ready, Shutdown]);
    assert!(!all.contains(&Action::Start), "{all:?}");
}

#[test]
fn a_reboot_or_an_expired_lease_is_reported_as_an_interruption() {
    let expired = Exit {
        code: 0,
        message: "no contact".into(),
        reason: Some(Reason::LeaseExpired),
    };
    for (initial, interrupted) in [
        (InitialState::Lost, true),
        (InitialState::Exited(expired), true),
        (
            InitialState::Exited(Exit {
                code: 0,
                message: Reason::StoppedForCopy.to_string(),
                reason: Some(Reason::StoppedForCopy),
            }),
            true,
        ),
        (
            InitialState::Exited(Exit {
                code: 143,
                message: Reason::RestartedByUser.to_string(),
                reason: Some(Reason::RestartedByUser),
            }),
            true,
        ),
        (InitialState::Exited(exit(1)), false),
    ] {
        let (mut machine, _) = new(TaskState::Running, initial);
        let actions = machine.on(Input::Cleaned(Ok(())), NOW);
        let [Action::Report(end)] = actions.as_slice() else {
            panic!("{actions:?}");
        };
        assert_eq!(
            (end.state, end.interrupted),
            (TaskState::Failed, interrupted)
        );
    }
}

/// Returns a task that was started at [`NOW`], and has a minute to serve its routes.
fn awaiting_routes(health: Option<HealthProbe>) -> (TaskMachine, Vec<Action>) {
    let running = InitialState::Running {
        pid: 7,
        since: NOW,
        health,
    };
    TaskMachine::begin(TaskState::Running, Timestamp(0), Some(60_000), running, NOW)
}

#[test]
fn routes_are_tried_after_the_health_check_and_until_they_pass() {
    let (mut machine, first) = awaiting_routes(Some(probe()));
    assert!(!first.contains(&Action::TryRoutes(0)));
    let (late, next) = (NOW.plus_ms(90_000), [Action::Probe(1_000, probe())]);
    assert_eq!(
        machine.on(Input::Probed(Ok(())), late)[1..],
        [Action::TryRoutes(0)]
    );
    assert_eq!(machine.on(Input::Probed(Ok(())), late), next);
    let closed = Input::RoutesTried(Some(ClosedPort::default()));
    assert_eq!(machine.on(closed, late), [Action::TryRoutes(10)]);
    assert_eq!(
        states(&machine.on(Input::RoutesTried(None), late)),
        [TaskState::Running]
    );
    assert_eq!(machine.on(Input::Probed(Ok(())), late), next);
}

#[test]
fn a_task_that_never_serves_its_route_fails_without_having_been_ready() {
    // The seconds in which it listens at another address, those of its messages, and that of its stop.
    for (elsewhere, messages, stop) in [
        (0..0, &[2][..], 60),
        (5..99, &[2, 5], 20),
        (0..10, &[2, 10], 60),
    ] {
        let (mut machine, first) = awaiting_routes(None);
        assert_eq!(states(&first), [TaskState::Starting]);
        assert_eq!(reports(&first)[0].pid, Some(7));
        let mut reported = Vec::new();
        let stopped = (0..99).find(|second| {
            let closed = ClosedPort {
                has_other_address: elsewhere.contains(second),
                ..ClosedPort::default()
            };
            let actions = machine.on(
                Input::RoutesTried(Some(closed)),
                NOW.plus_ms(second * 1_000),
            );
            reported.extend(reports(&actions).iter().map(|_| *second));
            actions == [Action::Stop]
        });
        assert_eq!((&reported[..], stopped), (messages, Some(stop)));
        let _ = machine.on(Input::Exited(exit(0)), NOW);
        let actions = machine.on(Input::Cleaned(Ok(())), NOW);
        let end = reports(&actions)[0];
        assert_eq!((end.state, end.ready_ms), (TaskState::Failed, None));
        assert!(Reason::ClosedRoute.is_in(&end.message), "{end:?}");
    }
}

/// Returns the messages of a task whose failed checks count after 10 s. Each input has its second since the start.
fn messages(inputs: impl IntoIterator<Item = (u64, Input)>) -> Vec<String> {
    let health = Some(HealthProbe {
        start_period_ms: 10_000,
        retries: 2,
        ..probe()
    });
    let (mut machine, _) = new(
        TaskState::Running,
        InitialState::Running {
            pid: 7,
            since: NOW,
            health,
        },
    );
    let end = [(99, Input::Exited(exit(137))), (99, Input::Cleaned(Ok(())))];
    let inputs = inputs.into_iter().chain(end);
    let actions = Vec::from_iter(
        inputs.flat_map(|(second, input)| machine.on(input, NOW.plus_ms(second * 1_000))),
    );
    Vec::from_iter(
        reports(&actions)
            .iter()
            .map(|status| status.message.to_string()),
    )
}

fn fails(second: u64, why: &str) -> (u64, Input) {
    (second, Input::Probed(Err(why.into())))
}

#[test]
fn each_new_reason_of_a_start_is_reported_and_names_the_start_period_once_that_is_over() {
    let advice = "correct the program or its check. Only if it needs more than 11s to start, raise healthcheck.start_period";
    assert_eq!(
        messages([
            fails(1, "a"),
            fails(2, "b"),
            fails(3, "c"),
            fails(4, "c"),
            fails(7, "c"),
            fails(10, "c"),
            fails(11, "c")
        ]),
        [
            "its health check fails: b",
            "its health check fails: c",
            &format!("its health check fails: c; {advice}"),
            &format!("unhealthy: c; {advice}"),
        ]
    );
}

#[test]
fn a_kill_for_memory_explains_failed_checks_until_one_passes() {
    let killed = || (1, Input::Symptom(Reason::OutOfMemory.into()));
    let cause =
        "a process was killed: out of memory; raise mem_limit or deploy.resources.limits.memory";
    assert_eq!(
        messages([killed(), fails(10, "timeout"), fails(11, "timeout")]),
        [cause, &format!("unhealthy: {cause}")]
    );
    assert_eq!(
        messages([
            killed(),
            (2, Input::Probed(Ok(()))),
            fails(10, "a"),
            fails(11, "a")
        ]),
        [cause, "", "unhealthy: a", "unhealthy: a"]
    );
}
