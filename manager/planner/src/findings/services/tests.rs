//! The findings of one service, step by step.

use super::*;
use crate::testing::{node, service};
use api::findings::{EVENT_SHOWN_MS, EVENT_WARNS_MS};
use api::model::{
    HealthCheck, Meta, NodeId, NodeState, Reason, RestartCondition, START_TIME_MS, ServiceMode,
    TaskId, TaskStatus, UpdateState, UpdateStatus,
};
use api::state::Tables;
use std::sync::Arc;

/// The service `web` of the stack `shop` and its tasks. Of the two nodes, node2 is down.
struct Scene {
    service: Service,
    tasks: Vec<Task>,
    now: Timestamp,
}

impl Scene {
    fn new(replicas: u32) -> Self {
        let mut service = service(1, "web");
        service.spec.stack = Some("shop".into());
        service.spec.mode.scale(replicas);
        Self {
            service,
            tasks: Vec::new(),
            now: Timestamp(0),
        }
    }

    fn wait(&mut self, ms: u64) {
        self.now = self.now.plus_ms(ms);
    }

    /// Adds a task on node1, as the scheduler would.
    fn add(&mut self, slot: u32, state: TaskState, message: &str) -> &mut Task {
        self.wait(100);
        let last = self.tasks.iter().rfind(|task| task.slot == slot);
        let last = last.filter(|last| last.template_revision == self.service.template_revision);
        let restarts = last.map_or(0, |last| last.restarts + u32::from(last.has_exited()));
        self.tasks.push(Task {
            id: TaskId(self.tasks.len() as u128 + 1),
            meta: Meta {
                created_at: self.now,
                ..Meta::default()
            },
            service: self.service.id,
            service_name: "web".into(),
            slot,
            template_revision: self.service.template_revision,
            node: (state != TaskState::Pending).then_some(NodeId(1)),
            desired: TaskState::Running,
            not_before: Timestamp(0),
            addresses: Vec::new(),
            ports: Vec::new(),
            status: TaskStatus::default(),
            restarts,
            resources: Vec::new(),
            run: 0,
            traffic: api::model::Traffic::Admitted,
        });
        self.report(state, message)
    }

    /// Sets the state of the newest task.
    fn report(&mut self, state: TaskState, message: &str) -> &mut Task {
        let task = self.tasks.last_mut().unwrap();
        task.meta.updated_at = self.now;
        task.status = TaskStatus {
            state,
            at: self.now,
            message: api::earlier::read(message),
            ..TaskStatus::default()
        };
        task
    }

    fn update(&mut self, state: UpdateState, message: &str) {
        self.service.update = Some(UpdateStatus {
            state,
            message: api::earlier::read(message),
            ended_at: self.now,
            ..UpdateStatus::default()
        });
    }

    fn findings(&self) -> Vec<Finding> {
        let mut down = node(2, "node2");
        down.status.state = NodeState::Down;
        let state = State::from_tables(Tables {
            nodes: vec![Arc::new(node(1, "node1")), Arc::new(down)],
            services: vec![Arc::new(self.service.clone())],
            tasks: self.tasks.iter().cloned().map(Arc::new).collect(),
            ..Tables::default()
        });
        findings(&state, &self.service, self.now)
    }

    /// Checks the beginning of each finding, written as "SEVERITY KIND: CAUSE".
    #[track_caller]
    fn has(&self, begins: &[&str]) {
        let line = |found: &Finding| {
            let (severity, kind) = (found.severity.as_str(), found.kind.as_str());
            format!("{severity} {kind}: {}", found.cause)
        };
        let lines: Vec<String> = self.findings().iter().map(line).collect();
        assert_eq!(lines.len(), begins.len(), "{lines:#?}");
        for (line, begin) in lines.iter().zip(begins) {
            assert!(line.starts_with(begin), "{line}");
        }
    }
}

#[test]
fn a_start_is_a_note_until_it_takes_too_long() {
    Scene::new(0).has(&[]);
    let mut scene = Scene::new(1);
    scene.has(&["note starting: service web runs 0 of 1 task"]);
    scene.add(1, TaskState::Pending, "waits for service db to start");
    scene.has(&["note starting: service web runs 0 of 1 task: waits for service db"]);
    scene.report(TaskState::Preparing, "pulling").node = Some(NodeId(1));
    scene.has(&["note starting"]);
    scene.wait(START_TIME_MS);
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: pulling"]);
    scene.report(TaskState::Running, "");
    scene.has(&[]);
}

#[test]
fn the_start_time_includes_the_start_period_and_no_new_task_renews_it() {
    let mut scene = Scene::new(1);
    scene.service.spec.template.container.healthcheck = Some(HealthCheck {
        start_period_ms: Some(100_000),
        ..HealthCheck::default()
    });
    scene.add(1, TaskState::Starting, "");
    scene.wait(START_TIME_MS);
    scene.has(&["note starting"]);
    scene.report(TaskState::Shutdown, "");
    scene.service.template_revision += 1;
    scene.add(1, TaskState::Starting, "its health check fails");
    scene.wait(100_000);
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: its health check fails"]);
}

#[test]
fn a_service_is_down_from_the_end_of_its_task_while_an_update_waits() {
    for (end, at_once) in [(TaskState::Failed, "fault"), (TaskState::Shutdown, "note")] {
        let mut scene = Scene::new(1);
        scene.add(1, TaskState::Running, "");
        scene.service.template_revision += 1;
        scene.add(
            1,
            TaskState::Pending,
            "waits for service migrate to complete",
        );
        scene.wait(3_600_000);
        scene.has(&[]);
        let old = &mut scene.tasks[0];
        (old.status.state, old.status.ready_ms) = (end, Some(3_600_000));
        old.meta.updated_at = scene.now;
        scene.has(&[at_once]);
        scene.wait(START_TIME_MS);
        scene.has(&["fault tasks_missing: service web runs 0 of 1 task"]);
    }
}

#[test]
fn a_global_service_without_a_node_is_a_fault() {
    let mut scene = Scene::new(1);
    scene.service.spec.mode = ServiceMode::Global;
    scene.add(1, TaskState::Pending, "no suitable node").desired = TaskState::Ready;
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: no suitable node"]);
    scene.report(TaskState::Running, "").node = Some(NodeId(2));
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: node node2 is down"]);
}

#[test]
fn a_task_without_a_node_is_a_fault_unless_another_one_runs() {
    let mut scene = Scene::new(2);
    scene.add(1, TaskState::Pending, "no suitable node");
    scene.has(&["fault tasks_missing: service web runs 0 of 2 tasks: no suitable node"]);
    scene.add(2, TaskState::Running, "");
    scene.has(&["warning tasks_missing: service web runs 1 of 2 tasks: no suitable node"]);
    assert_eq!(scene.findings()[0].object.stack(), Some("shop"));
}

#[test]
fn a_crash_loop_is_one_finding_until_a_task_has_lasted() {
    let mut scene = Scene::new(1);
    scene.add(1, TaskState::Running, "");
    let mut keys = BTreeSet::new();
    for life_ms in [500, 59_000, 3_000, 20_000] {
        let mut check = |scene: &Scene| {
            let found = scene.findings();
            assert!(found.len() == 1 && found[0].needs_attention(), "{found:?}");
            assert!(found[0].cause.ends_with(": exit code 3"), "{found:?}");
            keys.insert(found[0].key());
        };
        scene.report(TaskState::Failed, "exit code 3");
        check(&scene);
        scene.add(1, TaskState::Preparing, "");
        check(&scene);
        scene.report(TaskState::Running, "");
        check(&scene);
        scene.wait(life_ms);
        check(&scene);
    }
    assert_eq!(keys.len(), 1);
    scene.has(&["fault tasks_missing: service web keeps restarting task web.1 (4 restarts)"]);
    scene.wait(CRASH_LOOP_MS);
    scene.has(&[]);

    // A single end after a long run is over once the successor runs.
    scene.report(TaskState::Failed, "exit code 3");
    scene.add(1, TaskState::Running, "");
    scene.has(&[]);
}

#[test]
fn a_loop_lasts_through_a_slow_health_check_and_a_wrong_clock() {
    let mut scene = Scene::new(1);
    scene.add(1, TaskState::Failed, "exit code 3");
    scene.add(1, TaskState::Starting, "");
    scene.wait(90_000);
    scene.has(&["fault tasks_missing"]);
    scene.report(TaskState::Running, "").status.at = Timestamp(i64::MAX);
    scene.has(&["warning tasks_missing: service web has restarted task web.1"]);
    scene.wait(CRASH_LOOP_MS);
    scene.has(&[]);
}

#[test]
fn rejections_are_one_finding_until_the_configuration_changes() {
    let mut scene = Scene::new(1);
    scene.add(1, TaskState::Rejected, "no such image");
    scene.add(1, TaskState::Preparing, "pulling");
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: no such image"]);
    scene.report(TaskState::Rejected, "no such image");
    scene.service.template_revision += 1;
    scene.add(1, TaskState::Preparing, "pulling");
    scene.has(&["note starting"]);
}

#[test]
fn a_job_is_a_finding_only_if_it_has_failed() {
    let mut scene = Scene::new(1);
    scene.service.spec.job = true;
    scene.service.spec.template.restart.condition = RestartCondition::None;
    scene.add(1, TaskState::Complete, "");
    scene.has(&[]);
    scene.report(TaskState::Failed, "").status.exit_code = Some(2);
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: exit code 2"]);
}

#[test]
fn a_node_that_is_down_is_the_peer_of_its_tasks_unless_they_are_global() {
    let mut scene = Scene::new(1);
    scene.add(1, TaskState::Running, "").node = Some(NodeId(2));
    scene.has(&["fault tasks_missing: service web runs 0 of 1 task: node node2 is down"]);
    assert_eq!(scene.findings()[0].peers, ["node2"]);
    scene.service.spec.mode = ServiceMode::Global;
    scene.add(2, TaskState::Preparing, "");
    scene.has(&["note starting"]);
}

#[test]
fn an_update_is_a_finding_while_it_is_stuck_or_paused() {
    let mut scene = Scene::new(1);
    scene.add(1, TaskState::Running, "");
    scene.service.template_revision += 1;
    scene.update(UpdateState::Updating, "");
    scene.add(1, TaskState::Preparing, "").desired = TaskState::Ready;
    scene.has(&[]);
    scene.report(TaskState::Pending, "no suitable node");
    let waits = "warning update: the update of service web waits, and its earlier tasks run on: ";
    scene.has(&[&format!("{waits}no suitable node")]);
    scene.report(TaskState::Rejected, "no image");
    scene.update(UpdateState::Paused, "task web.1 failed: no image");
    scene.has(&[&format!("{waits}task web.1 failed")]);
    scene.service.spec.mode.scale(0);
    scene.has(&[]);
}

#[test]
fn a_rollback_after_a_failure_is_a_warning_and_later_a_note() {
    let mut scene = Scene::new(1);
    scene.add(1, TaskState::Running, "");
    scene.update(
        UpdateState::RolledBack,
        &Reason::RollbackRequested.to_string(),
    );
    scene.has(&[]);
    scene.update(UpdateState::RollingBack, "task web.1 failed");
    scene.has(&[
        "warning update: the update of service web has failed and is being rolled back: task",
    ]);
    scene.update(UpdateState::RolledBack, "task web.1 failed");
    scene.has(&["warning update: the update of service web has failed and was rolled back"]);
    scene.wait(EVENT_WARNS_MS);
    scene.has(&["note update"]);
    scene.wait(EVENT_SHOWN_MS);
    scene.has(&[]);
}
