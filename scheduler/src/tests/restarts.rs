use super::cluster::TestCluster;
use api::model::*;

/// Ends the task of slot 1 and lets its successor start. Returns the delay of the restart, ms.
fn end_task(cluster: &mut TestCluster, service: ServiceId, state: TaskState) -> u64 {
    let task = cluster.slot(service, 1).id;
    cluster.report(task, state);
    let began = cluster.now;
    match cluster.pass().next {
        Some(next) => cluster.now = next,
        None => assert!(
            !cluster.live(service).is_empty(),
            "the task is not restarted"
        ),
    }
    let waited = cluster.now.since_ms(began);
    cluster.settle();
    waited
}

#[test]
fn the_restart_condition_decides_which_ends_lead_to_a_restart() {
    use RestartCondition::{Any, None, OnFailure};
    use TaskState::{Complete, Failed, Rejected, Shutdown};
    let cases = [
        (None, Failed, false),
        (None, Complete, false),
        (None, Shutdown, false),
        (OnFailure, Complete, false),
        (OnFailure, Failed, true),
        (OnFailure, Rejected, true),
        (OnFailure, Shutdown, true),
        (Any, Complete, true),
        (Any, Failed, true),
        (Any, Rejected, true),
        (Any, Shutdown, true),
    ];
    for (condition, end, again) in cases {
        let mut cluster = TestCluster::with_nodes(1);
        let service = cluster.service(1, 1, |spec| spec.template.restart.condition = condition);
        cluster.settle();
        let task = cluster.slot(service, 1).id;
        cluster.report(task, end);
        cluster.settle();
        assert_eq!(
            !cluster.live(service).is_empty(),
            again,
            "{condition:?} {end:?}"
        );
        // The decision is final: the slot gets no task later.
        cluster.now = cluster.now.plus_ms(3_600_000);
        cluster.settle();
        assert_eq!(
            cluster.tasks(service).len(),
            1 + usize::from(again),
            "{condition:?} {end:?}"
        );
        assert_eq!(
            has_completed(&cluster, service),
            !again && end == Complete,
            "{condition:?} {end:?}"
        );
    }
}

/// Returns true if slot 1 has completed.
fn has_completed(cluster: &TestCluster, service: ServiceId) -> bool {
    let tasks = cluster.state.tasks_of_service(service);
    let of_slot = tasks.filter(|task| task.slot == 1).map(|task| &**task);
    crate::has_completed(
        &cluster.state,
        &cluster.state.services()[&service],
        of_slot.collect(),
        cluster.now,
    )
}

#[test]
fn a_slot_has_completed_if_its_last_task_of_this_version_did() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |spec| spec.template.restart.max_attempts = Some(1));
    assert!(
        !has_completed(&cluster, service),
        "the task has not started"
    );
    cluster.settle();
    assert!(!has_completed(&cluster, service), "the task runs");
    end_task(&mut cluster, service, TaskState::Failed);
    let task = cluster.slot(service, 1).id;
    cluster.report(task, TaskState::Complete);
    assert!(
        has_completed(&cluster, service),
        "before a pass records the end"
    );
    cluster.settle();
    assert!(
        has_completed(&cluster, service),
        "after a pass has recorded the end"
    );
    cluster.update(service, |spec| spec.template.force += 1);
    assert!(
        !has_completed(&cluster, service),
        "the new version has not run"
    );
}

#[test]
fn the_default_delay_doubles_from_100_ms_to_5_s() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let delays: Vec<_> = (0..9)
        .map(|_| end_task(&mut cluster, service, TaskState::Failed))
        .collect();
    assert_eq!(
        delays,
        [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000, 5_000]
    );
}

#[test]
fn the_delay_does_not_depend_on_the_length_of_the_history() {
    for history in [0, 1, 20] {
        let mut cluster = TestCluster::with_nodes(1);
        cluster.settings(|spec| spec.task_history = history);
        let service = cluster.service(1, 1, |_| {});
        cluster.settle();
        let delays: Vec<_> = (0..8)
            .map(|_| end_task(&mut cluster, service, TaskState::Failed))
            .collect();
        assert_eq!(delays, [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
    }
}

#[test]
fn a_task_that_ran_for_ten_seconds_resets_the_delay() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    for _ in 0..3 {
        end_task(&mut cluster, service, TaskState::Failed);
    }
    cluster.now = cluster.now.plus_ms(9_999);
    assert_eq!(end_task(&mut cluster, service, TaskState::Failed), 800);
    cluster.now = cluster.now.plus_ms(10_000);
    assert_eq!(end_task(&mut cluster, service, TaskState::Failed), 100);
    assert_eq!(end_task(&mut cluster, service, TaskState::Failed), 100);
    assert_eq!(end_task(&mut cluster, service, TaskState::Failed), 200);
}

#[test]
fn the_delay_also_doubles_after_quick_completions() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let delays: Vec<_> = (0..3)
        .map(|_| end_task(&mut cluster, service, TaskState::Complete))
        .collect();
    assert_eq!(delays, [100, 200, 400]);
}

#[test]
fn a_configured_delay_does_not_grow() {
    for delay in [0, 1, 60_000] {
        let mut cluster = TestCluster::with_nodes(1);
        let service = cluster.service(1, 1, |spec| spec.template.restart.delay_ms = Some(delay));
        cluster.settle();
        for _ in 0..4 {
            assert_eq!(end_task(&mut cluster, service, TaskState::Failed), delay);
        }
    }
}

#[test]
fn the_delay_starts_when_the_leader_sees_the_end() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let task = cluster.slot(service, 1).id;
    cluster.report(task, TaskState::Failed);
    let end = cluster.now;
    cluster.pass();
    cluster.now = cluster.now.plus_ms(99);
    assert_eq!(cluster.pass().next, Some(end.plus_ms(100)));
    assert!(cluster.live(service).is_empty());
    cluster.now = cluster.now.plus_ms(1);
    assert_eq!(cluster.pass().next, None);
    assert_eq!(cluster.live_slots(service), [1]);
    // The leader has recorded the end.
    assert_eq!(cluster.state.tasks()[&task].desired, TaskState::Shutdown);
}

#[test]
fn an_end_recorded_in_the_future_by_another_leader_does_not_delay_the_restart() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    cluster.settle();
    let task = cluster.slot(service, 1).id;
    cluster.now = cluster.now.plus_ms(3_600_000);
    cluster.report(task, TaskState::Failed);
    cluster.pass();
    cluster.now = Timestamp(cluster.now.0 - 3_600_000);
    cluster.pass();
    assert_eq!(cluster.live_slots(service), [1]);
}

#[test]
fn restart_attempts_are_limited() {
    let mut cluster = TestCluster::with_nodes(1);
    cluster.settings(|spec| spec.task_history = 1);
    let service = cluster.service(1, 1, |spec| spec.template.restart.max_attempts = Some(3));
    cluster.settle();
    for _ in 0..3 {
        end_task(&mut cluster, service, TaskState::Failed);
        assert_eq!(cluster.live_slots(service), [1]);
    }
    let task = cluster.slot(service, 1).id;
    cluster.report(task, TaskState::Failed);
    cluster.settle();
    assert!(cluster.live(service).is_empty());
    cluster.now = cluster.now.plus_ms(3_600_000);
    cluster.settle();
    assert!(
        cluster.live(service).is_empty(),
        "restarted after its last attempt"
    );
    // A new version resets the attempts.
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert_eq!(cluster.live_slots(service), [1]);
}

#[test]
fn attempts_count_only_within_the_window_before_the_last_end() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |spec| {
        spec.template.restart.max_attempts = Some(2);
        spec.template.restart.window_ms = Some(60_000);
        spec.template.restart.delay_ms = Some(1_000);
    });
    cluster.settle();
    for _ in 0..10 {
        end_task(&mut cluster, service, TaskState::Failed);
        cluster.now = cluster.now.plus_ms(40_000);
        cluster.settle();
    }
    assert_eq!(
        cluster.live_slots(service),
        [1],
        "stopped after two failures in a minute"
    );
    end_task(&mut cluster, service, TaskState::Failed);
    let task = cluster.slot(service, 1).id;
    cluster.report(task, TaskState::Failed);
    cluster.settle();
    cluster.now = cluster.now.plus_ms(3_600_000);
    cluster.settle();
    assert!(
        cluster.live(service).is_empty(),
        "restarted after three failures in a minute"
    );
}

#[test]
fn a_task_that_was_asked_to_end_is_replaced_at_once() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 1, |spec| {
        spec.template.restart.condition = RestartCondition::None;
        spec.template.restart.delay_ms = Some(60_000);
    });
    cluster.settle();
    let node = cluster.slot(service, 1).node.unwrap();
    cluster.set_availability(node, Availability::Drain);
    cluster.pass();
    cluster.run_nodes();
    assert_eq!(cluster.pass().next, None);
    assert_eq!(cluster.live_slots(service), [1]);
}

#[test]
fn the_last_errors_of_a_task_that_keeps_failing_stay_in_the_history() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |_| {});
    for n in 0..20 {
        cluster.settle();
        let id = cluster.slot(service, 1).id;
        let message = format!("image x not found ({n})");
        let status = TaskStatus {
            state: TaskState::Rejected,
            message: message.into(),
            ..TaskStatus::default()
        };
        cluster.apply(vec![api::state::Op::SetTaskStatus { id, status }]);
    }
    cluster.settle();
    let is_kept = |n: u32| {
        cluster
            .tasks(service)
            .iter()
            .any(|t| t.status.message.ends_with(&format!("({n})")))
    };
    assert!((15..20).all(is_kept));
}

#[test]
fn a_leader_whose_clock_is_behind_recognises_the_last_end() {
    let mut cluster = TestCluster::with_nodes(1);
    let service = cluster.service(1, 1, |spec| {
        spec.template.restart.condition = RestartCondition::OnFailure;
    });
    cluster.settle();
    let first = cluster.slot(service, 1).id;
    cluster.report(first, TaskState::Failed);
    cluster.pass();
    cluster.now = Timestamp(cluster.now.0 - 60_000);
    cluster.settle();
    let second = cluster.slot(service, 1).id;
    cluster.report(second, TaskState::Complete);
    for _ in 0..3 {
        cluster.settle();
        cluster.now = cluster.now.plus_ms(3_600_000);
    }
    assert!(
        cluster.live(service).is_empty(),
        "the earlier failure was taken for the last end"
    );
    assert_eq!(cluster.tasks(service).len(), 2);
}

#[test]
fn trimming_the_history_does_not_reset_the_attempts() {
    // A requested stop between two failures is not an attempt, and earlier failures still count.
    let mut cluster = TestCluster::with_nodes(2);
    cluster.settings(|spec| spec.task_history = 1);
    let service = cluster.service(1, 1, |spec| spec.template.restart.max_attempts = Some(2));
    cluster.settle();
    for n in 0..6 {
        let task = cluster.slot(service, 1);
        if n % 2 == 0 {
            cluster.set_availability(task.node.unwrap(), Availability::Drain);
            cluster.settle();
            cluster.set_availability(task.node.unwrap(), Availability::Active);
        } else {
            cluster.report(task.id, TaskState::Failed);
        }
        cluster.settle();
    }
    assert!(cluster.live(service).is_empty());
    assert_eq!(
        cluster
            .tasks(service)
            .iter()
            .filter(|t| t.status.state == TaskState::Failed)
            .count(),
        3
    );
}
