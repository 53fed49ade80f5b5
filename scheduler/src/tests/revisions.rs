//! A slot runs the last revision that worked until the rollout gives it a new one that works.

use super::cluster::{TestCluster, attached, tcp};
use api::model::*;
use api::state::{Op, State, Tables};

const WEB: ServiceId = ServiceId(1);
const JOB: ServiceId = ServiceId(2);

/// Returns a cluster in which a service has run the image `good` for a minute.
fn running(replicas: u32, change: impl FnOnce(&mut ServiceSpec)) -> TestCluster {
    let mut cluster = TestCluster::with_current_nodes(3);
    cluster.service(1, replicas, |spec| {
        spec.template.container.image = "good".into();
        change(spec);
    });
    play(&mut cluster, 60);
    cluster
}

pub(super) fn with_volume(spec: &mut ServiceSpec) {
    spec.template.container.mounts = vec![Mount {
        source: MountSource::Volume("data".into()),
        target: "/data".into(),
        read_only: false,
        options: MountOptions::default(),
    }];
}

fn deploy(cluster: &mut TestCluster, image: &str) {
    cluster.update(WEB, |spec| spec.template.container.image = image.into());
}

fn image(cluster: &TestCluster, task: &Task) -> String {
    let template = cluster.state.template(task).unwrap();
    template.container.image.clone()
}

/// Ends a task, as its node reports it.
pub(super) fn end(cluster: &mut TestCluster, task: &Task, state: TaskState) {
    let ready_ms = task.status.state == TaskState::Running;
    let status = TaskStatus {
        state,
        is_data_unchanged: image(cluster, task) == "refuses",
        ready_ms: ready_ms.then(|| cluster.now.since_ms(task.status.at)),
        ..TaskStatus::default()
    };
    let id = task.id;
    cluster.apply(vec![Op::SetTaskStatus { id, status }]);
}

/// Lets time pass. Nodes reject the image `missing`, `crashes` ends at once, `refuses` too but changes no file, and `brief` soon after it is ready. Returns the
/// images of the containers that were started.
pub(super) fn play(cluster: &mut TestCluster, seconds: u64) -> Vec<String> {
    let mut started = Vec::new();
    for _ in 0..seconds * 4 {
        cluster.now = cluster.now.plus_ms(250);
        cluster.pass();
        for task in cluster.state.tasks().clone().values() {
            let node = task.node.and_then(|id| cluster.state.nodes().get(&id));
            if task.status.state.is_ended()
                || node.is_none_or(|it| it.status.state != NodeState::Ready)
            {
                continue;
            }
            let (image, is_new) = (
                image(cluster, task),
                task.status.state == TaskState::Assigned,
            );
            match image.as_str() {
                _ if task.desired > TaskState::Running => end(cluster, task, TaskState::Shutdown),
                "missing" => end(cluster, task, TaskState::Rejected),
                _ if task.is_prefetch() => cluster.report(task.id, TaskState::Ready),
                "unmountable" => end(cluster, task, TaskState::Rejected),
                "crashes" | "refuses" => end(cluster, task, TaskState::Failed),
                "brief" if !is_new => end(cluster, task, TaskState::Failed),
                "migrates" => end(cluster, task, TaskState::Complete),
                _ if is_new => cluster.report(task.id, TaskState::Running),
                _ => {}
            }
            if is_new && task.desired == TaskState::Running && image != "missing" {
                started.push(image);
            }
        }
    }
    started
}

/// Returns the images of the ready tasks, in order of their slots.
fn ready(cluster: &TestCluster) -> Vec<String> {
    let live = cluster.live(WEB);
    let ready = live.iter().filter(|task| cluster.state.is_ready(task));
    ready.map(|task| image(cluster, task)).collect()
}

fn web(cluster: &TestCluster) -> &Service {
    &cluster.state.services()[&WEB]
}

fn ready_task(cluster: &TestCluster) -> Task {
    cluster.live(WEB).into_iter().find(Task::is_ready).unwrap()
}

#[test]
fn a_slot_returns_from_a_revision_that_fails_and_does_not_get_it_again() {
    for bad in ["crashes", "brief", "unmountable"] {
        for (replicas, order) in [
            (1, UpdateOrder::StopFirst),
            (3, UpdateOrder::StopFirst),
            (3, UpdateOrder::StartFirst),
        ] {
            let mut cluster = running(replicas, |spec| spec.update.order = order);
            deploy(&mut cluster, bad);
            play(&mut cluster, 20);
            let case = format!("{bad} {replicas} {order:?}");
            assert_eq!(ready(&cluster), vec!["good"; replicas as usize], "{case}");
            assert!(web(&cluster).paused().is_some(), "{case}");
            // A rejection beside the old task costs nothing.
            if (bad, order) != ("unmountable", UpdateOrder::StartFirst) {
                assert_eq!(play(&mut cluster, 60), [""; 0], "{case}");
            }
            deploy(&mut cluster, "better");
            play(&mut cluster, 20);
            assert_eq!(ready(&cluster), vec!["better"; replicas as usize], "{case}");
            assert_eq!(web(&cluster).proven, None, "{case}");
        }
    }
}

#[test]
fn however_an_old_task_ends_while_the_update_waits_its_successor_has_the_old_revision() {
    type Event = fn(&mut TestCluster, &Task);
    let events: [(&str, Event); 7] = [
        ("crash", |cluster, task| {
            end(cluster, task, TaskState::Failed)
        }),
        ("reboot", |cluster, task| {
            let status = TaskStatus {
                state: TaskState::Failed,
                interrupted: true,
                ..TaskStatus::default()
            };
            let id = task.id;
            cluster.apply(vec![Op::SetTaskStatus { id, status }]);
        }),
        ("drain", |cluster, task| {
            cluster.set_availability(task.node.unwrap(), Availability::Drain)
        }),
        ("loss", |cluster, task| {
            cluster.set_node(task.node.unwrap(), NodeState::Down)
        }),
        ("removal", |cluster, task| {
            cluster.apply(vec![Op::RemoveNode(task.node.unwrap())])
        }),
        ("scaling", |cluster, _| {
            cluster.scale(WEB, 0);
            play(cluster, 2);
            cluster.scale(WEB, 1);
        }),
        ("crashes", |cluster, _| {
            for _ in 0..2 {
                let task = ready_task(cluster);
                end(cluster, &task, TaskState::Failed);
                play(cluster, 2);
            }
        }),
    ];
    type Mistake = fn(&mut ServiceSpec);
    let mistakes: [(&str, Mistake); 3] = [
        ("image", |spec| {
            spec.template.container.image = "missing".into()
        }),
        ("crash", |spec| {
            spec.template.container.image = "crashes".into()
        }),
        ("constraint", |spec| {
            spec.template.container.image = "other".into();
            spec.template.placement.constraints = vec!["node.labels.a==b".parse().unwrap()];
        }),
    ];
    for (event, happen) in events {
        for (mistake, make) in mistakes {
            for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
                let mut cluster = running(1, |spec| spec.update.order = order);
                cluster.update(WEB, make);
                play(&mut cluster, 20);
                let task = ready_task(&cluster);
                happen(&mut cluster, &task);
                let started = play(&mut cluster, 20);
                let case = format!("{event} after a wrong {mistake}, {order:?}: {started:?}");
                assert_eq!(ready(&cluster), ["good"], "{case}");
                assert!(started.iter().all(|image| image == "good"), "{case}");
                assert_ne!(ready_task(&cluster).id, task.id, "{case}");
            }
        }
    }
}

#[test]
fn a_returned_task_has_the_ports_and_the_constraints_of_its_revision() {
    let mut cluster = running(1, |spec| {
        spec.ports = vec![tcp(80)];
        spec.template.placement.constraints = vec!["node.hostname==node2".parse().unwrap()];
    });
    cluster.update(WEB, |spec| {
        spec.template.container.image = "crashes".into();
        spec.ports = vec![tcp(81)];
        spec.template.placement.constraints = vec!["node.hostname==node3".parse().unwrap()];
    });
    play(&mut cluster, 10);
    let task = ready_task(&cluster);
    assert_eq!((task.node, task.ports), (Some(NodeId(2)), vec![tcp(80)]));
}

#[test]
fn a_slot_waits_for_the_port_of_a_service_that_stops_slowly() {
    let mut cluster = TestCluster::with_current_nodes(1);
    let [a, b] =
        [1, 2].map(|n: u16| cluster.service(n.into(), 1, |spec| spec.ports = vec![tcp(n)]));
    cluster.settle();
    let first = cluster.slot(a, 1);
    cluster.update(a, |spec| spec.ports = vec![tcp(2)]);
    cluster.update(b, |spec| spec.ports = vec![tcp(1)]);
    cluster.pass();
    cluster.run_nodes();
    cluster.pass();
    end(&mut cluster, &first, TaskState::Shutdown);
    cluster.pass();
    assert_eq!(cluster.slot(a, 1).node, None);
    play(&mut cluster, 10);
    assert_eq!(
        [a, b].map(|id| cluster.slot(id, 1).ports),
        [[tcp(2)], [tcp(1)]]
    );
}

#[test]
fn a_global_service_returns_on_each_node() {
    for mistake in ["crashes", "missing"] {
        let mut cluster = running(1, |spec| spec.mode = ServiceMode::Global);
        deploy(&mut cluster, mistake);
        play(&mut cluster, 20);
        for task in cluster.live(WEB).iter().filter(|task| task.is_ready()) {
            end(&mut cluster, task, TaskState::Failed);
        }
        let node = cluster.node(4);
        cluster.describe(node, |node| node.level = LEVEL);
        play(&mut cluster, 20);
        assert_eq!(ready(&cluster), ["good"; 4], "{mistake}");
    }
}

#[test]
fn an_update_goes_on_once_its_image_is_there_although_its_slot_has_returned() {
    let mut cluster = running(2, |_| {});
    deploy(&mut cluster, "missing");
    play(&mut cluster, 20);
    let task = ready_task(&cluster);
    end(&mut cluster, &task, TaskState::Failed);
    play(&mut cluster, 20);
    assert_eq!(ready(&cluster), ["good"; 2]);
    cluster.settle();
    assert_eq!(ready(&cluster), ["missing"; 2]);
    assert_eq!(web(&cluster).proven, None);
}

#[test]
fn a_slot_whose_data_the_new_revision_had_goes_back_only_if_the_file_says_so() {
    for (action, expected) in [
        (FailureAction::Pause, &[][..]),
        (FailureAction::Rollback, &["good"]),
    ] {
        let mut cluster = running(1, |spec| {
            with_volume(spec);
            spec.update.failure_action = action;
        });
        deploy(&mut cluster, "crashes");
        play(&mut cluster, 20);
        assert_eq!(ready(&cluster), expected);
        if action == FailureAction::Pause {
            // Neither a further mistake nor scaling lets the slot forget.
            deploy(&mut cluster, "missing");
            assert_eq!(play(&mut cluster, 60), [""; 0]);
            for replicas in [0, 1] {
                cluster.scale(WEB, replicas);
                assert_eq!(play(&mut cluster, 20), [""; 0]);
            }
            let previous = web(&cluster).previous.as_ref().unwrap();
            assert_eq!(previous.template.container.image, "good");
        }
    }
}

#[test]
fn a_slot_with_data_returns_while_the_new_revision_has_not_started_there() {
    let mut cluster = running(1, with_volume);
    let task = ready_task(&cluster);
    deploy(&mut cluster, "missing");
    play(&mut cluster, 20);
    end(&mut cluster, &task, TaskState::Failed);
    assert_eq!(play(&mut cluster, 20), ["good"]);
    assert_eq!(ready_task(&cluster).node, task.node);
}

#[test]
fn a_slot_that_a_lost_task_may_have_written_keeps_its_next_task_while_that_starts() {
    let mut cluster = running(2, |spec| spec.update.parallelism = 0);
    cluster.update(WEB, with_volume);
    let is_new = |cluster: &TestCluster, task: &Task| {
        cluster.state.is_current(web(cluster), task) && !task.is_prefetch()
    };
    while !cluster.live(WEB).iter().any(|task| is_new(&cluster, task)) {
        cluster.run_nodes();
        cluster.pass();
    }
    let [lost, failed] = [1, 2].map(|slot| cluster.slot(WEB, slot));
    end(&mut cluster, &failed, TaskState::Failed);
    cluster.pass();
    assert!(web(&cluster).is_halted());
    cluster.set_silent_node(lost.node.unwrap(), NodeState::Down, 60_000);
    cluster.pass();
    let next = cluster.slot(WEB, 1);
    assert!(
        is_new(&cluster, &next) && next.id != lost.id && next.desired == TaskState::Running,
        "{next:?}"
    );
}

#[test]
fn one_of_two_rollbacks_that_choose_the_same_virtual_address_succeeds() {
    let mut cluster = TestCluster::with_current_nodes(3);
    let network = cluster.network(1, "10.1.0.0/24");
    let services = [1, 2].map(|n| {
        cluster.service(n, 1, |spec| {
            spec.template.networks = attached(network);
            spec.update.failure_action = FailureAction::Rollback;
        })
    });
    play(&mut cluster, 60);
    for id in services {
        cluster.update(id, |spec| spec.template.networks.clear());
    }
    let is_new =
        |task: &Task| task.node.is_some() && task.addresses.is_empty() && !task.is_prefetch();
    while !services
        .iter()
        .all(|id| cluster.live(*id).iter().any(is_new))
    {
        cluster.run_nodes();
        cluster.pass();
    }
    for task in services.map(|id| cluster.slot(id, 1)) {
        end(&mut cluster, &task, TaskState::Failed);
    }
    let mut state = cluster.state.clone();
    let transactions = cluster.decide(256).transactions.into_iter();
    let refused = transactions.filter_map(|it| state.apply(state.revision() + 1, it).err());
    assert_eq!(refused.count(), 1);
    assert_eq!(services.map(|id| state.services()[&id].vips.len()), [1, 0]);
}

#[test]
fn continue_keeps_trying_the_new_revision() {
    let mut cluster = running(1, |spec| {
        spec.update.failure_action = FailureAction::Continue
    });
    deploy(&mut cluster, "crashes");
    let started = play(&mut cluster, 20);
    assert!(
        started.len() > 3 && started.iter().all(|image| image == "crashes"),
        "{started:?}"
    );
}

#[test]
fn an_old_revision_that_no_longer_works_does_not_keep_its_cure_out() {
    let mut cluster = running(1, |_| {});
    let task = ready_task(&cluster);
    deploy(&mut cluster, "better");
    end(&mut cluster, &task, TaskState::Failed);
    for _ in 0..10 {
        cluster.now = cluster.pass().next.unwrap_or(cluster.now);
        for task in cluster.live(WEB) {
            if image(&cluster, &task) == "good" {
                end(&mut cluster, &task, TaskState::Failed);
            }
        }
    }
    assert_eq!(image(&cluster, &cluster.slot(WEB, 1)), "better");
}

#[test]
fn a_returned_task_that_crashes_restarts_with_backoff() {
    let mut cluster = running(1, |_| {});
    deploy(&mut cluster, "crashes");
    play(&mut cluster, 10);
    let (began, mut starts) = (cluster.now, 0);
    while cluster.now.since_ms(began) < 30_000 {
        for task in cluster.live(WEB) {
            starts += 1;
            end(&mut cluster, &task, TaskState::Failed);
        }
        cluster.now = cluster.now.plus_ms(50);
        cluster.pass();
    }
    assert!((8..14).contains(&starts), "{starts}");
}

#[test]
fn a_revision_that_has_worked_stays_the_way_back_through_an_outage() {
    let mut cluster = running(1, |_| {});
    deploy(&mut cluster, "better");
    play(&mut cluster, 20);
    for _ in 0..40 {
        for task in cluster.live(WEB) {
            end(&mut cluster, &task, TaskState::Rejected);
        }
        cluster.now = cluster.pass().next.unwrap_or(cluster.now);
    }
    deploy(&mut cluster, "missing");
    play(&mut cluster, 30);
    assert_eq!(ready(&cluster), ["better"]);
}

#[test]
fn a_revision_that_is_still_watched_at_the_next_deploy_is_no_way_back() {
    let mut cluster = running(1, |_| {});
    deploy(&mut cluster, "unproven");
    play(&mut cluster, 2);
    assert_eq!(ready(&cluster), ["unproven"]);
    deploy(&mut cluster, "crashes");
    play(&mut cluster, 30);
    assert_eq!(ready(&cluster), ["good"]);
}

#[test]
fn a_first_revision_that_never_worked_is_no_way_back() {
    let mut cluster = running(1, |spec| spec.template.container.image = "crashes".into());
    deploy(&mut cluster, "brief");
    let started = play(&mut cluster, 20);
    assert!(
        started.len() > 3 && started.iter().all(|image| image == "brief"),
        "{started:?}"
    );
}

#[test]
fn a_failed_migration_stops_and_the_service_that_waits_for_it_keeps_its_revision() {
    for gives_up in [true, false] {
        let on = |service: &str, condition| Dependency {
            service: service.into(),
            condition,
            restart: false,
        };
        let stack = Some("shop".to_owned());
        let mut cluster = TestCluster::with_current_nodes(1);
        cluster.apply(vec![Op::PutStack(Stack {
            name: "shop".into(),
            ..Stack::default()
        })]);
        cluster.service(3, 1, |spec| spec.stack.clone_from(&stack));
        cluster.service(2, 1, |spec| {
            (spec.stack, spec.job, spec.gives_up) = (stack.clone(), true, gives_up);
            spec.template.container.image = "migrates".into();
            spec.depends_on = vec![on("svc3", DependencyCondition::Started)];
        });
        cluster.service(1, 1, |spec| {
            spec.stack.clone_from(&stack);
            spec.template.container.image = "good".into();
            spec.depends_on = vec![on("svc2", DependencyCondition::Completed)];
        });
        play(&mut cluster, 60);
        cluster.update(JOB, |spec| spec.template.container.image = "crashes".into());
        deploy(&mut cluster, "better");
        let started = play(&mut cluster, 60);
        assert_eq!(started == ["crashes"], gives_up, "{started:?}");
        assert_eq!(web(&cluster).paused().is_some(), gives_up);
        let task = ready_task(&cluster);
        end(&mut cluster, &task, TaskState::Failed);
        play(&mut cluster, 10);
        assert_eq!(ready(&cluster), ["good"]);
        cluster.update(JOB, |spec| {
            spec.template.container.image = "migrates".into();
            spec.template.force += 1;
        });
        play(&mut cluster, 20);
        assert_eq!(ready(&cluster), ["better"]);
    }
}

#[test]
fn an_update_that_waited_before_the_upgrade_gets_its_way_back() {
    let mut cluster = running(1, |_| {});
    cluster.state = State::from_tables(Tables {
        level: LEVEL_0_2,
        ..cluster.state.tables()
    });
    deploy(&mut cluster, "missing");
    play(&mut cluster, 20);
    assert_eq!(web(&cluster).proven, None);
    cluster.apply(vec![Op::RaiseLevel(LEVEL)]);
    let task = ready_task(&cluster);
    end(&mut cluster, &task, TaskState::Failed);
    assert_eq!(play(&mut cluster, 20), ["good"]);
}

#[test]
fn a_slot_with_data_returns_only_if_no_later_revision_has_changed_it() {
    for (images, expected) in [
        (&["refuses"][..], &["good"][..]),
        (&["crashes", "refuses"], &[]),
    ] {
        let mut cluster = running(1, with_volume);
        for image in images {
            deploy(&mut cluster, image);
            play(&mut cluster, 30);
        }
        assert_eq!(ready(&cluster), expected, "{images:?}");
    }
}
