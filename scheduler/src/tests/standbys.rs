use super::cluster::TestCluster;
use super::restores;
use super::volumes::{report, with};
use crate::volumes::standby::promote::{self, Instants, Request};
use crate::volumes::standby::{Set, work};
use crate::volumes::{after_recovery, moves, observe, put, retained};
use api::model::Message;
use api::model::*;
use api::proto::standby_change::Action;
use api::state::Op;
use std::collections::BTreeMap;

const HOME: &[(&str, u128)] = &[("data", 7), ("log", 8)];
/// Identities of the copies that a promotion or a move makes.
const NEW: &[(&str, u128)] = &[("data", 100), ("log", 101)];
const MANUAL: Request = Request {
    failover: Failover::Manual,
    ..Request::AUTOMATIC
};
/// Silence after which an exclusive task with the default lease has surely stopped.
const STOPPED_MS: u64 = 26_250;

fn set_policy(cluster: &mut TestCluster, standby: Option<StandbyPolicy>) {
    let policy = VolumePolicy {
        standby,
        ..VolumePolicy::default()
    };
    cluster.apply(vec![Op::PutStack(Stack {
        name: "s".into(),
        policies: [("data".to_owned(), policy)].into(),
        ..Stack::default()
    })]);
    cluster.settle();
}

/// Returns a cluster of four nodes whose first runs a service with two volumes. The next `copies` have whole standbys.
fn database(copies: u32) -> (TestCluster, ServiceId) {
    let mut cluster = TestCluster::with_current_nodes(4);
    let service = cluster.service(1, 1, |spec| {
        with(["data", "log"])(spec);
        spec.template.disconnect.exclusive = true;
    });
    cluster.settle();
    report(&mut cluster, 1, HOME);
    let policy = StandbyPolicy {
        copies,
        failover: Failover::Automatic,
        ..StandbyPolicy::default()
    };
    set_policy(&mut cluster, Some(policy));
    for node in 0..copies {
        report_standbys(&mut cluster, 2 + u128::from(node), HOME);
    }
    (cluster, service)
}

fn report_standbys(cluster: &mut TestCluster, node: u128, sources: &[(&str, u128)]) {
    cluster.describe(NodeId(node), |node| {
        let reports = sources.iter().map(|(name, id)| {
            let source = Some(CopyId(*id));
            ((*name).to_owned(), StandbyReport { source })
        });
        node.standbys = reports.collect();
    });
    cluster.pass();
}

/// Returns the standbys, such as `2 Active`, after checking that both volumes have the same.
fn standbys(cluster: &TestCluster) -> Vec<String> {
    let [data, log] = ["data", "log"].map(|name| {
        let standbys = cluster.state.volumes()[name].standbys.iter();
        Vec::from_iter(standbys.map(|own| format!("{} {:?}", own.node.0, own.state)))
    });
    assert_eq!(data, log);
    data
}

fn targets(cluster: &TestCluster) -> Vec<u128> {
    let observed = observe(&cluster.state);
    let set = Set::of(&cluster.state, &observed, &observed.volumes["data"]).unwrap();
    let nodes = work::targets(&cluster.state, &observed, &set);
    nodes.into_iter().map(|node| node.0).collect()
}

fn removals(cluster: &TestCluster) -> Vec<(u128, Action)> {
    let mut removals = work::removals(&cluster.state);
    removals.retain(|removal| removal.name == "data");
    removals
        .iter()
        .map(|own| (own.node.0, own.action))
        .collect()
}

/// Returns instants of the first copies that are this old.
fn instants(cluster: &TestCluster, age_ms: i64) -> Instants {
    let at = Timestamp(cluster.now.0 - age_ms);
    let instants = HOME
        .iter()
        .map(|(name, id)| ((*name).to_owned(), (CopyId(*id), at)));
    instants.collect()
}

fn begin<const N: usize>(
    cluster: &mut TestCluster,
    request: Request,
    offers: [(u128, Instants); N],
) -> Result<(), Message> {
    let offers = BTreeMap::from(offers.map(|(node, instants)| (NodeId(node), instants)));
    let (state, mut ids) = (cluster.state.clone(), 100..);
    let observed = observe(&state);
    let set = Set::of(&state, &observed, &observed.volumes["data"])?;
    let ids = &mut || ids.next().unwrap();
    let ops = promote::begin(
        &state,
        &observed,
        &set,
        (request, &offers),
        cluster.now,
        ids,
    )?;
    cluster.apply(ops);
    cluster.pass();
    Ok(())
}

/// Promotes with a recent instant on node2.
fn promote(cluster: &mut TestCluster, request: Request) -> Result<(), Message> {
    let offer = instants(cluster, 1_000);
    begin(cluster, request, [(2, offer)])
}

fn lose(cluster: &mut TestCluster, node: u128, silent_ms: u64) {
    cluster.set_silent_node(NodeId(node), NodeState::Down, silent_ms);
    cluster.pass();
}

/// Lets a node report that its standbys have become the volumes.
fn activate(cluster: &mut TestCluster, node: u128) {
    cluster.describe(NodeId(node), |node| node.standbys.clear());
    report(cluster, node, NEW);
}

fn last_move(cluster: &TestCluster) -> VolumeMove {
    cluster.state.volumes()["data"].last_move.clone().unwrap()
}

#[track_caller]
fn assert_refused(result: Result<(), Message>, part: &str) {
    let reason = result.unwrap_err();
    assert!(reason.contains(part), "{reason}");
}

#[test]
fn after_an_orderly_stop_only_a_move_or_a_user_continues_on_the_standby() {
    let (mut cluster, _) = database(1);
    let hand_overs = |it: &TestCluster| work::hand_overs(&it.state, &observe(&it.state), NodeId(1));
    cluster.describe(NodeId(1), |node| node.is_stopping = true);
    assert_eq!(hand_overs(&cluster), [("data".to_owned(), NodeId(2))]);
    cluster.describe(NodeId(2), |node| node.is_stopping = true);
    assert_eq!(hand_overs(&cluster), []);
    lose(&mut cluster, 1, STOPPED_MS);
    assert_refused(promote(&mut cluster, Request::AUTOMATIC), "orderly");
    promote(&mut cluster, MANUAL).unwrap();
}

#[test]
fn a_promotion_onto_a_drained_node_names_the_step_that_allows_it() {
    let (mut cluster, _) = database(1);
    lose(&mut cluster, 1, STOPPED_MS);
    cluster.set_availability(NodeId(2), Availability::Drain);
    let cure = "`clusterctl node update --availability active node2`";
    assert_refused(promote(&mut cluster, MANUAL), cure);
    cluster.set_availability(NodeId(2), Availability::Active);
    promote(&mut cluster, MANUAL).unwrap();
}

#[test]
fn files_that_an_earlier_release_has_kept_outside_the_volume_prevent_copies_without_them() {
    let (mut cluster, service) = database(1);
    let task = cluster.slot(service, 1).clone();
    let target = &cluster.state.template(&task).unwrap().container.mounts[0].target;
    let status = TaskStatus {
        slot_data: vec![format!("{target}/inner")],
        ..task.status.clone()
    };
    cluster.apply(vec![Op::SetTaskStatus {
        id: task.id,
        status,
    }]);
    let (state, home) = (cluster.state.clone(), NodeId(1));
    let observed = observe(&state);
    let parts = crate::volumes::backups::Parts::of(&state, &observed, "data", home, false);
    assert_refused(
        parts.obstacle(&state, &observed, home).map_or(Ok(()), Err),
        "service restart",
    );
    let group = moves::group(&state, &observed, "data", home);
    let nodes = [1, 3].map(|id| &*state.nodes()[&NodeId(id)]);
    assert_refused(
        moves::begin(&state, &observed, &group, nodes, &mut || 9).map(drop),
        "service restart",
    );
    lose(&mut cluster, 1, STOPPED_MS);
    assert_refused(
        promote(&mut cluster, Request::AUTOMATIC),
        "are outside volume data",
    );
}

#[test]
fn files_of_an_inner_volume_go_to_no_node_that_would_hide_them() {
    let (mut cluster, service) = database(1);
    let task = cluster.slot(service, 1).clone();
    let status = TaskStatus {
        has_inner_volume: true,
        ..task.status
    };
    cluster.apply(vec![Op::SetTaskStatus {
        id: task.id,
        status,
    }]);
    for node in [2, 3] {
        cluster.describe(NodeId(node), |it| it.level = api::model::LEVEL_0_2);
    }
    let state = cluster.state.clone();
    let observed = observe(&state);
    let group = moves::group(&state, &observed, "data", NodeId(1));
    let move_to = |to| {
        let nodes = [1, to].map(|id| &*state.nodes()[&NodeId(id)]);
        moves::begin(&state, &observed, &group, nodes, &mut || 9).map(drop)
    };
    assert_refused(move_to(3), "would hide");
    move_to(4).unwrap();
    lose(&mut cluster, 1, STOPPED_MS);
    assert_refused(promote(&mut cluster, Request::AUTOMATIC), "would hide");
}

#[test]
fn a_standby_leaves_an_unfit_node_and_is_deleted_only_after_its_successor_is_whole() {
    let (mut cluster, _) = database(1);
    assert_eq!(standbys(&cluster), ["2 Active"]);
    cluster.describe(NodeId(3), |node| node.level = LEVEL_0_2_PRE);
    cluster.set_availability(NodeId(2), Availability::Drain);
    cluster.settle();
    assert_eq!(standbys(&cluster), ["2 Spare", "4 Active"]);
    assert_eq!((targets(&cluster), removals(&cluster)), (vec![4], vec![]));
    report_standbys(&mut cluster, 4, HOME);
    assert_eq!(removals(&cluster), [(2, Action::Discard)]);
    lose(&mut cluster, 1, 3_000);
    assert_eq!(removals(&cluster), []);
    cluster.set_node(NodeId(1), NodeState::Ready);
    report_standbys(&mut cluster, 2, &[]);

    // Without a better node, the copy stays current where it is.
    cluster.set_availability(NodeId(4), Availability::Drain);
    cluster.settle();
    assert_eq!(standbys(&cluster), ["4 Active"]);
}

#[test]
fn a_standby_that_is_down_removed_or_full_gets_a_successor() {
    let (mut cluster, _) = database(1);
    lose(&mut cluster, 2, 60_000);
    assert_eq!(standbys(&cluster), ["2 Active"]);
    cluster.settle();
    assert_eq!(standbys(&cluster), ["2 Spare", "3 Active"]);
    cluster.apply(vec![Op::RemoveNode(NodeId(2))]);
    for (full, expected) in [(3, ["3 Spare", "4 Active"]), (4, ["3 Spare", "4 Active"])] {
        let mut volume = (*cluster.state.volumes()["data"]).clone();
        volume.standby_mut(NodeId(full)).unwrap().is_full = true;
        let mut log = (*cluster.state.volumes()["log"]).clone();
        log.standby_mut(NodeId(full)).unwrap().is_full = true;
        cluster.apply(vec![put(volume), put(log)]);
        cluster.settle();
        assert_eq!(standbys(&cluster), expected);
    }
}

#[test]
fn a_failover_waits_for_the_lease_and_takes_the_latest_whole_instant() {
    let (mut cluster, db) = database(3);
    assert_refused(promote(&mut cluster, MANUAL), "its node is not lost");
    lose(&mut cluster, 1, STOPPED_MS - 1);
    assert_refused(promote(&mut cluster, Request::AUTOMATIC), "not due");
    lose(&mut cluster, 1, STOPPED_MS);
    let mut mixed = instants(&cluster, 1);
    mixed.get_mut("log").unwrap().1.0 -= 1;
    let offers = [
        (2, instants(&cluster, 9_000)),
        (3, instants(&cluster, 5_000)),
        (4, mixed),
    ];
    begin(&mut cluster, Request::AUTOMATIC, offers).unwrap();
    let promotion = last_move(&cluster).promotion.unwrap();
    assert_eq!(promotion.at.since_ms(promotion.taken_at), 5_000);
    report(&mut cluster, 3, &NEW[..1]);
    assert_eq!(last_move(&cluster).step, MoveStep::Finishing);
    activate(&mut cluster, 3);
    // No round overwrites the later changes on node4.
    assert_eq!(
        (targets(&cluster), removals(&cluster)),
        (vec![2], vec![(4, Action::SetStandbyAside)])
    );
    report_standbys(&mut cluster, 4, &[]);
    assert_eq!(
        (cluster.nodes_of(db), targets(&cluster)),
        (vec![3], vec![2, 4])
    );

    // The old node neither runs nor sends its data, and becomes a standby once that is set aside.
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.settle();
    let rules = &retained(&cluster.state, [NodeId(1)].into_iter())[&NodeId(1)].volumes["data"];
    assert!(rules.is_closed && rules.standby_nodes.is_empty() && rules.moves_to.is_none());
    assert_eq!(removals(&cluster), [(1, Action::SetVolumeAside)]);
    report(&mut cluster, 1, &[]);
    assert_eq!(
        (cluster.nodes_of(db), targets(&cluster)),
        (vec![3], vec![1, 2, 4])
    );
}

#[test]
fn a_standby_that_doesnt_answer_during_a_promotion_is_set_aside() {
    let (mut cluster, _) = database(2);
    lose(&mut cluster, 1, STOPPED_MS);
    promote(&mut cluster, Request::AUTOMATIC).unwrap();
    activate(&mut cluster, 2);
    assert_eq!(removals(&cluster), [(3, Action::SetStandbyAside)]);
}

#[test]
fn a_manual_promotion_waits_for_the_lease_and_is_undone_if_the_node_returns() {
    let (mut cluster, db) = database(1);
    lose(&mut cluster, 1, 3_000);
    promote(&mut cluster, MANUAL).unwrap();
    assert_eq!(last_move(&cluster).step, MoveStep::Stopping);
    lose(&mut cluster, 1, STOPPED_MS);
    assert_eq!(last_move(&cluster).step, MoveStep::Finishing);
    cluster.set_node(NodeId(1), NodeState::Ready);
    activate(&mut cluster, 2);
    assert_eq!(
        last_move(&cluster).message,
        "node node1 is back with the data"
    );
    assert_eq!(cluster.nodes_of(db), [1]);
    let demotion = work::demotion(&cluster.state.volumes()["data"], NodeId(2));
    assert_eq!(demotion, Some(Action::Deactivate));
}

#[test]
fn a_promotion_that_was_undone_by_a_clock_that_was_ahead_delays_no_failover() {
    let (mut cluster, _) = database(2);
    let right = cluster.now;
    cluster.now = right.plus_ms(700 * 24 * 3_600_000);
    lose(&mut cluster, 1, 3_000);
    promote(&mut cluster, MANUAL).unwrap();
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.settle();
    assert_eq!(last_move(&cluster).step, MoveStep::Undone);
    cluster.now = right;
    lose(&mut cluster, 1, STOPPED_MS);
    let offer = instants(&cluster, 1_000);
    begin(&mut cluster, Request::AUTOMATIC, [(3, offer)]).unwrap();
}

#[test]
fn a_task_whose_start_is_reported_after_the_failover_doesnt_bring_its_slot_back() {
    let (mut cluster, db) = database(1);
    cluster.now = cluster.now.plus_ms(60_000);
    cluster.report(cluster.slot(db, 1).id, TaskState::Complete);
    cluster.update(db, |spec| spec.template.force += 1);
    cluster.pass();
    let unreported = cluster.slot(db, 1);
    assert_eq!(unreported.status.state, TaskState::Assigned);
    lose(&mut cluster, 1, STOPPED_MS);
    promote(&mut cluster, Request::AUTOMATIC).unwrap();
    // No task runs with the promoted copy before the old one is set aside.
    cluster.set_availability(NodeId(2), Availability::Pause);
    activate(&mut cluster, 2);
    cluster.set_node(NodeId(1), NodeState::Ready);
    cluster.report(unreported.id, TaskState::Shutdown);
    report(&mut cluster, 1, &[]);
    cluster.set_availability(NodeId(2), Availability::Active);
    cluster.settle();
    assert_eq!(cluster.nodes_of(db), [2]);
}

#[test]
fn a_restore_sets_the_standby_of_a_lost_volume_aside_and_lets_another_follow() {
    for (to, expected) in [
        (1, (vec![2], vec![])),
        (3, (vec![1], vec![(2, Action::SetStandbyAside)])),
    ] {
        let mut cluster = TestCluster::with_current_nodes(3);
        cluster.service(1, 1, with(["data"]));
        cluster.settle();
        report(&mut cluster, 1, &HOME[..1]);
        set_policy(&mut cluster, Some(StandbyPolicy::default()));
        report_standbys(&mut cluster, 2, &HOME[..1]);
        restores::begin(&mut cluster, Some(1), to);
        assert_eq!(targets(&cluster), []);
        restores::filled(&mut cluster);
        cluster.settle();
        restores::switched(&mut cluster, to);
        if to != 1 {
            assert!(removals(&cluster).contains(&(1, Action::SetVolumeAside)));
            report(&mut cluster, 1, &[]);
        }
        assert_eq!((targets(&cluster), removals(&cluster)), expected);
    }
}

#[test]
fn a_restore_sets_the_standby_of_an_emptied_or_missing_volume_aside() {
    let reports: [&[(&str, u128)]; 2] = [&[("data", 9), ("log", 8)], &HOME[1..]];
    for volumes in reports {
        let (mut cluster, _) = database(1);
        report(&mut cluster, 1, volumes);
        restores::begin(&mut cluster, Some(1), 1);
        restores::filled(&mut cluster);
        cluster.settle();
        restores::switched(&mut cluster, 1);
        assert_eq!(removals(&cluster), [(2, Action::SetStandbyAside)]);
    }
}

#[test]
fn a_report_during_the_switch_of_a_restore_costs_no_standby() {
    let reports: [&[(&str, u128)]; 2] = [&[("data", 9), ("log", 8)], &HOME[1..]];
    for volumes in reports {
        let (mut cluster, _) = database(1);
        restores::begin(&mut cluster, Some(1), 1);
        restores::filled(&mut cluster);
        cluster.settle();
        report(&mut cluster, 1, volumes);
        restores::switched(&mut cluster, 1);
        assert_eq!(removals(&cluster), []);
    }
}

#[test]
fn the_download_of_a_restore_holds_up_no_failover() {
    let (mut cluster, _) = database(1);
    restores::begin(&mut cluster, Some(1), 1);
    lose(&mut cluster, 1, STOPPED_MS);
    promote(&mut cluster, Request::AUTOMATIC).unwrap();
}

#[test]
fn a_node_of_an_earlier_release_gets_no_rounds() {
    let (mut cluster, _) = database(1);
    cluster.describe(NodeId(1), |node| node.level = LEVEL_0_2_PRE);
    cluster.settle();
    assert_eq!((targets(&cluster), removals(&cluster)), (vec![], vec![]));
}

#[test]
fn a_removed_machine_that_joins_again_gets_no_task_with_its_old_data() {
    let (mut cluster, db) = database(1);
    lose(&mut cluster, 1, 3_000);
    cluster.apply(vec![Op::RemoveNode(NodeId(1))]);
    cluster.settle();
    assert!(cluster.message(db, 1).contains("volume promote data"));
    promote(&mut cluster, Request::AUTOMATIC).unwrap();
    activate(&mut cluster, 2);
    cluster.node(9);
    report(&mut cluster, 9, HOME);
    assert_eq!(cluster.nodes_of(db), [2]);
    assert_eq!(removals(&cluster), [(9, Action::SetVolumeAside)]);
}

#[test]
fn lost_files_are_a_reason_to_promote_also_after_the_service_is_gone() {
    let (mut cluster, db) = database(1);
    report(&mut cluster, 1, &HOME[1..]);
    assert_eq!(targets(&cluster), []);
    promote(&mut cluster, Request::AUTOMATIC).unwrap();
    cluster.settle();
    activate(&mut cluster, 2);
    assert_eq!(cluster.nodes_of(db), [2]);

    let (mut cluster, db) = database(1);
    cluster.apply(vec![Op::RemoveService(db), Op::RemoveStack("s".into())]);
    cluster.settle();
    assert_eq!(standbys(&cluster), ["2 Active"]);
    report(&mut cluster, 1, &[]);
    let db = cluster.service(1, 1, with(["data"]));
    cluster.settle();
    assert!(cluster.message(db, 1).contains("volume promote data"));
}

#[test]
fn the_volumes_of_a_removed_stack_are_promoted_together() {
    let (mut cluster, db) = database(1);
    cluster.apply(vec![Op::RemoveService(db), Op::RemoveStack("s".into())]);
    cluster.settle();
    lose(&mut cluster, 1, STOPPED_MS);
    promote(&mut cluster, MANUAL).unwrap();
    let log = cluster.state.volumes()["log"].last_move.as_ref();
    assert_eq!(log.map(|own| own.id), Some(last_move(&cluster).id));
}

#[test]
fn a_replaced_volume_overwrites_its_standby_only_if_a_user_has_replaced_it() {
    let (mut cluster, _) = database(1);
    report(&mut cluster, 1, &[("data", 9), ("log", 8)]);
    assert_eq!((targets(&cluster), removals(&cluster)), (vec![], vec![]));
    let mut volume = (*cluster.state.volumes()["data"]).clone();
    volume.replace_data(CopyId(9));
    cluster.apply(vec![put(volume)]);
    assert_eq!(targets(&cluster), [2]);

    // Until the next round, a failover would undo the restore.
    lose(&mut cluster, 1, STOPPED_MS);
    assert_refused(
        promote(&mut cluster, Request::AUTOMATIC),
        "before the volume was replaced",
    );
    promote(&mut cluster, MANUAL).unwrap();
}

#[test]
fn standbys_go_with_the_key_or_the_volume_and_other_data_is_set_aside() {
    let (mut cluster, _) = database(1);
    set_policy(&mut cluster, None);
    assert_eq!(removals(&cluster), [(2, Action::Discard)]);

    let (mut cluster, _) = database(1);
    report(&mut cluster, 1, &[("data", 9), ("log", 8)]);
    set_policy(&mut cluster, None);
    assert_eq!(removals(&cluster), [(2, Action::SetStandbyAside)]);

    let (mut cluster, db) = database(1);
    cluster.apply(vec![Op::RemoveService(db), Op::RemoveStack("s".into())]);
    cluster.settle();
    assert_eq!(removals(&cluster), []);
    cluster.describe(NodeId(1), |node| node.removed_volumes = vec![CopyId(7)]);
    report(&mut cluster, 1, &HOME[1..]);
    assert_eq!(removals(&cluster), [(2, Action::Discard)]);
    report_standbys(&mut cluster, 2, &HOME[1..]);
    assert!(!cluster.state.volumes().contains_key("data"));
}

#[test]
fn a_removal_on_another_node_deletes_no_standby() {
    let (mut cluster, db) = database(2);
    cluster.apply(vec![Op::RemoveService(db), Op::RemoveStack("s".into())]);
    cluster.settle();
    cluster.describe(NodeId(2), |node| node.removed_volumes = vec![CopyId(7)]);
    report(&mut cluster, 2, &HOME[..1]);
    assert_eq!(removals(&cluster), []);
}

#[test]
fn no_failover_is_automatic_if_it_could_do_harm() {
    let lost = |change: &dyn Fn(&mut TestCluster, ServiceId)| {
        let (mut cluster, db) = database(1);
        change(&mut cluster, db);
        cluster.settle();
        lose(&mut cluster, 1, STOPPED_MS);
        cluster
    };
    let refusal = |mut cluster: TestCluster| promote(&mut cluster, Request::AUTOMATIC);
    assert_refused(
        refusal(lost(&|cluster, db| cluster.scale(db, 0))),
        "not due",
    );
    let with_writer = lost(&|cluster, _| {
        cluster.service(2, 1, with(["log"]));
    });
    assert_refused(refusal(with_writer), "svc2.1 isn't exclusive");

    let mut cluster = lost(&|_, _| {});
    let old = instants(&cluster, 3_600_001);
    let refused = begin(&mut cluster, Request::AUTOMATIC, [(2, old)]);
    assert_refused(refused, "lacks more than 1h of changes");

    let mut cluster = lost(&|_, _| {});
    report_standbys(&mut cluster, 4, HOME);
    let claimed = instants(&cluster, 1);
    let refused = begin(&mut cluster, Request::AUTOMATIC, [(4, claimed)]);
    assert_refused(refused, "unknown origin");

    // The state is from a backup, and the volume has continued on node3 since.
    cluster.apply(after_recovery(&cluster.state));
    report(&mut cluster, 3, NEW);
    let now = cluster.now;
    cluster.describe(NodeId(3), |node| {
        node.volume_reports.get_mut("data").unwrap().written_at = now.plus_ms(1);
    });
    assert_refused(refusal(cluster), "node3 has another copy of volume data");
}

#[test]
fn replicas_with_their_own_copies_and_global_services_get_no_standby() {
    let reason = |cluster: &TestCluster| {
        let observed = observe(&cluster.state);
        Set::of(&cluster.state, &observed, &observed.volumes["data"]).map(drop)
    };
    let (mut cluster, db) = database(1);
    cluster.scale(db, 2);
    cluster.settle();
    assert_refused(reason(&cluster), "is on several nodes");
    assert_eq!(removals(&cluster), []);
    let (mut cluster, _) = database(1);
    cluster.global(2, with(["log"]));
    assert_refused(reason(&cluster), "the global service svc2");
    let (mut cluster, _) = database(1);
    cluster.describe(NodeId(1), |node| {
        node.plugin_volumes.insert("log".into(), "rclone".into());
    });
    assert_refused(reason(&cluster), "the plugin rclone");
}

/// Starts a move to the standby on node 2.
fn begin_move(cluster: &mut TestCluster) {
    let (state, mut ids) = (cluster.state.clone(), 100..);
    let observed = observe(&state);
    let group = moves::group(&state, &observed, "data", NodeId(1));
    let nodes = [1, 2].map(|node| &*state.nodes()[&NodeId(node)]);
    let ops = moves::begin(&state, &observed, &group, nodes, &mut || {
        ids.next().unwrap()
    });
    cluster.apply(ops.unwrap());
}

#[test]
fn a_move_waits_for_its_target_but_holds_up_no_failover() {
    for (lost, step) in [(2, MoveStep::Copying), (1, MoveStep::Undone)] {
        let (mut cluster, _) = database(1);
        begin_move(&mut cluster);
        lose(&mut cluster, lost, 5_000);
        assert_eq!(last_move(&cluster).step, step);
    }
}

#[test]
fn after_a_move_to_the_standby_the_old_node_is_the_standby() {
    let (mut cluster, db) = database(1);
    begin_move(&mut cluster);
    assert!(last_move(&cluster).uses_standby && targets(&cluster).is_empty());
    let stopping = moves::enter(
        &observe(&cluster.state),
        CopyId(100),
        MoveStep::Stopping,
        "",
    );
    cluster.apply(stopping.into_iter().map(put).collect());
    cluster.settle();
    activate(&mut cluster, 2);
    assert_eq!(
        (cluster.nodes_of(db), standbys(&cluster)),
        (vec![2], vec!["1 Active".to_owned()])
    );
    let demotion = work::demotion(&cluster.state.volumes()["data"], NodeId(1));
    assert_eq!(demotion, Some(Action::Demote));
}

#[test]
fn the_source_receives_the_limits_and_the_guard_from_the_leader() {
    let (cluster, _) = database(1);
    let list = &retained(&cluster.state, [NodeId(1)].into_iter())[&NodeId(1)];
    let rules = ["data", "log"].map(|name| {
        let rules = &list.volumes[name];
        (
            rules.standby_policy.map(|own| own.every_ms),
            rules.is_guarded,
        )
    });
    assert_eq!(rules, [(Some(60_000), true), (Some(60_000), false)]);
}
