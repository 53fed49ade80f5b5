//! Scheduled jobs.

use super::cluster::TestCluster;
use api::model::*;
use api::state::Op;

const MINUTE: i64 = 60_000;
const JOB: ServiceId = ServiceId(1);

/// Returns a cluster of two nodes at minute 1, with a job that is due every five minutes.
fn cluster(change: impl FnOnce(&mut ServiceSpec)) -> TestCluster {
    let mut cluster = TestCluster::with_current_nodes(2);
    cluster.now = Timestamp(MINUTE);
    cluster.service(1, 1, |spec| {
        spec.schedule = Some(JobSchedule {
            times: Schedule::new("*/5 * * * *", "").unwrap(),
            ..JobSchedule::default()
        });
        change(spec);
        spec.fit_to_schedule();
    });
    cluster
}

fn schedule(spec: &mut ServiceSpec) -> &mut JobSchedule {
    spec.schedule.as_mut().unwrap()
}

/// Sets the clock, and lets scheduler and nodes work. Returns the time of the next pass.
fn at(cluster: &mut TestCluster, minute: i64) -> Option<Timestamp> {
    cluster.now = Timestamp(minute * MINUTE);
    loop {
        let decision = cluster.pass();
        if !cluster.run_nodes() && decision.transactions.is_empty() {
            return decision.next;
        }
    }
}

/// Ends the live tasks.
fn finish(cluster: &mut TestCluster, state: TaskState) {
    for task in cluster.live(JOB) {
        cluster.report(task.id, state);
    }
    at(cluster, cluster.now.0 / MINUTE);
}

fn runs(cluster: &TestCluster) -> JobRuns {
    cluster.state.services()[&JOB].runs.clone().unwrap()
}

/// Returns the runs, the oldest first, each as its due minute and its state.
fn shown(cluster: &TestCluster) -> String {
    let show = |run: &JobRun| {
        format!(
            "{} {}",
            run.due.map_or(-1, |due| due.0 / MINUTE),
            run.state.as_str()
        )
    };
    Vec::from_iter(runs(cluster).list.iter().rev().map(show)).join(", ")
}

#[test]
fn a_job_runs_at_its_due_times_and_sets_the_only_timer() {
    let mut cluster = cluster(|_| {});
    assert_eq!(at(&mut cluster, 1), Some(Timestamp(5 * MINUTE)));
    assert!(cluster.tasks(JOB).is_empty());
    assert_eq!(at(&mut cluster, 5), Some(Timestamp(10 * MINUTE)));
    assert_eq!(cluster.running(JOB), 1);
    finish(&mut cluster, TaskState::Complete);
    at(&mut cluster, 10);
    finish(&mut cluster, TaskState::Failed);
    at(&mut cluster, 14);
    assert_eq!(shown(&cluster), "5 succeeded, 10 failed");
    assert_eq!(cluster.tasks(JOB).len(), 2);
    assert_eq!(
        cluster.state.desired_tasks(&cluster.state.services()[&JOB]),
        0
    );
    cluster.scale(JOB, 0);
    assert_eq!(at(&mut cluster, 30), None);
}

#[test]
fn two_leaders_and_a_clock_that_is_set_back_start_a_due_time_once() {
    let mut cluster = cluster(|spec| schedule(spec).overlap = Overlap::Allow);
    cluster.now = Timestamp(5 * MINUTE);
    let (first, second) = (cluster.decide(256), cluster.decide(256));
    cluster.commit_all(first.transactions);
    assert!(cluster.tasks(JOB).is_empty());
    let late = second.transactions.into_iter().next().unwrap();
    assert!(cluster.state.clone().apply(999, late).is_err());
    for minute in [5, 2, 5, 9] {
        at(&mut cluster, minute);
        finish(&mut cluster, TaskState::Complete);
    }
    assert_eq!(
        (&*shown(&cluster), cluster.tasks(JOB).len()),
        ("5 succeeded", 1)
    );
}

#[test]
fn a_job_goes_on_after_a_wrong_clock_and_repeats_no_due_time() {
    let mut cluster = cluster(|_| {});
    // Ahead, right, behind, and right again.
    for minute in [1_000_000, 501, 505, 2, 506, 510] {
        at(&mut cluster, minute);
        finish(&mut cluster, TaskState::Complete);
    }
    assert_eq!(
        shown(&cluster),
        "1000000 succeeded, 505 succeeded, 510 succeeded"
    );
}

#[test]
fn a_clock_that_was_behind_starts_no_run_from_before_the_job_existed() {
    let mut cluster = cluster(|_| {});
    let right = cluster.now;
    for now in [Timestamp(right.0 - 400 * 86_400_000 + 1), right] {
        cluster.now = now;
        cluster.pass();
    }
    assert_eq!(shown(&cluster), "");
}

#[test]
fn a_nightly_job_runs_once_in_the_nights_in_which_the_clocks_change() {
    // Noon before 28 March and 31 October 2027, in minutes since the epoch.
    for noon in [20_904 * 1_440 + 720, 21_121 * 1_440 + 720] {
        let mut cluster = cluster(|_| {});
        cluster.now = Timestamp(noon * MINUTE);
        cluster.update(JOB, |spec| {
            schedule(spec).times = Schedule::new("30 2 * * *", "Europe/Berlin").unwrap()
        });
        for minute in (noon..noon + 1_440).step_by(30) {
            at(&mut cluster, minute);
            finish(&mut cluster, TaskState::Complete);
        }
        assert_eq!(runs(&cluster).count, 1, "{}", shown(&cluster));
    }
}

#[test]
fn missed_times_get_one_run_within_the_window() {
    for (window_ms, expected) in [
        (None, "60 running"),
        (Some(240_000), "60 running"),
        (Some(60_000), ""),
    ] {
        let mut cluster = cluster(|spec| schedule(spec).catch_up_ms = window_ms);
        assert_eq!(at(&mut cluster, 63), Some(Timestamp(65 * MINUTE)));
        assert_eq!(shown(&cluster), expected);
        assert_eq!(
            runs(&cluster).skipped.contains("catch_up"),
            expected.is_empty()
        );
    }
}

#[test]
fn the_overlap_rule_decides_while_a_run_lasts() {
    for (overlap, during, tasks, after) in [
        (Overlap::Skip, "5 running", 1, "5 succeeded"),
        (Overlap::Queue, "5 running", 1, "5 succeeded, 10 running"),
        (
            Overlap::Replace,
            "5 stopped, 10 running",
            1,
            "5 stopped, 10 succeeded",
        ),
        (
            Overlap::Allow,
            "5 running, 10 running",
            2,
            "5 succeeded, 10 succeeded",
        ),
    ] {
        let mut cluster = cluster(|spec| schedule(spec).overlap = overlap);
        at(&mut cluster, 5);
        cluster.now = Timestamp(10 * MINUTE);
        cluster.pass();
        assert_eq!(
            cluster.tasks(JOB).len(),
            tasks,
            "the old task has not ended"
        );
        at(&mut cluster, 11);
        assert_eq!((&*shown(&cluster), cluster.running(JOB)), (during, tasks));
        finish(&mut cluster, TaskState::Complete);
        assert_eq!(shown(&cluster), after);
    }
}

#[test]
fn the_time_limit_ends_a_run_and_names_what_it_waited_for() {
    let mut cluster = cluster(|spec| schedule(spec).timeout_ms = Some(120_000));
    assert_eq!(at(&mut cluster, 5), Some(Timestamp(7 * MINUTE)));
    at(&mut cluster, 7);
    assert_eq!((&*shown(&cluster), cluster.running(JOB)), ("5 failed", 0));
    cluster.update(JOB, |spec| {
        spec.template.placement.constraints = vec!["node.hostname==x".parse().unwrap()]
    });
    at(&mut cluster, 10);
    at(&mut cluster, 12);
    assert!(
        runs(&cluster).list[0]
            .message
            .contains("time limit was reached: no suitable node")
    );
    assert!(cluster.live(JOB).is_empty());
}

#[test]
fn no_change_starts_or_interrupts_a_run() {
    let mut cluster = cluster(|spec| spec.mode.scale(2));
    at(&mut cluster, 5);
    cluster.report(cluster.slot(JOB, 1).id, TaskState::Complete);
    let running = cluster.slot(JOB, 2).id;
    cluster.update(JOB, |spec| spec.template.force += 1);
    at(&mut cluster, 6);
    assert_eq!(
        Vec::from_iter(cluster.live(JOB).iter().map(|task| task.id)),
        [running]
    );
    finish(&mut cluster, TaskState::Complete);
    // Minute 7 is due by the new schedule, and has passed.
    cluster.now = Timestamp(8 * MINUTE);
    cluster.update(JOB, |spec| {
        spec.template.force += 1;
        schedule(spec).times.cron = "*/7 * * * *".into();
    });
    at(&mut cluster, 8);
    assert_eq!(shown(&cluster), "5 succeeded");
    at(&mut cluster, 14);
    let service = cluster.state.services()[&JOB].clone();
    assert_eq!(
        cluster.slot(JOB, 1).template_revision,
        service.template_revision
    );
    assert!(service.update.as_ref().unwrap().state.has_ended());
    cluster.scale(JOB, 0);
    at(&mut cluster, 30);
    cluster.scale(JOB, 1);
    at(&mut cluster, 30);
    assert_eq!(
        (&*shown(&cluster), cluster.running(JOB)),
        ("5 succeeded, 14 stopped", 0)
    );
}

#[test]
fn a_service_gains_and_loses_a_schedule() {
    let mut cluster = cluster(|_| {});
    let job = cluster.state.services()[&JOB].spec.clone();
    at(&mut cluster, 5);
    finish(&mut cluster, TaskState::Complete);
    cluster.update(JOB, |spec| {
        (spec.schedule, spec.job) = (None, false);
        spec.template.restart = RestartPolicy::default();
    });
    at(&mut cluster, 6);
    assert_eq!(cluster.running(JOB), 1);
    cluster.update(JOB, |spec| *spec = job);
    at(&mut cluster, 7);
    assert!(cluster.tasks(JOB).is_empty());
    at(&mut cluster, 10);
    assert_eq!(cluster.slot(JOB, 1).run, 2);
}

#[test]
fn each_run_has_its_own_attempts() {
    let mut cluster = cluster(|spec| {
        spec.template.restart.max_attempts = Some(1);
        spec.template.restart.delay_ms = Some(0);
    });
    for minute in [5, 10] {
        at(&mut cluster, minute);
        finish(&mut cluster, TaskState::Failed);
        assert_eq!(cluster.running(JOB), 1);
        finish(&mut cluster, TaskState::Failed);
    }
    assert_eq!(
        (&*shown(&cluster), cluster.tasks(JOB).len()),
        ("5 failed, 10 failed", 4)
    );
}

#[test]
fn a_task_on_a_lost_or_drained_node_is_repeated_only_with_on_failure() {
    for (condition, expected) in [
        (RestartCondition::None, "5 failed"),
        (RestartCondition::OnFailure, "5 running"),
    ] {
        for word in ["lost", "drained"] {
            let mut cluster = cluster(|spec| spec.template.restart.condition = condition);
            at(&mut cluster, 5);
            let node = cluster.slot(JOB, 1).node.unwrap();
            cluster.set_silent_node(node, NodeState::Down, 1_000);
            at(&mut cluster, 6);
            assert_eq!(
                (&*shown(&cluster), cluster.tasks(JOB).len()),
                ("5 running", 1)
            );
            if word == "lost" {
                cluster.set_node(node, NodeState::Down);
            } else {
                cluster.set_node(node, NodeState::Ready);
                cluster.set_availability(node, Availability::Drain);
            }
            at(&mut cluster, 7);
            assert_eq!(shown(&cluster), expected);
            let is_repeated = condition == RestartCondition::OnFailure;
            assert_eq!(cluster.running(JOB), usize::from(is_repeated));
            assert!(is_repeated || runs(&cluster).list[0].message.ends_with(word));
            at(&mut cluster, 10);
            assert_eq!(cluster.running(JOB), 1);
        }
    }
}

#[test]
fn a_failed_slot_lets_the_others_finish() {
    let mut cluster = cluster(|spec| {
        spec.mode.scale(2);
        spec.max_concurrent = Some(1);
    });
    at(&mut cluster, 5);
    cluster.set_node(cluster.slot(JOB, 1).node.unwrap(), NodeState::Down);
    at(&mut cluster, 6);
    assert_eq!(
        (&*shown(&cluster), cluster.live_slots(JOB)),
        ("5 running", vec![2])
    );
    finish(&mut cluster, TaskState::Complete);
    assert_eq!(shown(&cluster), "5 failed");
}

#[test]
fn a_global_job_runs_on_each_node_that_is_up() {
    let mut cluster = cluster(|spec| spec.mode = ServiceMode::Global);
    cluster.set_node(NodeId(2), NodeState::Unknown);
    at(&mut cluster, 5);
    finish(&mut cluster, TaskState::Complete);
    cluster.set_node(NodeId(2), NodeState::Ready);
    at(&mut cluster, 6);
    assert_eq!(cluster.nodes_of(JOB), [2]);
    finish(&mut cluster, TaskState::Complete);
    at(&mut cluster, 10);
    assert_eq!(cluster.nodes_of(JOB), [1, 2]);
    cluster.set_node(NodeId(2), NodeState::Down);
    cluster.report(cluster.slot(JOB, 1).id, TaskState::Complete);
    at(&mut cluster, 15);
    assert_eq!(cluster.nodes_of(JOB), [1]);
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    at(&mut cluster, 16);
    assert_eq!(shown(&cluster), "5 succeeded, 10 failed, 15 failed");
}

#[test]
fn the_last_runs_and_the_last_failure_are_kept() {
    let mut cluster = cluster(|_| {});
    for run in 1..=12 {
        at(&mut cluster, run * 5);
        finish(
            &mut cluster,
            if run <= 2 {
                TaskState::Failed
            } else {
                TaskState::Complete
            },
        );
    }
    let mut kept: Vec<u32> = cluster.tasks(JOB).iter().map(|task| task.run).collect();
    kept.sort_unstable();
    assert_eq!(kept, [2, 8, 9, 10, 11, 12]);
}

#[test]
fn a_user_starts_a_run_by_the_same_rules() {
    let mut cluster = cluster(|_| {});
    let run_now =
        |cluster: &TestCluster| crate::run_now(&cluster.state.services()[&JOB], cluster.now);
    cluster.apply(vec![run_now(&cluster).unwrap().0]);
    assert_eq!(at(&mut cluster, 1), Some(Timestamp(5 * MINUTE)));
    assert_eq!(cluster.running(JOB), 1);
    assert!(
        run_now(&cluster)
            .unwrap_err()
            .contains("run 1 has not ended")
    );
    cluster.scale(JOB, 0);
    assert!(run_now(&cluster).unwrap_err().contains("is suspended"));
}

#[test]
fn each_run_returns_to_the_data_of_the_last() {
    let mut cluster = cluster(super::volumes::with(["data"]));
    at(&mut cluster, 5);
    let node = cluster.slot(JOB, 1).node.unwrap();
    finish(&mut cluster, TaskState::Complete);
    cluster.set_availability(node, Availability::Drain);
    at(&mut cluster, 10);
    assert!(
        cluster
            .message(JOB, 1)
            .contains("has the data of volume data")
    );
}

#[test]
fn a_stopped_job_ends_its_run_and_makes_up_no_due_time() {
    let mut cluster = cluster(|_| {});
    at(&mut cluster, 5);
    let stop = Some(ServiceStop::default());
    cluster.apply(vec![Op::SetStop { id: JOB, stop }]);
    assert_eq!(at(&mut cluster, 6), None);
    assert!(cluster.live(JOB).is_empty());
    at(&mut cluster, 21);
    cluster.apply(vec![Op::SetStop {
        id: JOB,
        stop: None,
    }]);
    assert_eq!(at(&mut cluster, 21), Some(Timestamp(25 * MINUTE)));
    assert_eq!(shown(&cluster), "5 stopped");
}
