//! The guard with the real planner and scheduler, on three nodes whose tasks start at once.

mod consent;
mod retention;

use super::judge;
use crate::admit::{Caller, admit};
use crate::deploy::{Author, Rollback, plan, rollback};
use crate::findings::data_changes;
use crate::garbage_collection;
use crate::services::scaling;
use crate::stacks::removal;
use crate::testing::{self, apply};
use crate::volumes::needed::needed;
use api::model::*;
use api::state::{Op, State, Transaction};
use scheduler::volumes::policies;

struct Cluster {
    state: State,
    now: Timestamp,
}

impl Cluster {
    fn new() -> Self {
        let node = |id: u128| {
            let mut node = testing::node(id, &format!("node{id}"));
            node.description.level = LEVEL;
            Op::CreateNode(Box::new(node))
        };
        let repository = Repository {
            name: "offsite".into(),
            ..Repository::default()
        };
        let mut ops = Vec::from([1, 2, 3].map(node));
        ops.extend([
            Op::RaiseLevel(LEVEL),
            Op::PutRepository(Box::new(repository)),
        ]);
        Self {
            state: testing::state_of(ops),
            now: Timestamp(1_000),
        }
    }

    fn commit(&mut self, ops: Vec<Op>) {
        let transaction = Transaction { at: self.now, ops };
        self.state
            .apply(self.state.revision() + 1, transaction)
            .unwrap();
    }

    /// Makes a change without asking for consent, and returns the lines for the user.
    fn change(&mut self, mut ops: Vec<Op>) -> Vec<String> {
        let remarks = admit(&self.state, &mut ops, Caller::UNASKED, self.now).unwrap();
        self.commit_and_work(ops);
        api::wire::Marked::wire_text(&remarks)
    }

    /// Commits a transaction, and lets the cluster work for a minute.
    fn commit_and_work(&mut self, ops: Vec<Op>) {
        self.commit(ops);
        for _ in 0..20 {
            self.now = self.now.plus_ms(3_000);
            for transaction in
                scheduler::schedule(&self.state, self.now, &mut crate::testing::new_id).transactions
            {
                self.commit(transaction.ops);
            }
            self.commit(garbage_collection::all(&self.state, self.now));
            self.commit(
                self.state
                    .tasks()
                    .values()
                    .filter_map(|task| self.report(task))
                    .collect(),
            );
        }
    }

    fn report(&self, task: &Task) -> Option<Op> {
        let state = match task.desired {
            _ if task.node.is_none() || task.status.state.is_ended() => return None,
            _ if self.state.template(task)?.container.image == "missing" => TaskState::Rejected,
            desired => desired.min(TaskState::Shutdown),
        };
        let status = TaskStatus {
            state,
            at: self.now,
            ..TaskStatus::default()
        };
        (state != task.status.state).then_some(Op::SetTaskStatus {
            id: task.id,
            status,
        })
    }

    fn deploy(&mut self, file: &StackSpec) -> Vec<String> {
        let planned = plan(
            &self.state,
            file,
            &Author::default(),
            self.now,
            crate::testing::new_id,
        );
        self.change(planned.unwrap().0)
    }

    fn roll_back(&mut self) -> Vec<String> {
        let request = Rollback {
            stack: "shop",
            ..Rollback::default()
        };
        let planned = rollback(
            &self.state,
            &request,
            &Author::default(),
            self.now,
            crate::testing::new_id,
        );
        self.change(planned.unwrap().0)
    }

    fn findings(&self) -> Vec<String> {
        let found = data_changes::findings(&self.state, self.now).into_iter();
        found.map(|it| it.cause).collect()
    }

    fn service(&self, name: &str) -> &Service {
        self.state.service_by_name(name).unwrap()
    }

    fn node_of(&self, service: &str) -> NodeId {
        let mut tasks = self.state.tasks_of_service(self.service(service).id);
        tasks.find_map(|task| task.node).unwrap()
    }

    fn describe(&mut self, id: NodeId, edit: impl Fn(&mut NodeDescription)) {
        let mut node = Node::clone(&self.state.nodes()[&id]);
        edit(&mut node.description);
        self.commit(vec![Op::SetNodeStatus {
            id,
            status: node.status,
            description: Some(Box::new(node.description)),
            addr: None,
        }]);
    }

    fn has_backup(&self, volume: &str) -> bool {
        policies(&self.state)
            .get(volume)
            .is_some_and(|it| it.backup.is_some())
    }
}

/// Returns a stack with one service. An empty `volume` has no name, and one of another stack is external.
fn file(service: &str, volume: &str, policy: Option<VolumePolicy>) -> StackSpec {
    let (name, _) = service.split_once('_').unwrap();
    let mut spec = testing::service(1, service).spec;
    spec.stack = Some(name.into());
    spec.template
        .container
        .mounts
        .push(testing::mount(match volume {
            "" => MountSource::Anonymous,
            name => MountSource::Volume(name.into()),
        }));
    StackSpec {
        name: name.into(),
        services: [(
            service.into(),
            StackService {
                spec,
                ..StackService::default()
            },
        )]
        .into(),
        volumes: volume
            .starts_with(name)
            .then(|| (volume.into(), Labels::new()))
            .into_iter()
            .collect(),
        policies: policy.map(|it| (volume.into(), it)).into_iter().collect(),
        ..StackSpec::default()
    }
}

fn edited(mut file: StackSpec, edit: impl Fn(&mut ServiceSpec)) -> StackSpec {
    file.services.values_mut().for_each(|it| edit(&mut it.spec));
    file
}

fn scope_of(state: &State, ops: &[Op]) -> Option<super::Scope> {
    super::reach::Reach::of(state, ops).scope(state)
}

fn backup() -> Option<VolumePolicy> {
    let schedule = Schedule::new("@daily", "").unwrap();
    let backup = BackupPolicy {
        repository: "offsite".into(),
        schedule,
        ..BackupPolicy::default()
    };
    Some(VolumePolicy {
        backup: Some(backup),
        ..VolumePolicy::default()
    })
}

fn standby() -> Option<VolumePolicy> {
    Some(VolumePolicy {
        standby: Some(StandbyPolicy::default()),
        ..VolumePolicy::default()
    })
}

#[test]
fn a_renamed_volume_is_a_finding_until_the_rollback_which_brings_its_policy_back() {
    let mut cluster = Cluster::new();
    assert!(
        cluster
            .deploy(&file("shop_db", "shop_orders", backup()))
            .is_empty()
    );
    let said = cluster.deploy(&file("shop_db", "shop_typo", backup()));
    let text =
        "service shop_db gets volume shop_typo at /mnt; its data stays in volume shop_orders";
    assert_eq!(said, [format!("Warning: {text}")]);
    assert!(!cluster.has_backup("shop_orders"));
    cluster.roll_back();
    assert!(cluster.has_backup("shop_orders"));
    assert!(!cluster.findings().contains(&text.to_owned()));
}

#[test]
fn a_policy_lasts_while_another_stack_writes_its_volume_and_ends_with_a_warning() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_db", backup()));
    cluster.deploy(&file("blog_db", "shop_db", None));
    assert!(
        cluster
            .change(removal(&cluster.state, "shop").unwrap().0)
            .is_empty()
    );
    assert!(cluster.has_backup("shop_db"));
    assert_eq!(
        cluster.state.repository_users("offsite"),
        ["volume shop_db"]
    );

    let text = "volume shop_db gets no more backups";
    let lines = cluster.deploy(&file("shop_db", "shop_db", None));
    assert_eq!(lines[0], format!("Warning: {text}"));
    assert_eq!(cluster.findings(), [text]);
    cluster.deploy(&file("shop_db", "shop_db", backup()));
    assert_eq!(
        cluster.state.records::<DataChange>().count()
            + cluster.state.records::<KeptPolicy>().count(),
        0
    );
}

#[test]
fn all_services_of_a_standby_are_exclusive_also_after_a_rollback() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_db", None));
    cluster.deploy(&file("blog_db", "shop_db", None));
    let said = cluster.deploy(&edited(file("shop_db", "shop_db", standby()), |it| {
        it.template.container.image = "next".into()
    }));
    assert!(
        matches!(&said[..], [only] if only.starts_with("service blog_db fails over")),
        "{said:?}"
    );
    assert!(cluster.roll_back().is_empty());
    for name in ["shop_db", "blog_db"] {
        assert!(
            cluster.service(name).spec.template.disconnect.exclusive,
            "{name}"
        );
    }
    let again = plan(
        &cluster.state,
        &file("blog_db", "shop_db", None),
        &Author::default(),
        cluster.now,
        crate::testing::new_id,
    );
    assert_eq!(again.unwrap().1.unchanged, ["service blog_db"]);
}

#[test]
fn each_end_of_a_failover_is_said() {
    let protected = || {
        let mut cluster = Cluster::new();
        cluster.deploy(&file("shop_db", "shop_db", standby()));
        cluster
    };
    let says = |edit: &dyn Fn(&mut ServiceSpec)| {
        protected()
            .deploy(&edited(file("shop_db", "shop_db", standby()), edit))
            .concat()
    };
    let folder = Mount {
        target: "/logs".into(),
        ..testing::mount(MountSource::Bind("/srv/logs".into()))
    };
    assert!(
        says(&|it| it.template.container.mounts.push(folder.clone())).contains("folder /srv/logs")
    );
    assert!(
        says(&|it| it
            .template
            .placement
            .constraints
            .push("node.labels.a==b".parse().unwrap()))
        .contains("constraints")
    );
    let mut cluster = protected();
    assert!(
        cluster
            .change(scaling(&cluster.state, "shop_db", 2).unwrap().0)
            .concat()
            .contains("each replica")
    );
    let mut cluster = protected();
    assert!(
        cluster
            .change(scaling(&cluster.state, "shop_db", 0).unwrap().0)
            .is_empty()
    );
    assert!(
        cluster
            .deploy(&file("shop_db", "shop_db", None))
            .concat()
            .contains("loses its standby")
    );
}

#[test]
fn a_renamed_service_runs_until_its_release_works_and_its_unnamed_data_is_set_aside() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_queue", "", None));
    let id = cluster.service("shop_queue").id;
    let task = cluster.state.tasks_of_service(id).next().unwrap().clone();
    let node = cluster.state.nodes()[&task.node.unwrap()].clone();
    let description = NodeDescription {
        slots: vec![format!("{id}.1")],
        ..node.description.clone()
    };
    let status = node.status.clone();
    apply(
        &mut cluster.state,
        vec![Op::SetNodeStatus {
            id: node.id,
            status,
            description: Some(Box::new(description)),
            addr: None,
        }],
    );

    let said = cluster.deploy(&edited(file("shop_broker", "", None), |it| {
        it.template.container.image = "missing".into()
    }));
    assert!(
        said.concat()
            .contains("shop_queue at /mnt, in an anonymous volume, are set aside"),
        "{said:?}"
    );
    assert!(cluster.state.tasks()[&task.id].is_ready());
    assert!(needed(&cluster.state).set_aside.is_empty());

    cluster.deploy(&file("shop_broker", "", None));
    assert!(cluster.state.service_by_name("shop_queue").is_none());
    let kept = needed(&cluster.state);
    assert_eq!(kept.set_aside[&id.to_string()], "shop_queue");
    assert!(kept.service_ids.contains(&id.to_string()));

    cluster.roll_back();
    assert_eq!(cluster.service("shop_queue").id, id);
    let said = cluster.change(removal(&cluster.state, "shop").unwrap().0);
    assert!(
        said.concat().contains("are deleted with the service"),
        "{said:?}"
    );
    assert!(!needed(&cluster.state).service_ids.contains(&id.to_string()));
}

#[test]
fn a_service_goes_at_once_if_its_successor_needs_its_volume() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_db", None));
    let renamed = edited(file("shop_postgres", "shop_db", None), |it| {
        it.template.container.image = "missing".into()
    });
    assert!(cluster.deploy(&renamed).is_empty());
    assert!(cluster.state.service_by_name("shop_db").is_none());
}

#[test]
fn a_change_looks_only_at_the_services_that_share_its_data() {
    let mut cluster = Cluster::new();
    for (service, volume) in [
        ("shop_db", "shop_db{{.Task.Slot}}"),
        ("blog_db", "shop_db1"),
        ("wiki_db", "wiki_db"),
    ] {
        cluster.deploy(&file(service, volume, None));
    }
    let scope = scope_of(
        &cluster.state,
        &scaling(&cluster.state, "blog_db", 0).unwrap().0,
    );
    assert_eq!(
        Vec::from_iter(scope.unwrap().services),
        ["blog_db", "shop_db"]
    );
    assert!(
        scope_of(
            &cluster.state,
            &[Op::CreateService(Box::new(testing::service(9, "web")))]
        )
        .is_none()
    );
}

#[test]
fn a_volume_keeps_its_policy_while_the_task_before_a_bad_release_writes_it() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_orders", backup()));
    cluster.deploy(&edited(file("shop_db", "shop_new", None), |it| {
        it.template.container.image = "missing".into();
    }));
    assert!(cluster.has_backup("shop_orders"));
    let observed = scheduler::volumes::observe(&cluster.state);
    assert_eq!(
        scheduler::volumes::backups::writers(&observed, "shop_orders").len(),
        1
    );
    cluster.deploy(&file("shop_db", "shop_new", None));
    assert!(!cluster.has_backup("shop_orders"));
}

#[test]
fn a_constraint_that_leads_away_from_unnamed_data_is_said() {
    let on = |node: &str| {
        edited(file("shop_queue", "", None), |it| {
            it.template.placement.constraints =
                vec![format!("node.hostname=={node}").parse().unwrap()];
        })
    };
    let mut cluster = Cluster::new();
    cluster.deploy(&on("node1"));
    let said = cluster.deploy(&on("node2")).concat();
    assert!(
        said.starts_with("Warning: service shop_queue can't stay on node node1"),
        "{said}"
    );
}

#[test]
fn a_mount_that_hides_data_is_a_finding_while_it_lasts() {
    let mut cluster = Cluster::new();
    let plain = file("shop_db", "shop_db", None);
    cluster.deploy(&plain);
    let nested = edited(plain.clone(), |it| {
        it.template.container.mounts.push(Mount {
            target: "/mnt/tables".into(),
            ..testing::mount(MountSource::Volume("shop_tables".into()))
        });
    });
    let text = "service shop_db gets volume shop_tables at /mnt/tables; any data that it has there stays in volume shop_db, out of its sight";
    assert_eq!(cluster.deploy(&nested), [format!("Warning: {text}")]);
    assert_eq!(cluster.findings(), [text]);
    cluster.deploy(&plain);
    assert!(!cluster.findings().contains(&text.to_owned()));
}

#[test]
fn a_renamed_service_is_compared_with_its_predecessor() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_db", None));
    assert!(
        cluster
            .deploy(&file("shop_sql", "shop_db", None))
            .is_empty()
    );
    let part = edited(file("shop_store", "shop_db", None), |it| {
        it.template.container.mounts[0].options.subpath = Some("x".into());
    });
    let said = cluster.deploy(&part).concat();
    assert!(
        said.contains("shop_store gets x of volume shop_db"),
        "{said}"
    );
}

#[test]
fn a_renamed_service_never_runs_beside_its_successor_on_the_same_data() {
    let mut cluster = Cluster::new();
    let name = "shop_{{.Node.Hostname}}";
    cluster.deploy(&file("shop_db", name, None));
    let bad = edited(file("shop_sql", name, None), |it| {
        it.template.container.image = "missing".into()
    });
    cluster.deploy(&bad);
    assert!(cluster.state.service_by_name("shop_db").is_none());
}

#[test]
fn a_mount_at_another_path_is_said_and_a_finding_if_other_data_takes_its_place() {
    let moved = || {
        edited(file("shop_db", "shop_db", None), |it| {
            it.template.container.mounts[0].target = "/typo".into()
        })
    };
    let covered = edited(moved(), |it| {
        it.template
            .container
            .mounts
            .push(testing::mount(MountSource::Anonymous))
    });
    for (next, findings) in [(moved(), 0), (covered, 1)] {
        let mut cluster = Cluster::new();
        cluster.deploy(&file("shop_db", "shop_db", None));
        let said = cluster.deploy(&next).concat();
        assert!(said.contains("no longer has its data at /mnt"), "{said}");
        assert_eq!(cluster.findings().len(), findings);
        cluster.change(removal(&cluster.state, "shop").unwrap().0);
        assert!(cluster.findings().is_empty());
    }
}

#[test]
fn a_volume_passes_to_another_service_only_after_its_last_writer_has_ended() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_orders", None));
    let mut next = edited(file("shop_db", "shop_new", None), |it| {
        it.template.container.image = "missing".into()
    });
    let other = file("shop_store", "shop_orders", None);
    next.services.extend(other.services);
    next.volumes.extend(other.volumes);
    cluster.deploy(&next);
    let running = cluster.state.tasks().values().filter(|it| it.is_running());
    assert_eq!(Vec::from_iter(running.map(|it| it.name())), ["shop_db.1"]);
}

#[test]
fn a_slot_returns_to_its_newest_unnamed_files_and_their_removal_names_all_paths() {
    let scaled = |replicas| {
        edited(file("shop_queue", "", None), |it| {
            it.mode = ServiceMode::Replicated { replicas }
        })
    };
    let mut cluster = Cluster::new();
    cluster.deploy(&scaled(0));
    let id = cluster.service("shop_queue").id;
    for (node, path, used_at) in [(1, "/old", 1), (2, "/new", 3), (3, "/old", 2)] {
        let node = cluster.state.nodes()[&NodeId(node)].clone();
        let mut description = Box::new(node.description.clone());
        let files = SlotFiles {
            paths: vec![path.into()],
            used_at: Timestamp(used_at),
        };
        description.slots = vec![format!("{id}.1")];
        description.slot_files = [(format!("{id}.1"), files)].into();
        cluster.commit(vec![Op::SetNodeStatus {
            id: node.id,
            status: node.status.clone(),
            description: Some(description),
            addr: None,
        }]);
    }
    cluster.deploy(&scaled(1));
    let nodes = cluster.state.tasks_of_service(id).map(|it| it.node);
    assert_eq!(Vec::from_iter(nodes), [Some(NodeId(2))]);
    let said = cluster.change(vec![Op::RemoveService(id)]).concat();
    assert!(
        said.contains(" at /old, ") && said.contains(" at /new, "),
        "{said}"
    );
}

#[test]
fn the_commands_of_a_commit_run_in_no_service_of_another_stack() {
    let mut policy = backup();
    policy
        .iter_mut()
        .flat_map(|it| &mut it.backup)
        .for_each(|it| it.options.dump = vec!["export".into()]);
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_orders", policy));
    cluster.deploy(&file("blog_upload", "shop_orders", None));
    cluster.change(removal(&cluster.state, "shop").unwrap().0);
    let runner = |cluster: &Cluster| {
        let (state, observed) = (&cluster.state, scheduler::volumes::observe(&cluster.state));
        let options = &policies(state)["shop_orders"]
            .backup
            .as_ref()
            .unwrap()
            .options;
        let found =
            scheduler::volumes::backups::command_service(state, &observed, "shop_orders", options);
        found.map(|it| it.unwrap().spec.name.clone())
    };
    assert_eq!(runner(&cluster).unwrap(), "blog_upload");
    cluster.commit(vec![
        cluster.state.put_record("shop", StackSource::default()),
    ]);
    assert!(
        runner(&cluster)
            .unwrap_err()
            .contains("a commit of stack shop")
    );
}

/// Returns a stack with ports such as `9000` and routes such as `http://a.test`, each with an optional subnet after a space.
fn exposed(service: &str, items: &[&str]) -> StackSpec {
    edited(file(service, "shop_db", None), |spec| {
        spec.ports.clear();
        for item in items {
            let mut words = item.split(' ').map(str::to_owned);
            let (place, allow) = (words.next().unwrap(), Vec::from_iter(words));
            let (protocol, target) = (Protocol::Tcp, 80);
            if let Ok(published) = place.parse() {
                spec.ingress_ports.push(IngressPort {
                    protocol,
                    published,
                    target,
                    addr: None,
                });
                spec.port_access
                    .extend((!allow.is_empty()).then_some(PortAccess {
                        protocol,
                        target,
                        allow,
                    }));
            } else {
                spec.routes.push(Route {
                    port: target,
                    allow,
                    ..api::syntax::route::url(&place).unwrap()
                });
            }
        }
    })
}

#[test]
fn each_way_to_admit_more_clients_stops_a_commit() {
    let (port, site) = ("9000 10.0.0.0/24", "http://a.test 10.0.0.0/24");
    let admin = ["http://a.test", "http://a.test/admin 10.0.0.0/24"];
    #[rustfmt::skip]
    let cases: [(&[&str], &str, &[&str], &str); 19] = [
        (&[port], "shop_new", &["9001"], "compared with port 9000/tcp"),
        (&["9000 0.0.0.0/0 ::/0"], "shop_web", &["9000"], ""),
        (&["9000 0.0.0.0/0"], "shop_web", &["9000"], "now also allows ::/0"),
        (&["9000 0.0.0.0/0 10.0.0.0/24"], "shop_web", &[port], ""),
        (&[port], "shop_web", &["9000"], "port 9000/tcp loses its x-allow"),
        (&[port], "shop_new", &["9000"], "port 9000/tcp loses its x-allow"),
        (&[port], "shop_web", &["9001"], "compared with port 9000/tcp"),
        (&[port], "shop_web", &["9000 0.0.0.0/0"], "now also allows 0.0.0.0/0"),
        (&[port], "shop_web", &["9000 10.0.0.0/25"], ""),
        (&[port], "shop_web", &[], ""),
        (&[site], "shop_web", &["http://a.test"], "http://a.test loses its allow"),
        (&[site], "shop_web", &[site, "http://b.test"], "http://b.test loses"),
        (&[site], "shop_web", &[site, "9000"], "compared with http://a.test"),
        (&[site], "shop_new", &[site], ""),
        (&admin, "shop_web", &admin[..1], "http://a.test/admin loses its allow"),
        (&admin, "shop_new", &admin[..1], "http://a.test/admin loses its allow"),
        (&admin[..1], "shop_web", &admin, ""),
        (&admin, "shop_web", &[admin[0], admin[1], "http://b.test"], "http://b.test/admin loses its allow"),
        (&admin, "shop_web", &["http://b.test", "http://b.test/admin 10.0.0.0/24"], ""),
    ];
    for (old, service, new, expected) in cases {
        let mut cluster = Cluster::new();
        cluster.deploy(&exposed("shop_web", old));
        let (state, now) = (&cluster.state, cluster.now);
        let (ops, _) = plan(
            state,
            &exposed(service, new),
            &Author::default(),
            now,
            crate::testing::new_id,
        )
        .unwrap();
        let switch = crate::deploy::postponed(state, &ops, now).unwrap();
        let (state, mut ops) = switch.unwrap_or((state.clone(), ops));
        let verdict = judge(&state, &mut ops, now).unwrap();
        let stopping = verdict.openings.iter().map(|opening| &opening.change);
        let said = String::from_iter(stopping.map(|change| change.text.as_str()));
        assert!(
            said.contains(expected) && said.is_empty() == expected.is_empty(),
            "{old:?} to {new:?}: {said}"
        );
    }
}

#[test]
fn an_opened_port_is_a_finding_until_it_is_limited_again_or_for_a_week() {
    let mut cluster = Cluster::new();
    let limited = exposed("shop_web", &["9000 10.0.0.0/24"]);
    cluster.deploy(&exposed("shop_web", &["9000"]));
    assert!(cluster.deploy(&limited).is_empty());
    let said = cluster.deploy(&exposed("shop_web", &["9000"]));
    assert!(said.concat().contains("loses its x-allow"));
    let after = |hours: u64| {
        let found = data_changes::findings(&cluster.state, cluster.now.plus_ms(hours * 3_600_000));
        found.first().map(|finding| finding.severity)
    };
    assert_eq!(
        [0, 2, 200].map(after),
        [Some(Severity::Warning), Some(Severity::Note), None]
    );
    cluster.deploy(&limited);
    assert_eq!(cluster.state.records::<DataChange>().count(), 0);
}

#[test]
fn a_replica_without_the_data_is_a_finding_while_it_runs() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_web", "shop_uploads", None));
    for (replicas, count) in [(2, 1), (1, 0), (0, 0), (1, 0)] {
        let said = cluster.change(scaling(&cluster.state, "shop_web", replicas).unwrap().0);
        assert_eq!(
            (said.len(), cluster.findings().len()),
            (count, count),
            "{replicas}: {said:?}"
        );
    }
}

#[test]
fn an_image_that_moves_its_volume_is_a_finding_until_the_mount_follows() {
    let with = |volumes: Option<&str>, target: &str| {
        edited(file("shop_db", "shop_db", None), |spec| {
            spec.template.container.mounts[0].target = target.into();
            spec.template.container.pinned_image = Some(PinnedImage {
                volumes: volumes.map(|paths| paths.split_whitespace().map(Into::into).collect()),
                ..PinnedImage::default()
            });
        })
    };
    for (old, new, count) in [
        (Some("/pg/data"), "/pg", 1),
        (None, "/pg", 1),
        (Some("/pg/data"), "/other", 1),
        (Some("/pg/data"), "/pg/data /cache", 0),
        (Some("/pg/data"), "/pg/data/18", 0),
        (Some(""), "/cache", 0),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy(&with(old, "/pg/data"));
        let said = cluster.deploy(&with(Some(new), "/pg/data"));
        assert_eq!(
            (said.len(), cluster.findings().len()),
            (count, count),
            "{new}: {said:?}"
        );
        if count > 0 {
            cluster.deploy(&with(Some(new), new));
            assert!(cluster.findings().is_empty(), "{new}");
        }
    }
}

#[test]
fn a_deploy_after_a_failed_one_is_compared_with_the_task_that_runs() {
    let with = |image: &str, target: &str| {
        edited(file("shop_db", "shop_db", None), |spec| {
            spec.template.container.image = image.into();
            spec.template.container.mounts[0].target = target.into();
        })
    };
    for (target, count) in [("/mnt", 0), ("/typo", 1)] {
        let mut cluster = Cluster::new();
        cluster.deploy(&with("first", "/mnt"));
        cluster.deploy(&with("missing", "/typo"));
        let said = cluster.deploy(&with("next", target));
        assert_eq!(said.len(), count, "{said:?}");
    }
}

#[test]
fn a_label_a_drain_or_a_removal_that_ends_a_failover_is_said() {
    for kind in ["label", "drain", "removal"] {
        let mut cluster = Cluster::new();
        cluster.deploy(&edited(file("shop_db", "shop_db", standby()), |spec| {
            spec.template.placement.constraints = vec!["node.labels.disk!=slow".parse().unwrap()];
        }));
        let (state, mut counts) = (cluster.state.clone(), Vec::new());
        for node in state
            .nodes()
            .values()
            .filter(|node| state.tasks_of_node(node.id).next().is_none())
        {
            let mut spec = node.spec.clone();
            match kind {
                "label" => spec.labels.extend([("disk".into(), "slow".into())]),
                _ => spec.availability = Availability::Drain,
            }
            let said = cluster.change(vec![match kind {
                "removal" => Op::RemoveNode(node.id),
                _ => Op::UpdateNode {
                    id: node.id,
                    spec,
                    at_revision: node.meta.revision,
                },
            }]);
            counts.push((said.len(), cluster.findings().len()));
        }
        assert_eq!(counts, [(0, 0), (1, 1)], "{kind}");
    }
}

#[test]
fn a_slot_waits_for_a_node_that_is_removed_before_the_next_pass() {
    for source in [
        MountSource::Volume("shop_db".into()),
        MountSource::Bind("/srv/db".into()),
    ] {
        let mut cluster = Cluster::new();
        for id in [1, 2, 3].map(NodeId) {
            cluster.describe(id, |node| {
                node.paths = [("/srv/db".into(), PathKind::Missing)].into()
            });
        }
        let file = edited(file("shop_db", "shop_db", None), |spec| {
            spec.template.container.mounts[0].source = source.clone();
        });
        let planned = plan(
            &cluster.state,
            &file,
            &Author::default(),
            cluster.now,
            crate::testing::new_id,
        );
        cluster.commit(planned.unwrap().0);
        for transaction in
            scheduler::schedule(&cluster.state, cluster.now, &mut crate::testing::new_id)
                .transactions
        {
            cluster.commit(transaction.ops);
        }
        let node = |cluster: &Cluster| cluster.state.tasks().values().find_map(|task| task.node);
        cluster.change(vec![Op::RemoveNode(node(&cluster).unwrap())]);
        assert_eq!(node(&cluster), None, "{source:?}");
    }
}

#[test]
fn a_removed_stacks_policy_returns_with_an_external_volume_or_ends_with_a_warning() {
    for (policy, end) in [
        (backup(), "no more backups"),
        (standby(), "loses its standby"),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy(&file("shop_db", "shop_db", policy.clone()));
        cluster.describe(cluster.node_of("shop_db"), |node| {
            node.volumes = vec!["shop_db".into()]
        });
        let (plain, mut external) = (
            file("shop_db", "shop_db", None),
            file("shop_db", "shop_db", None),
        );
        external.volumes.clear();

        cluster.change(removal(&cluster.state, "shop").unwrap().0);
        assert!(!cluster.deploy(&external).concat().contains("Warning"));
        assert_eq!(policies(&cluster.state).remove("shop_db"), policy.as_ref());

        cluster.change(removal(&cluster.state, "shop").unwrap().0);
        assert!(cluster.deploy(&plain).concat().contains(end), "{end}");
    }
}

#[test]
fn the_finding_of_an_opened_port_follows_a_new_number_or_name_until_it_is_acknowledged() {
    let mut cluster = Cluster::new();
    cluster.deploy(&exposed("shop_web", &["9000 10.0.0.0/24"]));
    for (service, port) in [
        ("shop_web", "9000"),
        ("shop_web", "9001"),
        ("shop_new", "9001"),
    ] {
        cluster.deploy(&exposed(service, &[port]));
        let (found, text) = (
            cluster.findings(),
            format!("{service} admits more clients: port {port}"),
        );
        assert!(found.len() == 1 && found[0].contains(&text), "{found:?}");
    }
    cluster.change(crate::findings::acknowledged::changes(
        &cluster.state,
        "port 9001/tcp",
    ));
    assert!(cluster.deploy(&exposed("shop_new", &["9002"])).is_empty());
}

#[test]
fn a_deploy_has_no_note_about_a_volume_that_its_image_has_given_up() {
    let with = |path: &str| {
        edited(file("shop_db", "shop_db", None), |spec| {
            spec.template.container.pinned_image = Some(PinnedImage {
                volumes: Some(vec![path.into()]),
                ..PinnedImage::default()
            });
        })
    };
    let mut cluster = Cluster::new();
    cluster.deploy(&with("/old"));
    let mut task = Task::clone(
        cluster
            .state
            .tasks()
            .values()
            .find(|task| task.is_running())
            .unwrap(),
    );
    task.status.slot_data = vec!["/old".into()];
    cluster.commit(vec![Op::SetTaskStatus {
        id: task.id,
        status: task.status,
    }]);
    for path in ["/old", "/new"] {
        let planned = plan(
            &cluster.state,
            &with(path),
            &Author::default(),
            cluster.now,
            crate::testing::new_id,
        );
        let notes = planned.unwrap().1.notes.concat();
        assert_eq!(notes.contains("writes to /old"), path == "/old", "{notes}");
    }
}

#[test]
fn a_deploy_says_once_that_a_volume_keeps_its_service_on_a_node() {
    let notes = |cluster: &Cluster, file: &StackSpec| {
        let author = Author::default();
        let planned = plan(&cluster.state, file, &author, cluster.now, testing::new_id);
        planned.unwrap().1.notes
    };
    let mut cluster = Cluster::new();
    let first = file("shop_db", "shop_db", None);
    let told = notes(&cluster, &first);
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].starts_with("if a machine is lost, so is its data in shop_db"));

    cluster.deploy(&first);
    assert_eq!(notes(&cluster, &first), [""; 0]);

    let told = notes(&cluster, &file("shop_db", "shop_other", None)).concat();
    assert!(told.contains("stays on the node that has volume shop_other"));
}

#[test]
fn the_removal_of_a_node_names_its_bin() {
    let mut cluster = Cluster::new();
    cluster.describe(NodeId(1), |node| {
        node.bin = vec![bin_name("shop_db", Timestamp(0))]
    });
    let notes = crate::volumes::notes::of_removal(&cluster.state, NodeId(1));
    assert!(notes[0].to_string().contains("shop_db.in-bin-"));
}
