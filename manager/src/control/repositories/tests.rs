mod disaster;

use super::backup;
use crate::jobs::checks;
use crate::testing::{self, apply, running, state_of};
use api::model::*;
use api::proto::{
    BackUpVolumeRequest, RestoreVolumeRequest, SnapshotPart, VolumePlace, VolumeSnapshot,
};
use api::state::{Op, State};
use planner::backup::Backup;
use planner::deploy;
use planner::findings::losses;
use planner::findings::volumes::Volumes;
use planner::refusal::Refusal;
use planner::restore::Planned;
use planner::restore::backup::{begin, candidates, choose, command_with};

const NOW: Timestamp = Timestamp(1_000);

fn file(policy: Option<BackupPolicy>) -> StackSpec {
    let mut spec = testing::service(1, "s_db").spec;
    spec.stack = Some("s".into());
    let mount = |name: &str| Mount {
        target: format!("/{name}"),
        ..testing::mount(MountSource::Volume(name.into()))
    };
    spec.template.container.mounts = vec![mount("data"), mount("logs")];
    let policy = policy.map(|policy| VolumePolicy {
        backup: Some(policy),
        ..VolumePolicy::default()
    });
    let service = StackService {
        spec,
        ..StackService::default()
    };
    StackSpec {
        name: "s".into(),
        services: [("s_db".to_owned(), service)].into(),
        policies: policy
            .map(|it| ("data".to_owned(), it))
            .into_iter()
            .collect(),
        ..StackSpec::default()
    }
}

fn hourly(repository: &str) -> Option<BackupPolicy> {
    Some(BackupPolicy {
        repository: repository.into(),
        schedule: Schedule::new("@hourly", "").unwrap(),
        ..BackupPolicy::default()
    })
}

/// Returns three nodes, the repository `near` on the first, and a service with a task on each of these nodes.
fn cluster(homes: &[u128]) -> State {
    let nodes = (1..=3).map(|id| {
        let mut node = testing::node(id, &format!("node{id}"));
        node.description.level = LEVEL;
        Op::CreateNode(Box::new(node))
    });
    let repository = Op::PutRepository(Box::new(Repository {
        name: "near".into(),
        node: Some(NodeId(1)),
        ..Repository::default()
    }));
    let mut state = state_of(nodes.chain([Op::RaiseLevel(LEVEL), repository]).collect());
    let mut spec = file(None);
    let service = spec.services.get_mut("s_db").unwrap();
    service.spec.mode.scale(homes.len().try_into().unwrap());
    let (ops, _) = deploy::plan(&state, &spec, &Default::default(), NOW, || 1).unwrap();
    apply(&mut state, ops);
    for (node, slot) in homes.iter().zip(1..) {
        running(&mut state, *node, 1, slot, *node);
    }
    state
}

fn lose(state: &mut State, node: u128) {
    let observed = scheduler::volumes::observe(state).volumes.into_values();
    let mut ops: Vec<Op> = observed.map(scheduler::volumes::put).collect();
    ops.push(Op::RemoveNode(NodeId(node)));
    apply(state, ops);
}

fn snapshot(id: &str, cluster: u128, copy: &str) -> VolumeSnapshot {
    let part = |name: &str| SnapshotPart {
        name: name.into(),
        copy: copy.into(),
        ..SnapshotPart::default()
    };
    VolumeSnapshot {
        id: id.into(),
        cluster: ClusterId(cluster).to_string(),
        parts: ["data", "logs", "/srv/other"].map(part).into(),
        ..VolumeSnapshot::default()
    }
}

/// Returns a line for each volume that a restore of `data` fills, and then its remarks.
fn restore(
    state: &State,
    snapshots: &[VolumeSnapshot],
    change: impl FnOnce(&mut RestoreVolumeRequest),
) -> Result<Vec<String>, Refusal> {
    let mut request = RestoreVolumeRequest {
        name: "data".into(),
        ..RestoreVolumeRequest::default()
    };
    change(&mut request);
    let Planned { ops, notes } = plan(state, &request, snapshots)?;
    let lines = ops.iter().map(|op| {
        let Op::PutVolume(volume) = op else {
            panic!("{op:?}");
        };
        let it = volume.restoring().unwrap();
        let from = it.from.map_or(0, |from| from.0);
        format!("{} {} {from}>{}", volume.name, it.snapshot, it.to.0)
    });
    Ok(lines.chain(notes.iter().map(ToString::to_string)).collect())
}

fn plan(
    state: &State,
    request: &RestoreVolumeRequest,
    snapshots: &[VolumeSnapshot],
) -> Result<Planned, Refusal> {
    begin(
        state,
        request,
        &choose(state, request, snapshots)?,
        &mut rand::random,
    )
}

fn doubt_of(state: &State, snapshots: &[VolumeSnapshot]) -> Option<Doubt> {
    let request = RestoreVolumeRequest {
        name: "data".into(),
        ..RestoreVolumeRequest::default()
    };
    choose(state, &request, snapshots).unwrap().ranking.doubt
}

#[test]
fn a_restore_takes_the_services_other_volumes_along_or_names_them() {
    let (mut state, snapshots) = (
        cluster(&[2]),
        [snapshot("aa", 1, ""), snapshot("ab", 1, "")],
    );
    let lines = restore(&state, &snapshots, |_| {}).unwrap();
    assert_eq!(lines[..2], ["data ab 2>2", "logs ab 2>2"]);
    assert!(lines[2].contains("volume logs goes back"), "{lines:?}");
    assert!(lines[3].contains("also has folder /srv/other"), "{lines:?}");

    let copy = restore(&state, &snapshots, |it| {
        (it.new_name, it.snapshot) = ("old".into(), "aa".into())
    });
    assert_eq!(copy.unwrap()[0], "old aa 0>2");
    let refused = |change: fn(&mut RestoreVolumeRequest)| {
        restore(&state, &snapshots, change).unwrap_err().text
    };
    assert!(refused(|it| it.new_name = "logs".into()).contains("exists already"));
    assert!(refused(|it| it.snapshot = "a".into()).contains("give more digits"));
    assert!(
        refused(|it| (it.only, it.node) = (true, "node3".into())).contains("also use volume logs")
    );

    lose(&mut state, 2);
    let lines = restore(&state, &snapshots, |_| {}).unwrap();
    assert_eq!(lines[..2], ["data ab 2>1", "logs ab 2>1"]);

    // Volumes that are restored one by one meet on one node.
    let logs = RestoreVolumeRequest {
        name: "logs".into(),
        node: "node3".into(),
        only: true,
        ..RestoreVolumeRequest::default()
    };
    let ops = plan(&state, &logs, &snapshots).unwrap().ops;
    apply(&mut state, ops);
    let lines = restore(&state, &snapshots, |it| it.only = true).unwrap();
    assert_eq!(lines[0], "data ab 2>3");
}

#[test]
fn a_restore_does_not_take_data_to_a_node_where_its_service_cannot_run() {
    let mut state = cluster(&[2]);
    let mut pinned = file(None);
    let service = pinned.services.get_mut("s_db").unwrap();
    service.spec.template.placement.constraints = vec!["node.hostname==node2".parse().unwrap()];
    let (mut ops, _) = deploy::plan(&state, &pinned, &Default::default(), NOW, || 2).unwrap();
    ops.push(Op::SetNodeStatus {
        id: NodeId(2),
        status: NodeStatus {
            state: NodeState::Down,
            ..NodeStatus::default()
        },
        description: None,
        addr: None,
    });
    apply(&mut state, ops);
    let snapshots = [snapshot("aa", 1, "")];
    let refusal = restore(&state, &snapshots, |_| {}).unwrap_err().text;
    assert!(
        refusal.contains("service s_db can't run on node"),
        "{refusal}"
    );
    let forced = restore(&state, &snapshots, |request| request.node = "node3".into());
    assert_eq!(forced.unwrap()[0], "data aa 2>3");
}

#[test]
fn a_job_and_a_chain_of_services_take_no_volume_along() {
    let mut state = cluster(&[2]);
    let services = [
        (2, "cleanup", ["data", "uploads"]),
        (3, "archiver", ["logs", "archive"]),
    ];
    let ops = services.map(|(id, name, volumes)| {
        let mut service = testing::service(id, name);
        service.spec.job = name == "cleanup";
        let mounts = volumes.map(|it| testing::mount(MountSource::Volume(it.into())));
        service.spec.template.container.mounts = mounts.into();
        Op::CreateService(Box::new(service))
    });
    apply(&mut state, ops.into());
    let mut all = snapshot("aa", 1, "");
    all.parts
        .extend(["uploads", "archive"].map(|name| SnapshotPart {
            name: name.into(),
            ..SnapshotPart::default()
        }));
    for (name, expected) in [("uploads", 1), ("data", 2)] {
        let lines = restore(&state, &[all.clone()], |it| it.name = name.into()).unwrap();
        let restored = lines
            .iter()
            .filter(|line| line.contains(" aa ") && line.contains('>'));
        assert_eq!(restored.count(), expected, "{lines:?}");
    }
}

#[test]
fn the_default_snapshot_has_data_and_is_of_this_cluster() {
    let state = cluster(&[2]);
    let at = |id, at| VolumeSnapshot {
        at,
        ..snapshot(id, 1, "")
    };
    let (mut empty, mut rehearsed, mut dump) = (at("empty", 2), at("rehearsed", 2), at("dump", 2));
    (
        empty.parts[0].is_empty,
        rehearsed.restored_at,
        dump.parts[0].is_dump,
    ) = (true, Some(1), true);
    for (later, doubt) in [(empty, Doubt::Empty), (rehearsed, Doubt::LaterElsewhere)] {
        let snapshots = [at("good", 1), later];
        assert_eq!(
            restore(&state, &snapshots, |_| {}).unwrap()[0],
            "data good 2>2"
        );
        assert_eq!(doubt_of(&state, &snapshots), Some(doubt));
    }
    let refused = restore(&state, &[at("good", 1), dump], |_| {}).unwrap_err();
    assert!(
        refused.text.contains("volume dump --snapshot dump data"),
        "{refused}"
    );
}

#[test]
fn the_command_for_a_choice_keeps_the_options_and_ends_the_doubt() {
    let state = cluster(&[2]);
    let mut snapshots = ["good", "empty"].map(|id| VolumeSnapshot {
        repository: "near".into(),
        at: 1,
        ..snapshot(id, 1, "")
    });
    snapshots[1].at = 2;
    snapshots[1].parts[0].is_empty = true;
    let mut request = RestoreVolumeRequest {
        name: "data".into(),
        new_name: "probe".into(),
        ..RestoreVolumeRequest::default()
    };
    let ranking = choose(&state, &request, &snapshots).unwrap().ranking;
    let commands: Vec<_> = (ranking.candidates().iter())
        .map(|copy| command_with(&request, copy).line().to_owned())
        .collect();
    assert_eq!(
        commands,
        [
            "clusterctl volume restore --from near --snapshot good --as probe data",
            "clusterctl volume restore --from near --snapshot empty --as probe data",
        ]
    );

    // The last snapshot before a time is in doubt too.
    request.at = Some(5_000);
    for (named, doubt) in [("", Some(Doubt::Empty)), ("empty", None)] {
        request.snapshot = named.into();
        let fitting = candidates(&state, &request, snapshots.to_vec()).unwrap();
        let choice = choose(&state, &request, &fitting).unwrap();
        assert_eq!(choice.snapshot.id, "empty");
        assert_eq!(choice.ranking.doubt, doubt);
    }
}

#[test]
fn a_repository_is_checked_daily_and_only_a_full_check_refutes_another() {
    let hours = |count: u64| NOW.plus_ms(count * 3_600_000);
    let check = |failure: &str, read_data| RepositoryCheck {
        at: NOW,
        failure: failure.into(),
        read_data,
        bytes_read: None,
    };
    for (failure, hours_to_next) in [("", 24), ("unreachable", 1)] {
        let repository = Repository {
            checked: Some(check(failure, false)),
            ..Repository::default()
        };
        assert!(!checks::is_due(&repository, hours(hours_to_next - 1)));
        assert!(checks::is_due(&repository, hours(hours_to_next)));
    }
    let damage = check("damaged", true);
    assert_eq!(checks::after(Some(&damage), check("", false)), damage);
    assert_eq!(checks::after(Some(&damage), check("", true)).failure, "");
}

#[test]
fn the_loss_and_the_removal_of_a_node_name_its_repository() {
    let mut state = cluster(&[2]);
    let notes = planner::volumes::notes::of_removal(&state, NodeId(1));
    assert!(
        notes[0].contains("repository near with all its snapshots"),
        "{notes:?}"
    );
    let down = Op::SetNodeStatus {
        id: NodeId(1),
        status: NodeStatus {
            state: NodeState::Down,
            ..NodeStatus::default()
        },
        description: None,
        addr: None,
    };
    apply(&mut state, vec![down]);
    let findings = planner::findings::backups::findings(&Volumes::of(&state), NOW);
    assert!(findings[0].cause.ends_with("which is down"), "{findings:?}");
    lose(&mut state, 1);
    let findings = planner::findings::backups::findings(&Volumes::of(&state), NOW);
    assert!(
        findings[0]
            .cause
            .contains("repository near is a folder of node"),
        "{findings:?}"
    );
}

#[test]
fn copies_and_clusters_are_never_mixed_unasked() {
    let mut state = cluster(&[1, 2]);
    let snapshots = [
        snapshot("a2", 1, "s_db.2"),
        snapshot("a1", 1, "s_db.1"),
        snapshot("b", 9, "s_db.2"),
    ];
    let first = |state: &State, change: fn(&mut RestoreVolumeRequest)| match restore(
        state, &snapshots, change,
    ) {
        Ok(lines) => lines[0].clone(),
        Err(refusal) => refusal.text.to_string(),
    };
    assert!(first(&state, |_| {}).contains("s_db.1, s_db.2; choose one"));
    assert_eq!(first(&state, |it| it.node = "node2".into()), "data a2 2>2");
    assert_eq!(first(&state, |it| it.snapshot = "a1".into()), "data a1 1>1");
    assert!(first(&state, |it| it.new_name = "new".into()).contains("several copies"));
    lose(&mut state, 2);
    assert_eq!(first(&state, |_| {}), "data a2 2>3");
    let taken = first(&state, |it| {
        (it.copy, it.node) = ("s_db.2".into(), "node1".into())
    });
    assert!(taken.contains("has the copy of s_db.1"), "{taken}");

    let foreign = [snapshot("c", 8, ""), snapshot("d", 9, "")];
    assert_eq!(
        doubt_of(&cluster(&[1]), &foreign),
        Some(Doubt::SeveralClusters)
    );
}

#[test]
fn a_restore_avoids_the_node_that_keeps_the_source_of_a_move() {
    for (source, expected) in [(2, 3), (3, 2)] {
        let mut state = cluster(&[1]);
        lose(&mut state, 1);
        let mut volume = (*state.volumes()["logs"]).clone();
        let obsolete = api::model::VolumeCopy {
            node: NodeId(source),
            state: api::model::CopyState::Obsolete,
            ..volume.copies[0].clone()
        };
        volume.copies.push(obsolete);
        apply(&mut state, vec![scheduler::volumes::put(volume)]);
        let request = RestoreVolumeRequest {
            name: "data".into(),
            ..RestoreVolumeRequest::default()
        };
        let begun = plan(&state, &request, &[snapshot("a", 1, "")]);
        apply(&mut state, begun.unwrap().ops);
        assert_eq!(
            state.volumes()["data"].restoring().unwrap().to,
            NodeId(expected)
        );
    }
}

#[test]
fn doctor_and_the_first_deploy_say_what_is_lost_with_a_machine() {
    let says = |state: &State| {
        let notes = losses::of_nodes(state, NOW).into_iter();
        Vec::from_iter(notes.map(|it| {
            format!(
                "{}: {}",
                it.object.name,
                it.cause.replace("if this machine is lost, ", "")
            )
        }))
    };
    let mut state = cluster(&[2]);
    assert_eq!(
        says(&state),
        ["node2: service s_db stops; volume data, volume logs lose all data"]
    );
    let first = losses::of_new_stack(&state, "s").unwrap();
    assert!(
        first.contains("data in data, logs. That stops s_db"),
        "{first}"
    );

    // The repository is a folder of node1.
    for (home, expected) in [
        (2, "data loses the changes since the backup of"),
        (1, "logs lose all data"),
    ] {
        state = cluster(&[home]);
        let mut volume = scheduler::volumes::observe(&state).volumes["data"].clone();
        volume.backups.push(api::model::BackupRecord {
            last: Some(api::model::VolumeBackup {
                at: NOW,
                repository: "near".into(),
                snapshot: "1a".into(),
                pause_ms: 0,
                warning: String::new(),
                ..VolumeBackup::default()
            }),
            ..Default::default()
        });
        apply(&mut state, vec![scheduler::volumes::put(volume)]);
        assert!(says(&state)[0].contains(expected), "{:?}", says(&state));
    }
    let deployed = deploy::plan(
        &state,
        &file(hourly("near")),
        &Default::default(),
        NOW,
        || 2,
    );
    apply(&mut state, deployed.unwrap().0);
    assert_eq!(losses::of_new_stack(&state, "s"), None);
}

#[test]
fn a_policy_needs_its_repository_changes_no_service_and_is_watched() {
    let mut state = cluster(&[1]);
    let unknown =
        deploy::plan(&state, &file(hourly("far")), &Default::default(), NOW, || 2).unwrap_err();
    assert!(unknown.text.contains("no repository \"far\""), "{unknown}");

    let (ops, reply) = deploy::plan(
        &state,
        &file(hourly("near")),
        &Default::default(),
        NOW,
        || 2,
    )
    .unwrap();
    let is_other = |op: &Op| !matches!(op, Op::PutStack(_) | Op::PutRecord(..));
    assert!(!ops.iter().any(is_other), "{ops:?}");
    assert_eq!(reply.created, ["volume-policy data"]);
    apply(&mut state, ops);
    assert_eq!(state.repository_users("near"), ["volume data"]);

    let findings = planner::findings::backups::findings(&Volumes::of(&state), NOW);
    assert!(findings.len() == 1 && findings[0].cause.contains("would be lost together"));
    let warnings =
        planner::findings::backups::findings(&Volumes::of(&state), NOW.plus_ms(4 * 3_600_000));
    assert_eq!(warnings[0].object.name, "data");
    assert!(warnings[0].object.stack().is_some());
    assert!(warnings[0].cause.contains("overdue by 3 h"), "{warnings:?}");

    let mut node = Node::clone(&state.nodes()[&NodeId(1)]);
    node.description.level = LEVEL_0_2_PRE;
    let downgrade = Op::SetNodeStatus {
        id: node.id,
        status: node.status,
        description: Some(Box::new(node.description)),
        addr: None,
    };
    apply(&mut state, vec![downgrade]);
    let findings = planner::findings::backups::findings(&Volumes::of(&state), NOW);
    assert!(findings[0].text().contains("runs an earlier version"));

    let (ops, reply) = deploy::plan(&state, &file(None), &Default::default(), NOW, || 2).unwrap();
    assert_eq!(reply.removed, ["volume-policy data"]);
    apply(&mut state, ops);
    apply(&mut state, vec![Op::RemoveRepository("near".into())]);
}

#[test]
fn a_shared_backup_is_not_in_the_series_of_one_of_its_volumes() {
    let state = cluster(&[1]);
    let series = |names: &[&str]| {
        let run = scheduler::volumes::backups::Run {
            due: NOW,
            serves: names.iter().map(|name| (*name).to_owned()).collect(),
            policy: hourly("near").unwrap(),
            applies_retention: true,
        };
        let backup = Backup::scheduled(&state, ("data", NodeId(1)), &run);
        backup.unwrap().request.series
    };
    assert_eq!(series(&["data"]), "data");
    assert_eq!(series(&["data", "logs"]), "data+logs");
}

#[test]
fn the_volume_of_a_plugin_is_refused_or_left_out() {
    let mut state = cluster(&[1]);
    let mut node = Node::clone(&state.nodes()[&NodeId(1)]);
    node.description.plugin_volumes = [("data".to_owned(), "nas".to_owned())].into();
    let report = Op::SetNodeStatus {
        id: node.id,
        status: node.status,
        description: Some(Box::new(node.description)),
        addr: None,
    };
    apply(&mut state, vec![report]);
    let request = BackUpVolumeRequest {
        place: Some(VolumePlace {
            name: "data".into(),
            ..VolumePlace::default()
        }),
        ..BackUpVolumeRequest::default()
    };
    let refusals = [
        backup::asked(&state, &request, NOW).err().unwrap().text,
        restore(&state, &[snapshot("aa", 1, "")], |_| {})
            .unwrap_err()
            .text,
        deploy::plan(
            &state,
            &file(hourly("near")),
            &Default::default(),
            NOW,
            || 2,
        )
        .unwrap_err()
        .text,
    ];
    for text in refusals {
        assert!(text.contains("the plugin nas keeps the files"), "{text}");
    }
    let note = &losses::of_nodes(&state, NOW)[0];
    assert!(
        note.cause.ends_with("; volume logs loses all data"),
        "{note:?}"
    );
}

#[test]
fn no_cure_names_a_restored_snapshot_that_was_pruned() {
    let mut state = cluster(&[2]);
    let observed = scheduler::volumes::observe(&state).volumes;
    let mut volume = observed["data"].clone();
    let origin = VolumeBackup {
        repository: "near".into(),
        snapshot: "aa".into(),
        ..VolumeBackup::default()
    };
    volume.set_line(NodeId(2), Line::continued(CopyId(7), 1, Some(origin)));
    apply(&mut state, vec![scheduler::volumes::put(volume)]);
    let cure = |state: &State| scheduler::volumes::loss_cure(state, "data");
    assert!(cure(&state).contains("volume restore data"));

    let ops = super::upkeep::after_prune(&state, &Default::default(), &["aa".into()], NOW);
    apply(&mut state, ops);
    assert!(cure(&state).contains("volume forget data"));
}

#[test]
fn a_dump_names_a_later_snapshot_with_files() {
    let taken = |id: &str, at| api::proto::VolumeSnapshot {
        id: id.into(),
        at,
        ..Default::default()
    };
    let warning = |at| {
        planner::restore::snapshots::later_files(
            &taken("aaaaaaaa", at),
            &[taken("bbbbbbbb", 2)],
            "db",
        )
    };
    assert!(warning(1).unwrap().contains("snapshot bbbbbbbb"));
    assert_eq!(warning(3), None);
}
