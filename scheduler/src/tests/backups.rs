use super::cluster::TestCluster;
use super::volumes::{down, report, with};
use crate::volumes::backups::{self, Due, Parts};
use crate::volumes::protection::{Fate, fate};
use crate::volumes::{observe, put};
use api::model::*;
use api::state::Op;

const HOUR: u64 = 3_600_000;

fn hourly() -> VolumePolicy {
    VolumePolicy {
        backup: Some(BackupPolicy {
            repository: "offsite".into(),
            schedule: Schedule::new("@hourly", "").unwrap(),
            ..BackupPolicy::default()
        }),
        ..VolumePolicy::default()
    }
}

fn deploy(cluster: &mut TestCluster, policies: &[(&str, VolumePolicy)]) {
    let policies = policies
        .iter()
        .map(|(name, it)| ((*name).to_owned(), it.clone()));
    cluster.apply(vec![Op::PutStack(Stack {
        name: "shop".into(),
        policies: policies.collect(),
        ..Stack::default()
    })]);
}

/// Returns a cluster whose service writes `data`, which has a schedule, and `logs` on node1.
fn shop() -> (TestCluster, ServiceId) {
    let mut cluster = TestCluster::with_current_nodes(3);
    cluster.apply(vec![Op::PutRepository(Box::new(Repository {
        name: "offsite".into(),
        ..Repository::default()
    }))]);
    deploy(&mut cluster, &[("data", hourly())]);
    let db = cluster.service(1, 1, |spec| {
        with(["data", "logs"])(spec);
        spec.stack = Some("shop".into());
    });
    cluster.settle();
    report(&mut cluster, 1, &[("data", 7), ("logs", 8)]);
    (cluster, db)
}

fn due_at(cluster: &mut TestCluster, ms: u64) -> Due {
    cluster.now = Timestamp(0).plus_ms(ms);
    backups::due(&cluster.state, &observe(&cluster.state), cluster.now)
}

/// Ends the only run that is due, and returns its due time.
fn run_at(cluster: &mut TestCluster, ms: u64, succeeds: bool) -> u64 {
    let mut runs = due_at(cluster, ms).runs;
    let ((_, node), run) = runs.pop_first().expect("no run is due");
    assert!(runs.is_empty(), "{runs:?}");
    let (state, now) = (cluster.state.clone(), cluster.now);
    let backup = VolumeBackup {
        at: now,
        repository: "offsite".into(),
        snapshot: "0a".into(),
        ..VolumeBackup::default()
    };
    let saved = (
        ["data", "logs"]
            .map(|name| (name, backup.clone()))
            .into_iter(),
        node,
    );
    let noted = match succeeds {
        true => backups::note_success(&observe(&state), saved, Some(&run), false),
        false => backups::note_failure(&state, &observe(&state), (&run, node), &"full".into(), now),
    };
    cluster.apply(noted.into_iter().map(put).collect());
    run.due.since_ms(Timestamp(0))
}

#[test]
fn each_due_time_runs_once_and_missed_ones_count_as_one() {
    let (mut cluster, db) = shop();
    run_at(&mut cluster, HOUR / 2, true);
    let early = due_at(&mut cluster, HOUR - 1);
    assert!(early.runs.is_empty() && early.next == Some(Timestamp(0).plus_ms(HOUR)));
    assert_eq!(run_at(&mut cluster, HOUR, true), HOUR);
    assert!(due_at(&mut cluster, HOUR + 1).runs.is_empty());

    down(&mut cluster, 1);
    assert!(due_at(&mut cluster, 5 * HOUR).runs.is_empty());
    let observed = observe(&cluster.state);
    assert!(backups::scheduled(&cluster.state, &observed, cluster.now)[0].is_overdue(cluster.now));
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.scale(db, 0);
    cluster.settle();
    assert_eq!(run_at(&mut cluster, 5 * HOUR + 9, true), 5 * HOUR);
    assert!(due_at(&mut cluster, 5 * HOUR + 10).runs.is_empty());

    deploy(&mut cluster, &[]);
    let without = due_at(&mut cluster, 9 * HOUR);
    assert!(without.runs.is_empty() && without.next.is_none());
}

fn deletes_at(cluster: &mut TestCluster, ms: u64) -> bool {
    due_at(cluster, ms)
        .runs
        .pop_first()
        .expect("no run is due")
        .1
        .applies_retention
}

#[test]
fn a_changed_policy_deletes_nothing_before_its_next_due_time() {
    let (mut cluster, _) = shop();
    run_at(&mut cluster, HOUR, true);
    // The new schedule has a due time between the last backup and the deploy.
    let mut policy = hourly();
    policy.backup.as_mut().unwrap().schedule = Schedule::new("15 * * * *", "").unwrap();
    let deployed_ms = HOUR + HOUR / 2;
    cluster.now = Timestamp(0).plus_ms(deployed_ms);
    deploy(&mut cluster, &[("data", policy)]);
    assert!(!deletes_at(&mut cluster, deployed_ms));
    run_at(&mut cluster, deployed_ms, true);
    assert!(deletes_at(&mut cluster, deployed_ms + HOUR));

    // The next attempt of a failed backup waits too.
    run_at(&mut cluster, deployed_ms + HOUR, false);
    deploy(&mut cluster, &[("data", hourly())]);
    assert!(!deletes_at(&mut cluster, deployed_ms + HOUR + 60_000));
}

#[test]
fn another_keep_takes_no_backup() {
    let (mut cluster, _) = shop();
    run_at(&mut cluster, HOUR, true);
    let mut policy = hourly();
    policy.backup.as_mut().unwrap().keep = Some(BackupKeep {
        last: 1,
        ..BackupKeep::default()
    });
    deploy(&mut cluster, &[("data", policy)]);
    assert!(due_at(&mut cluster, 2 * HOUR - 1).runs.is_empty());
}

#[test]
fn a_failure_is_repeated_later_and_later_or_at_once_after_a_deploy() {
    let (mut cluster, _) = shop();
    run_at(&mut cluster, HOUR / 2, true);
    let mut now = HOUR;
    for delay in [10_000, 30_000, 90_000] {
        assert_eq!(run_at(&mut cluster, now, false), HOUR);
        now += delay;
        let waiting = due_at(&mut cluster, now - 1);
        assert!(waiting.runs.is_empty() && waiting.next == Some(Timestamp(0).plus_ms(now)));
    }
    deploy(&mut cluster, &[("data", hourly())]);
    assert_eq!(run_at(&mut cluster, now - 1, true), HOUR);
    assert_eq!(cluster.state.volumes()["data"].backups[0].failure, None);
}

#[test]
fn a_new_or_changed_policy_runs_once_when_its_service_works() {
    let (mut cluster, _) = shop();
    assert!(run_at(&mut cluster, HOUR / 2, true) < HOUR / 2);
    deploy(&mut cluster, &[("data", hourly())]);
    assert!(due_at(&mut cluster, HOUR * 2 / 3).runs.is_empty());

    let mut changed = hourly();
    changed.backup.as_mut().unwrap().schedule = Schedule::new("@daily", "").unwrap();
    deploy(&mut cluster, &[("data", changed)]);
    run_at(&mut cluster, HOUR * 3 / 4, true);
    assert!(due_at(&mut cluster, HOUR * 3 / 4 + 1).runs.is_empty());
}

#[test]
fn a_clock_that_was_ahead_suspends_no_backup() {
    let (mut cluster, _) = shop();
    run_at(&mut cluster, 1_000 * HOUR, true);
    assert_eq!(run_at(&mut cluster, 2 * HOUR, true), 2 * HOUR);
}

#[test]
fn a_policy_that_is_dated_in_the_future_keeps_the_pause_after_a_failure() {
    let (mut cluster, _) = shop();
    cluster.now = Timestamp(0).plus_ms(1_000 * HOUR);
    deploy(&mut cluster, &[("data", hourly())]);
    run_at(&mut cluster, 2 * HOUR, false);
    assert!(due_at(&mut cluster, 2 * HOUR + 1).runs.is_empty());
}

#[test]
fn one_run_serves_the_volumes_of_an_instant_that_have_one_policy() {
    let (mut cluster, _) = shop();
    deploy(&mut cluster, &[("data", hourly()), ("logs", hourly())]);
    run_at(&mut cluster, HOUR, true);
    assert!(due_at(&mut cluster, HOUR + 1).runs.is_empty());
}

#[test]
fn a_volume_that_is_missing_gets_no_backup_from_a_stale_copy() {
    let (mut cluster, _) = shop();
    report(&mut cluster, 2, &[("data", 9)]);
    report(&mut cluster, 1, &[("logs", 8)]);
    assert!(due_at(&mut cluster, HOUR).runs.is_empty());
}

#[test]
fn an_instant_has_all_that_the_writers_write() {
    let (mut cluster, _) = shop();
    cluster.service(2, 1, |spec| {
        with(["logs", "index", "cache", "seed", "uploads"])(spec);
        let mounts = &mut spec.template.container.mounts;
        mounts[3].read_only = true;
        mounts[4].source = MountSource::Bind("/srv/uploads".into());
    });
    for node in 1..=3 {
        let paths = [("/srv/uploads".to_owned(), PathKind::Folder)];
        cluster.describe(NodeId(node), |node| node.paths = paths.into());
    }
    cluster.settle();
    let skipped = VolumePolicy {
        skips_backup: true,
        ..VolumePolicy::default()
    };
    deploy(&mut cluster, &[("cache", skipped)]);
    let observed = observe(&cluster.state);
    let parts = |binds| Parts::of(&cluster.state, &observed, "data", NodeId(1), binds);
    assert!(parts(false).copies.keys().eq(["data", "index", "logs"]));
    assert!(parts(false).left_out.keys().eq(["/srv/uploads", "cache"]));
    assert!(parts(true).copies.contains_key("/srv/uploads"));
}

#[test]
fn the_copies_of_replicas_have_runs_and_names_of_their_own() {
    let (mut cluster, db) = shop();
    cluster.scale(db, 2);
    cluster.settle();
    let second = cluster.nodes_of(db)[1];
    assert_eq!(due_at(&mut cluster, HOUR).runs.len(), 2);
    let observed = observe(&cluster.state);
    let copies = backups::current_copies(&observed, &observed.volumes["data"]);
    let names = Vec::from_iter(copies.iter().map(|(name, it)| (name.as_str(), it.node.0)));
    assert_eq!(names, [("svc1.1", 1), ("svc1.2", second)]);
}

#[test]
fn a_node_that_the_constraints_exclude_gets_no_run() {
    let (mut cluster, _) = shop();
    deploy(&mut cluster, &[("keys", hourly())]);
    cluster.global(2, |spec| {
        with(["keys"])(spec);
        spec.template.placement.constraints = vec!["node.hostname==node2".parse().unwrap()];
    });
    cluster.settle();
    report(&mut cluster, 2, &[("keys", 20)]);
    report(&mut cluster, 3, &[("keys", 30)]);
    let runs = due_at(&mut cluster, HOUR).runs;
    assert!(runs.keys().map(|(_, node)| node.0).eq([2]), "{runs:?}");
}

#[test]
fn the_copies_on_hosts_of_one_name_have_different_names() {
    let (mut cluster, _) = shop();
    for node in [2, 3] {
        cluster.describe(NodeId(node), |node| node.hostname = "twin".into());
        report(&mut cluster, node, &[("keys", node)]);
    }
    let observed = observe(&cluster.state);
    let copies = backups::current_copies(&observed, &observed.volumes["keys"]);
    assert_ne!(copies[0].0, copies[1].0);
}

/// Returns the fate of `data` on node1, whose last backup was made of another copy or of this one.
fn fate_after_backup_of(line: CopyId, is_continued: bool) -> Fate {
    let (mut cluster, _) = shop();
    let backup = VolumeBackup {
        at: Timestamp(5),
        repository: "offsite".into(),
        snapshot: "0a".into(),
        descent: Descent {
            line: Some(line),
            place: Some(1),
            is_continued: false,
        },
        ..VolumeBackup::default()
    };
    let saved = ([("data", backup)].into_iter(), NodeId(1));
    let mut noted = backups::note_success(&observe(&cluster.state), saved, None, false);
    if is_continued {
        noted[0].set_line(NodeId(1), Line::continued(CopyId(7), 2, None));
    }
    cluster.apply(noted.into_iter().map(put).collect());

    let observed = observe(&cluster.state);
    let volume = &observed.volumes["data"];
    let copy = volume.copy_on(NodeId(1)).unwrap();
    fate(&cluster.state, &observed, (volume, copy), None)
}

#[test]
fn the_backup_of_an_earlier_copy_does_not_protect_a_copy_that_began_empty() {
    assert_eq!(fate_after_backup_of(CopyId(99), false), Fate::Lost);
}

#[test]
fn a_backup_protects_its_own_copy_and_one_that_continues_the_data() {
    let protected = Fate::Backup(Timestamp(5));
    assert_eq!(fate_after_backup_of(CopyId(7), false), protected);
    assert_eq!(fate_after_backup_of(CopyId(99), true), protected);
    // The backup began before a node reported the copy's identity, and the copy may have moved since.
    assert_eq!(fate_after_backup_of(CopyId(1), false), protected);
    assert_eq!(fate_after_backup_of(CopyId(2), false), protected);
}

#[test]
fn the_backup_of_a_folder_still_protects_it_on_a_machine_that_has_joined_again() {
    let (cluster, _) = shop();
    let backup = VolumeBackup {
        at: Timestamp(5),
        repository: "offsite".into(),
        descent: Descent {
            line: Some(CopyId(99)),
            place: Some(1),
            is_continued: false,
        },
        ..VolumeBackup::default()
    };
    let observed = observe(&cluster.state);
    let saved = ([("data", backup)].into_iter(), NodeId(1));
    let mut folder = backups::note_success(&observed, saved, None, false).remove(0);
    folder.name = "/srv/data".into();
    folder.copies[0].id = None;

    let found = fate(
        &cluster.state,
        &observed,
        (&folder, &folder.copies[0]),
        None,
    );
    assert_eq!(found, Fate::Backup(Timestamp(5)));
}
