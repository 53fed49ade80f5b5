//! Makes each kind of finding by its rule, and keeps what a user reads in one snapshot. Review a change of it as a user would.

use super::{healthy, survey_with};
use crate::findings::troubles::troubles;
use crate::findings::{
    Answer, Probes, Survey, backups, causes, judge, losses, of_workloads, recovery,
};
use crate::testing::{apply, mount, node, running, service, state_of};
use api::findings::{cures, of_status, problems, settle};
use api::model::*;
use api::proto::{self, ClusterStatus, ManagerStatus, PortUse, UsedPort};
use api::state::{Op, State, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

const NOW: Timestamp = Timestamp(1_800_000_000_000);
const EARLIER: Timestamp = Timestamp(NOW.0 - 120_000);

/// Three managers. Service crm_db runs on web1 with the volume crm_data, and blog_web on web2 with a route.
fn cluster() -> State {
    let mut ops = Vec::from_iter((1..=3).map(|id| {
        let mut node = node(id, &format!("web{id}"));
        (node.spec.role, node.cert.role, node.description.level) =
            (Role::Manager, Role::Manager, LEVEL);
        node.description
            .volumes
            .extend((id == 1).then(|| "crm_data".into()));
        Op::CreateNode(Box::new(node))
    }));
    let (mut db, mut web) = (service(1, "crm_db"), service(2, "blog_web"));
    db.spec.template.disconnect.exclusive = true;
    db.spec.template.container.mounts = vec![mount(MountSource::Volume("crm_data".into()))];
    web.spec.routes = vec![Route {
        host: "blog.example.com".into(),
        port: 80,
        ..Route::default()
    }];
    let repository = Repository {
        name: "offsite".into(),
        ..Repository::default()
    };
    ops.extend([
        Op::RaiseLevel(LEVEL),
        Op::PutRepository(Box::new(repository)),
    ]);
    ops.extend([db, web].map(|it| Op::CreateService(Box::new(it))));
    let mut state = state_of(ops);
    running(&mut state, 1, 1, 1, 1);
    running(&mut state, 2, 2, 1, 2);
    let volumes = scheduler::volumes::observe(&state).volumes.into_values();
    let ops = volumes.map(scheduler::volumes::put).collect();
    apply(&mut state, ops);
    state
}

/// A cluster in which something goes wrong.
struct Scene(Tables);

impl Scene {
    fn node(&mut self, number: usize) -> &mut Node {
        Arc::make_mut(&mut self.0.nodes[number - 1])
    }

    fn volume(&mut self) -> &mut ClusterVolume {
        Arc::make_mut(&mut self.0.volumes[0])
    }

    fn web(&mut self) -> &mut Service {
        Arc::make_mut(&mut self.0.services[1])
    }

    fn pin_web(&mut self, hostname: &str) {
        self.web().spec.template.placement.constraints = vec![Constraint {
            key: ConstraintKey::Hostname,
            equal: true,
            value: hostname.into(),
        }];
    }

    fn web_task(&mut self) -> &mut TaskStatus {
        &mut Arc::make_mut(&mut self.0.tasks[1]).status
    }

    fn strain(&mut self, node: usize, kind: StrainKind, name: &str, [amount, reference]: [u64; 2]) {
        let (name, template_revision) = (name.into(), self.web().template_revision);
        self.node(node).description.strains.push(Strain {
            kind,
            name,
            template_revision,
            amount,
            reference,
            tasks: Vec::new(),
        });
    }

    fn down(&mut self, number: usize) {
        self.node(number).status = NodeStatus {
            state: NodeState::Down,
            since: EARLIER,
            ..NodeStatus::default()
        };
    }

    fn back_up(&mut self, is_dump: bool) {
        let last = VolumeBackup {
            at: EARLIER,
            repository: "offsite".into(),
            snapshot: "4f1c9a2e".into(),
            is_dump,
            ..VolumeBackup::default()
        };
        self.volume().backups = vec![BackupRecord {
            last: Some(last),
            ..BackupRecord::default()
        }];
    }

    fn policy(&mut self, policy: VolumePolicy) {
        let policies = [("crm_data".into(), policy)].into();
        Arc::make_mut(&mut self.0.services[0]).spec.stack = Some("crm".into());
        self.0.stacks.push(Arc::new(Stack {
            name: "crm".into(),
            policies,
            ..Stack::default()
        }));
    }

    fn archive(&mut self, change: impl FnOnce(&mut api::model::LogArchive)) {
        let schedule = api::model::Schedule::new("@daily", "").unwrap();
        let backup = api::model::BackupPolicy {
            repository: "offsite".into(),
            schedule,
            point_in_time_ms: Some(86_400_000),
            ..Default::default()
        };
        self.policy(VolumePolicy {
            backup: Some(backup),
            ..VolumePolicy::default()
        });
        self.back_up(false);
        let volume = self.volume();
        let line = volume.line(&volume.copies[0]).start.line;
        let archive = api::model::LogArchive {
            line,
            repository: "offsite".into(),
            id: "7".into(),
            base: "4f1c9a2e".into(),
            ..Default::default()
        };
        volume.backups[0].due = Some(NOW);
        change(volume.backups[0].archive.insert(archive));
    }

    fn rehearsal(&mut self, is_fault: bool, reason: &str) {
        self.archive(|_| {});
        for backup in Arc::make_mut(&mut self.0.stacks[0])
            .policies
            .values_mut()
            .flat_map(|policy| &mut policy.backup)
        {
            backup.rehearse = Some(backup.schedule.clone());
        }
        self.volume().backups[0].rehearsal = Some(api::model::Rehearsal {
            is_fault,
            failure: reason.into(),
            ..Default::default()
        });
    }

    fn record<T: RecordContent>(&mut self, name: &str, content: T) {
        let mut state = State::from_tables(self.0.clone());
        let op = state.put_record(name, content);
        apply(&mut state, vec![op]);
        self.0 = state.tables();
    }

    /// Returns the findings of `status`.
    fn findings(self) -> Vec<Finding> {
        let state = State::from_tables(self.0);
        let managers = state.nodes().values().take(3).map(|node| ManagerStatus {
            node_id: api::convert::id_bytes(node.id.0),
            hostname: node.description.hostname.clone(),
            addr: node.addr.to_string(),
            voter: true,
            reachable: node.status.state != NodeState::Down
                && !node.spec.labels.contains_key("silent"),
            ..ManagerStatus::default()
        });
        let facts = ClusterStatus {
            managers: managers.collect(),
            troubles: troubles(&state, &[].into()),
            ..ClusterStatus::default()
        };
        let mut found = of_status(&facts, NOW);
        found.extend(of_workloads(&Default::default(), &state, NOW));
        let mut found = settle(found);
        causes::link(&state, &mut found);
        recovery::advise(&state, &mut found, NOW);
        found
    }
}

fn status(change: impl FnOnce(&mut Scene)) -> Vec<Finding> {
    let mut scene = Scene(cluster().tables());
    change(&mut scene);
    scene.findings()
}

fn doctor(change: impl FnOnce(&mut Survey)) -> Vec<Finding> {
    let mut survey = healthy();
    change(&mut survey);
    judge(&survey).findings
}

type Scenes = Vec<(&'static str, Vec<Finding>)>;

fn losses() -> Scenes {
    let lost = |change: fn(&mut Scene)| {
        status(|it| {
            it.down(1);
            change(it)
        })
    };
    let standby = |it: &mut Scene| {
        it.policy(VolumePolicy {
            standby: Some(StandbyPolicy {
                copies: 1,
                every_ms: 60_000,
                ..StandbyPolicy::default()
            }),
            ..VolumePolicy::default()
        });
        it.volume().copies[0].id = Some(CopyId(7));
        it.node(3).description.standbys = [(
            "crm_data".into(),
            StandbyReport {
                source: Some(CopyId(7)),
            },
        )]
        .into();
        it.volume().standbys = vec![Standby {
            node: NodeId(3),
            hostname: "web3".into(),
            state: StandbyState::Active,
            source: Some(CopyId(7)),
            follows: Some(CopyId(7)),
            is_outdated: false,
            taken_at: Some(Timestamp(EARLIER.0 + 30_000)),
            trouble: String::new(),
            is_full: false,
        }];
    };
    vec![
        (
            "A node with a backed-up volume has burned",
            lost(|it| it.back_up(false)),
        ),
        ("Its backup is a dump", lost(|it| it.back_up(true))),
        (
            "It has a standby copy and a backup",
            status(|it| {
                standby(it);
                it.back_up(false);
                it.down(1)
            }),
        ),
        (
            "No other node suits its service",
            lost(|it| {
                it.back_up(false);
                it.node(2).spec.availability = Availability::Drain;
                it.node(3).spec.availability = Availability::Drain;
            }),
        ),
        (
            "It has one of two replicas' copies",
            lost(|it| {
                Arc::make_mut(&mut it.0.services[0]).spec.mode.scale(2);
                let mut state = State::from_tables(it.0.clone());
                running(&mut state, 3, 1, 2, 2);
                it.0 = state.tables();
                it.node(2).description.volumes.extend(["crm_data".into()]);
                it.back_up(false);
                it.volume().backups[0].copy = "crm_db.1".into();
            }),
        ),
        (
            "It has failed over already",
            status(|it| {
                let first = it.volume().copies[0].clone();
                it.volume().copies.push(VolumeCopy {
                    node: NodeId(3),
                    hostname: "web3".into(),
                    state: CopyState::Superseded,
                    ..first
                });
                it.down(3);
            }),
        ),
        ("It has no copy", lost(|_| {})),
        ("A node without data is down", status(|it| it.down(3))),
        (
            "The node of a standby copy is down",
            status(|it| {
                standby(it);
                it.down(3)
            }),
        ),
        (
            "A standby copy fails",
            status(|it| {
                standby(it);
                it.volume().standbys[0].trouble = "no space left on device".into()
            }),
        ),
        (
            "Two managers are down",
            status(|it| {
                it.down(2);
                it.down(3)
            }),
        ),
        (
            "Ten nodes are down",
            status(|it| {
                it.back_up(false);
                it.0.nodes
                    .extend((4..=50).map(|id| Arc::new(node(id, &format!("web{id}")))));
                (4..=50).for_each(|number| it.node(number).description.level = LEVEL);
                [1].into_iter()
                    .chain(4..=12)
                    .for_each(|number| it.down(number));
            }),
        ),
        (
            "The files of a volume are gone",
            status(|it| {
                it.back_up(false);
                it.node(1).description.volumes.clear();
                it.0.tasks.remove(0);
                it.volume().copies[0].state = CopyState::Missing
            }),
        ),
        (
            "A volume has failed over",
            status(|it| {
                let promotion = Promotion {
                    replayed_until: None,
                    taken_at: Timestamp(EARLIER.0 - 25_000),
                    source: CopyId(7),
                    at: EARLIER,
                    failover: Failover::Automatic,
                    is_forced: false,
                    from: "web3".into(),
                    newer: Vec::new(),
                };
                it.volume().last_move = Some(VolumeMove {
                    id: CopyId(8),
                    from: NodeId(3),
                    to: NodeId(1),
                    step: MoveStep::Done,
                    uses_standby: true,
                    promotion: Some(promotion),
                    message: Default::default(),
                });
            }),
        ),
        (
            "A restore has set data aside",
            status(|it| {
                it.node(1)
                    .description
                    .volumes
                    .extend(["crm_data.aside-20270115-075800".into()])
            }),
        ),
        (
            "A volume has a second copy",
            status(|it| it.node(3).description.volumes = ["crm_data".into()].into()),
        ),
        (
            "A restore waits",
            status(|it| {
                it.volume().last_restore = Some(VolumeRestore {
                    loads: false,
                    id: CopyId(8),
                    copy: CopyId(9),
                    repository: "offsite".into(),
                    snapshot: "4f1c9a2e".into(),
                    taken_at: EARLIER,
                    source: "crm_data".into(),
                    from: Some(NodeId(1)),
                    to: NodeId(1),
                    step: RestoreStep::Switching,
                    stack: String::new(),
                    is_filled: false,
                    replays: false,
                    message: "no space left on device".into(),
                });
            }),
        ),
        (
            "An upload of a database's log is late",
            status(|scene| {
                scene.archive(|archive| archive.trouble = "the bucket doesn't answer".into())
            }),
        ),
        (
            "An archive has lost its slot",
            status(|scene| {
                scene.archive(|archive| {
                    (archive.base, archive.broken_at) = (String::new(), Some(EARLIER))
                })
            }),
        ),
        (
            "A rehearsal has failed",
            status(|scene| scene.rehearsal(true, "its last backup is empty")),
        ),
        (
            "A rehearsal can't run",
            status(|scene| scene.rehearsal(false, "node web2 went down")),
        ),
        (
            "The check of a repository fails",
            status(|it| {
                Arc::make_mut(&mut it.0.repositories[0]).checked = Some(RepositoryCheck {
                    at: NOW,
                    failure: "a pack is damaged".into(),
                    read_data: true,
                    bytes_read: None,
                });
            }),
        ),
        ("A service is far from its database", {
            let mut scene = Scene(cluster().tables());
            let peer = scene.node(1).addr;
            scene.node(2).description.round_trips = vec![api::model::RoundTrip { peer, ms: 100 }];
            scene.web().spec.depends_on = vec![api::model::Dependency {
                service: "crm_db".into(),
                condition: api::model::DependencyCondition::Started,
                restart: false,
            }];
            crate::findings::distance::findings(&State::from_tables(scene.0))
        }),
        ("All replicas share a node", {
            let mut scene = Scene(cluster().tables());
            scene.web().spec.mode = ServiceMode::Replicated { replicas: 2 };
            let mut state = State::from_tables(scene.0);
            running(&mut state, 3, 2, 2, 2);
            losses::of_crowded(&state).collect()
        }),
        (
            "What a loss would cost",
            losses::of_nodes(&cluster(), NOW)
                .into_iter()
                .chain(backups::unprotected_state(&cluster()))
                .collect(),
        ),
    ]
}

fn workloads() -> Scenes {
    let crash = |it: &mut Scene| {
        *it.web_task() = TaskStatus {
            state: TaskState::Failed,
            exit_code: Some(1),
            ..TaskStatus::default()
        }
    };
    let update = |it: &mut Scene, state| {
        it.web().update = Some(UpdateStatus {
            state,
            ended_at: EARLIER,
            message: "task blog_web.1 failed: exit code 1".into(),
            ..UpdateStatus::default()
        });
    };
    vec![
        ("A service crashes", status(crash)),
        (
            "A service starts",
            status(|it| {
                it.web_task().state = TaskState::Starting;
                Arc::make_mut(&mut it.0.tasks[1]).meta.created_at = NOW;
            }),
        ),
        (
            "An update was rolled back",
            status(|it| update(it, UpdateState::RolledBack)),
        ),
        (
            "An automatic update was skipped",
            status(|scene| {
                let report = UpdateReport {
                    number: 1,
                    at: EARLIER,
                    outcome: UpdateOutcome::Skipped,
                    text: "stack blog was not updated: the registry of blog:2 gives no image: too many requests".into(),
                    needs_user: false,
                };
                let updates = StackUpdates {
                    reports: vec![report],
                    ..StackUpdates::default()
                };
                scene.record("blog", updates);
            }),
        ),
        (
            "An update is paused",
            status(|it| {
                update(it, UpdateState::Paused);
                crash(it)
            }),
        ),
        (
            "A site answers with errors",
            status(|it| {
                it.node(2).description.failing_routes = vec![FailingRoute {
                    url: "http://blog.example.com".into(),
                    failure: RouteFailure::ServerError,
                }];
            }),
        ),
        (
            "A site is slow",
            status(|it| {
                it.strain(
                    2,
                    StrainKind::SlowRoute,
                    "http://blog.example.com",
                    [7_500_000, 45_000],
                )
            }),
        ),
        (
            "A site is slow, because its service is throttled",
            status(|it| {
                it.web().spec.template.container.resources.nano_cpus_max = Some(500_000_000);
                it.strain(
                    2,
                    StrainKind::SlowRoute,
                    "http://blog.example.com",
                    [2_200_000, 45_000],
                );
                it.strain(2, StrainKind::Throttled, "blog_web", [0, 0]);
            }),
        ),
        (
            "A service runs out of memory on two nodes",
            status(|it| {
                it.web().spec.template.container.resources.memory_bytes_max = Some(256 << 20);
                it.strain(1, StrainKind::Killed, "blog_web", [1, 0]);
                it.strain(2, StrainKind::Killed, "blog_web", [2, 0]);
            }),
        ),
        (
            "A task exhausts the CPU, and another program the memory",
            status(|it| {
                it.strain(1, StrainKind::Memory, "", [35, 4_000_000_000]);
                it.strain(2, StrainKind::Cpu, "", [82, 2_000]);
                it.node(2).description.strains[0].tasks = vec![TaskShare {
                    task: "blog_web.1".into(),
                    amount: 1_850,
                }];
            }),
        ),
        (
            "A task asks more DNS questions than its node forwards",
            status(|it| it.strain(2, StrainKind::Lookups, "blog_web.1", [2_048, 0])),
        ),
        (
            "A task and a volume fill their disks",
            status(|it| {
                for (node, kind, name, folder) in [
                    (1, DiskUse::Volume, "crm_data", ""),
                    (2, DiskUse::Task, "blog_web.1", "/tmp"),
                ] {
                    it.strain(
                        node,
                        StrainKind::DiskFilling,
                        "",
                        [9_000_000_000, 12_000_000_000],
                    );
                    it.node(node).description.largest_on_disk = Some(DiskUser {
                        kind,
                        name: name.into(),
                        bytes: 21_000_000_000,
                        folder: folder.into(),
                        used_by: String::new(),
                    });
                }
            }),
        ),
        (
            "A route has no certificate",
            status(|it| {
                it.web().spec.routes[0].https = true;
            }),
        ),
        (
            "A job fails, and is skipped",
            status(|it| {
                let run = JobRun {
                    number: 4,
                    due: None,
                    started_at: EARLIER,
                    ended_at: Some(EARLIER),
                    state: JobRunState::Failed,
                    message: "exit code 2".into(),
                };
                let job = it.web();
                (job.spec.job, job.spec.schedule) = (
                    true,
                    Some(JobSchedule {
                        times: Schedule::new("@daily", "").unwrap(),
                        ..JobSchedule::default()
                    }),
                );
                job.runs = Some(JobRuns {
                    skipped: "its last run had not ended".into(),
                    list: vec![run],
                    ..JobRuns::default()
                });
            }),
        ),
        (
            "The clock was ahead at a job's last due time",
            status(|it| {
                let job = it.web();
                let times = Schedule::new("@hourly", "").unwrap();
                (job.spec.job, job.spec.schedule) = (
                    true,
                    Some(JobSchedule {
                        times,
                        ..JobSchedule::default()
                    }),
                );
                job.runs = Some(JobRuns {
                    handled: NOW.plus_ms(50 * 60_000),
                    ..JobRuns::default()
                });
            }),
        ),
        (
            "A commit has failed",
            status(|it| {
                let run = SourceRun {
                    number: 3,
                    commit: "d15e18f0".into(),
                    subject: "Add a page".into(),
                    result: RunResult::Failed,
                    reason: "the commit lacks ./conf".into(),
                    ..SourceRun::default()
                };
                it.record(
                    "blog",
                    StackSource {
                        runs: vec![run],
                        ..StackSource::default()
                    },
                );
            }),
        ),
        (
            "Someone guesses a second factor",
            status(|it| {
                for (name, wrong_codes, wrong_code_at) in [
                    ("ann", 3, NOW),
                    ("mistyped", 2, NOW),
                    ("expired", 3, Timestamp(NOW.0 - 86_400_000)),
                ] {
                    it.record(
                        name,
                        api::model::Account {
                            wrong_codes,
                            wrong_code_at,
                            ..api::model::Account::default()
                        },
                    );
                }
            }),
        ),
        (
            "Deploy tokens expire",
            status(|cluster| {
                for (name, days_left) in [("ci", 29), ("new", 31), ("old", -1)] {
                    let token = api::model::AccountLogin {
                        digest: String::new(),
                        expires_at: Timestamp(NOW.0 + days_left * 86_400_000),
                    };
                    cluster.record(
                        name,
                        api::model::Account {
                            token: Some(token),
                            ..api::model::Account::default()
                        },
                    );
                }
            }),
        ),
        (
            "A change has opened a route",
            status(|it| {
                let state = cluster();
                let service = state.service_by_name("blog_web").unwrap();
                let url = service.spec.routes[0].url();
                let change = DataChange {
                    kind: DataChangeKind::Opened,
                    text: format!(
                        "service blog_web admits more clients: {url} loses its basic_auth"
                    ),
                    data: url,
                    service: service.id,
                    service_name: "blog_web".into(),
                    stack: None,
                    path: String::new(),
                    limits: Some(ClientLimits {
                        basic_auth: true,
                        ..ClientLimits::default()
                    }),
                };
                it.record("a", change);
                Arc::make_mut(&mut it.0.records[0]).meta.updated_at = EARLIER;
            }),
        ),
        (
            "A change has ended a backup",
            status(|it| {
                let text = "volume crm_data gets no more backups".into();
                it.record(
                    "a",
                    DataChange {
                        kind: DataChangeKind::NoBackup,
                        data: "crm_data".into(),
                        service: ServiceId(1),
                        service_name: "crm_db".into(),
                        stack: None,
                        path: "/mnt".into(),
                        text,
                        limits: None,
                    },
                );
            }),
        ),
        (
            "A zone can't be changed",
            status(|it| {
                it.record(
                    "example.com",
                    DnsZone {
                        failure: "the provider answers with the status 403".into(),
                        ..DnsZone::default()
                    },
                );
            }),
        ),
        (
            "Alerts don't arrive",
            status(|it| {
                let delivery = AlertDelivery {
                    failures: 9,
                    failing_since: Some(EARLIER),
                    error: "status 404".into(),
                    ..AlertDelivery::default()
                };
                it.record(
                    "chat",
                    Alert {
                        delivery,
                        ..Alert::default()
                    },
                );
            }),
        ),
    ]
}

fn machines() -> Scenes {
    let (machine, many) = (Subject::machine("web1"), 0..=api::findings::FINDINGS_MAX);
    let many = many.map(|it| Subject::machine(&format!("m{it}")).not_checked("", ""));
    let mut omitted = settle(many.collect());
    omitted.retain(|it| it.kind == FindingKind::Omitted);
    vec![
        (
            "A node has a new host name and address",
            status(|scene| {
                scene.node(2).description.former_names = vec!["203.0.113.7".into(), "web2".into()];
                scene.web().spec.template.container.env = vec!["DB=203.0.113.7".into()];
                scene.pin_web("web2");
                scene.node(2).description.hostname = "blog".into();
            }),
        ),
        (
            "A machine has a new host name, and clusterd has not restarted",
            status(|scene| {
                scene.pin_web("web2");
                scene.node(2).description.former_names = vec!["web2".into()];
            }),
        ),
        (
            "A node has a new address",
            status(|scene| {
                scene.node(2).description.former_names = vec!["203.0.113.7".into()];
                scene.node(2).spec.public_addresses = vec!["203.0.113.7".into()];
                scene.web().spec.template.container.env = vec![
                    "DB=mysql://203.0.113.7:3306".into(),
                    "OTHER=203.0.113.77".into(),
                ];
            }),
        ),
        (
            "A worker's disk is full",
            status(|it| it.node(2).description.low_disk_bytes = Some(0)),
        ),
        (
            "A manager doesn't answer",
            status(|it| {
                drop(
                    it.node(2)
                        .spec
                        .labels
                        .insert("silent".into(), String::new()),
                )
            }),
        ),
        (
            "doctor: a machine lacks things",
            doctor(|it| {
                let facts = it.facts(2);
                (
                    facts.lacks_vxlan,
                    facts.lacks_nft,
                    facts.lacks_cgroups,
                    facts.awaits_reboot,
                ) = (true, true, true, true);
                facts.used_ports = vec![UsedPort {
                    purpose: PortUse::DataPath.into(),
                    port: 4_789,
                    holder: "dockerd (pid 12)".into(),
                }];
                facts.firewalls = vec!["its firewall drops forwarded packets; let it accept those of the interface cl-gateway".into()];
            }),
        ),
        (
            "doctor: disks",
            doctor(|it| {
                (it.facts(1).read_only, it.facts(2).low_disk_bytes) = (true, Some(900_000_000));
                it.seen(3).sync_p99_us = 400_000;
            }),
        ),
        (
            "doctor: the network",
            doctor(|it| {
                (
                    it.result(1, 2).data_path_bytes,
                    it.result(3, 2).data_path_bytes,
                ) = (0, 1_400);
                (it.facts(3).mtu, it.facts(1).routes) = (9_000, vec!["10.0.0.0/8".into()]);
            }),
        ),
        (
            "doctor: a clock, and a copied disk",
            doctor(|it| {
                (it.seen(2).clock_ahead_ms, it.seen(3).twin) =
                    (Some(5_400_000), Some([192, 0, 2, 9].into()));
            }),
        ),
        (
            "doctor: plain traffic between public addresses",
            doctor(|it| {
                *it = survey_with(vec![Op::RaiseLevel(LEVEL)], |node| {
                    node.description.level = LEVEL
                })
            }),
        ),
        (
            "doctor: a node is down",
            doctor(|it| {
                (it.seen(3).answer, it.seen(3).has_session) = (
                    Answer::Unreachable("192.0.2.3:2377 doesn't answer".into()),
                    false,
                );
                it.silence(3, Probes::NotRun);
            }),
        ),
        (
            "doctor: an old node has no session",
            doctor(|it| {
                *it = survey_with(Vec::new(), |node| {
                    if node.id == NodeId(3) {
                        (node.description.version, node.status.state) =
                            ("0.1.0".into(), NodeState::Down);
                    }
                });
                (it.seen(3).answer, it.seen(3).has_session) = (Answer::EarlierRelease, false);
                it.silence(3, Probes::NotRun);
            }),
        ),
        (
            "doctor on a single machine",
            vec![
                cures::stopped_daemon(&machine, "/run/clusterd/clusterd.sock", true),
                cures::stopped_daemon(
                    &Subject::machine("laptop"),
                    "/run/clusterd/laptop.sock",
                    false,
                ),
                cures::locked(&machine),
                cures::no_address(&machine, "it no longer has the address 192.0.2.1"),
                machine.finding(
                    Severity::Warning,
                    FindingKind::Daemon,
                    "the program nft is missing",
                    "install the package nftables",
                ),
            ],
        ),
        ("There are too many findings", omitted),
    ]
}

fn scenes() -> Scenes {
    [losses(), workloads(), machines()].concat()
}

#[test]
fn each_kind_of_finding_reads_well() {
    let (mut text, mut kinds) = (String::new(), BTreeSet::new());
    for (title, found) in scenes() {
        assert!(!found.is_empty(), "{title}");
        kinds.extend(found.iter().map(|it| proto::FindingKind::from(it.kind)));
        let paragraphs = problems(&found, true)
            .into_iter()
            .map(|it| it.lines().join("\n"));
        text += &format!(
            "## {title}\n\n{}\n\n",
            Vec::from_iter(paragraphs).join("\n\n")
        );
    }
    insta::assert_snapshot!(text);
    // The first two numbers are no kinds.
    let all = (2..1_000).filter_map(|number| proto::FindingKind::try_from(number).ok());
    assert_eq!(Vec::from_iter(all.filter(|it| !kinds.contains(it))), []);
}

#[test]
fn no_first_command_drops_data_of_which_a_copy_exists() {
    for (title, found) in scenes() {
        let lists = found.iter().map(Finding::cures);
        for cures in lists.chain(problems(&found, true).into_iter().map(|it| it.cures)) {
            assert!(cures.is_sorted_by_key(|it| it.cost), "{title}: {cures:?}");
            let first = cures.iter().find(|it| !it.command.is_empty());
            let may_drop =
                ["It has no copy", "doctor: a clock, and a copied disk"].contains(&title);
            assert!(
                may_drop || first.is_none_or(|it| it.cost < Cost::Data),
                "{title}: {cures:?}"
            );
            assert!(
                cures
                    .first()
                    .is_none_or(|it| may_drop || it.cost < Cost::Data),
                "{title}: {cures:?}"
            );
        }
    }
}

#[test]
fn a_service_whose_site_fails_is_not_healthy() {
    let (state, scenes) = (cluster(), workloads());
    let health = |title: &str, service: &str| {
        let found = &scenes.iter().find(|it| it.0 == title).unwrap().1;
        crate::findings::health::Severities::of(found)
            .health(state.service_by_name(service).unwrap())
    };
    assert_eq!(
        health("A site answers with errors", "blog_web"),
        Health::Fault
    );
    assert_eq!(
        health("A site answers with errors", "crm_db"),
        Health::Healthy
    );
    assert_eq!(
        health("An update was rolled back", "blog_web"),
        Health::Warning
    );
    assert_eq!(health("A service starts", "blog_web"), Health::Starting);
}

#[test]
fn requests_that_have_waited_for_an_update_make_no_slow_route() {
    let is_slow = |state, ended_at| {
        let found = status(|it| {
            let url = "http://blog.example.com";
            it.strain(2, StrainKind::SlowRoute, url, [42_000_000, 117_000]);
            it.web().update = Some(UpdateStatus {
                state,
                ended_at,
                ..UpdateStatus::default()
            });
        });
        found.iter().any(|it| it.kind == FindingKind::SlowRoute)
    };
    assert!(!is_slow(UpdateState::Updating, Timestamp(0)));
    assert!(!is_slow(UpdateState::Completed, NOW.minus_ms(30_000)));
    assert!(is_slow(UpdateState::Completed, EARLIER));
    assert!(is_slow(UpdateState::Paused, Timestamp(0)));
}
