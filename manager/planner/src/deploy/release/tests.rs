//! Releases and rollbacks. Services with 0 replicas work at once, and those with 1 never: no task runs here.

use super::super::{Author, Rollback, plan, rollback};
use crate::garbage_collection;
use crate::testing::{self, apply, cluster_state};
use api::model::*;
use api::proto::DeployStackReply;
use api::state::{Op, State};

const NOW: Timestamp = Timestamp(5);

fn cluster() -> State {
    let mut state = cluster_state();
    apply(&mut state, vec![Op::RaiseLevel(LEVEL)]);
    state
}

/// Returns a stack whose services have the image `app:VERSION`, and a secret with that version.
fn file(version: u32, replicas: u32, names: &[&str]) -> StackSpec {
    let mut secret = testing::payload(1, "shop_key");
    secret.spec.stack = Some("shop".into());
    secret.spec.data = version.to_string().into_bytes().into();
    let service = |name: &&str| {
        let mut spec = testing::service(1, &format!("shop_{name}")).spec;
        (spec.stack, spec.job) = (Some("shop".into()), *name == "migrate");
        spec.mode.scale(replicas);
        spec.template.container.image = format!("app:{version}");
        let service = StackService {
            spec,
            payloads: vec![testing::reference(&secret).file],
            ..StackService::default()
        };
        (service.spec.name.clone(), service)
    };
    StackSpec {
        name: "shop".into(),
        services: names.iter().map(service).collect(),
        payloads: vec![secret.spec.clone()],
        ..StackSpec::default()
    }
}

fn commit(state: &mut State, (ops, reply): (Vec<Op>, DeployStackReply)) -> DeployStackReply {
    apply(state, ops);
    let swept = garbage_collection::all(state, NOW);
    apply(state, swept);
    reply
}

fn deploy(state: &mut State, file: &StackSpec) -> DeployStackReply {
    let planned = plan(state, file, &Author::default(), NOW, crate::testing::new_id);
    commit(state, planned.unwrap())
}

fn roll_back(state: &mut State, to: Option<u32>) -> Result<DeployStackReply, String> {
    let request = Rollback {
        with_data: false,
        stack: "shop",
        to,
        show_values: false,
        ..Rollback::default()
    };
    let planned = rollback(
        state,
        &request,
        &Author::default(),
        NOW,
        crate::testing::new_id,
    );
    Ok(commit(
        state,
        planned.map_err(|refusal| refusal.text.to_string())?,
    ))
}

fn numbers(state: &State) -> Vec<u32> {
    state.releases("shop").map(|it| it.content.number).collect()
}

fn service<'a>(state: &'a State, name: &str) -> &'a Service {
    state.service_by_name(name).unwrap()
}

#[test]
fn ten_releases_and_the_last_that_worked_are_kept_with_their_secrets() {
    let mut state = cluster();
    deploy(&mut state, &file(1, 0, &["web"]));
    assert_eq!(deploy(&mut state, &file(1, 0, &["web"])).release, None);
    for version in 2..=30 {
        let reply = deploy(&mut state, &file(version, 1, &["web"]));
        assert_eq!(reply.release, Some(version));
    }
    assert_eq!(numbers(&state), Vec::from_iter((21..=30).rev().chain([1])));
    assert_eq!(state.payloads().len(), 11);
    assert!(
        roll_back(&mut state, Some(5))
            .unwrap_err()
            .contains("keeps no release 5")
    );
    assert_eq!(roll_back(&mut state, None).unwrap().restores, Some(1));
    let file = &service(&state, "shop_web").spec.template.payloads[0];
    assert_eq!(state.payloads()[&file.payload].spec.data.as_bytes(), b"1");
    let (removal, _) = crate::stacks::removal(&state, "shop").unwrap();
    commit(&mut state, (removal, DeployStackReply::default()));
    assert_eq!((numbers(&state).len(), state.payloads().len()), (0, 0));
}

#[test]
fn a_removed_stack_returns_with_its_releases_and_secrets_for_two_days() {
    use super::super::removed_stack::{keep, revive};
    let mut state = cluster();
    for (version, replicas) in [(1, 0), (2, 0), (3, 1)] {
        deploy(&mut state, &file(version, replicas, &["web"]));
    }
    let (mut removal, _) = crate::stacks::removal(&state, "shop").unwrap();
    removal.extend(keep(&state, "shop", NOW));
    commit(&mut state, (removal, DeployStackReply::default()));
    assert!(state.payloads().is_empty());
    let removed = state.record::<RemovedStack>("shop").unwrap();
    let first_at = removed.content.releases[2].created_at;
    let [soon, late] = [47, 49].map(|hours| removed.meta.updated_at.plus_ms(hours * 3_600_000));
    assert_eq!(garbage_collection::all(&state, soon), []);
    assert_eq!(
        garbage_collection::all(&state, late),
        [Op::remove_record::<RemovedStack>("shop")]
    );

    let (_, mut state) = revive(&state, "shop", soon).unwrap();
    assert_eq!(
        state.releases("shop").next_back().unwrap().meta.created_at,
        first_at
    );
    assert_eq!(roll_back(&mut state, None).unwrap().restores, Some(2));
    let file = &service(&state, "shop_web").spec.template.payloads[0];
    assert_eq!(state.payloads()[&file.payload].spec.data.as_bytes(), b"2");
    assert_eq!(revive(&state, "shop", soon).unwrap().0, []);
}

#[test]
fn a_removed_stack_returns_with_a_change_by_hand() {
    use super::super::removed_stack::{keep, revive};
    let mut state = cluster();
    deploy(&mut state, &file(1, 0, &["web"]));
    let changed = &file(2, 0, &["web"]).services["shop_web"];
    let revision = service(&state, "shop_web").meta.revision;
    let ops = crate::deploy::single(&state, changed, Some(revision), NOW, crate::testing::new_id);
    apply(&mut state, ops.unwrap());
    let (mut removal, _) = crate::stacks::removal(&state, "shop").unwrap();
    removal.extend(keep(&state, "shop", NOW));
    commit(&mut state, (removal, DeployStackReply::default()));
    let (_, mut state) = revive(&state, "shop", NOW).unwrap();
    roll_back(&mut state, None).unwrap();
    assert_eq!(
        service(&state, "shop_web").spec.template.container.image,
        "app:2"
    );
}

#[test]
fn each_further_rollback_goes_further_back() {
    let mut state = cluster();
    for version in 1..=3 {
        deploy(&mut state, &file(version, 0, &["web"]));
    }
    for version in [2, 1] {
        roll_back(&mut state, None).unwrap();
        let image = &service(&state, "shop_web").spec.template.container.image;
        assert_eq!(*image, format!("app:{version}"));
    }
    assert!(roll_back(&mut state, None).unwrap_err().contains("--to"));
}

#[test]
fn a_rollback_after_a_change_by_hand_returns_to_the_newest_release() {
    let mut state = cluster();
    deploy(&mut state, &file(1, 0, &["web"]));
    deploy(&mut state, &file(2, 0, &["web"]));
    let changed = &file(3, 0, &["web"]).services["shop_web"];
    let revision = service(&state, "shop_web").meta.revision;
    let ops = crate::deploy::single(&state, changed, Some(revision), NOW, crate::testing::new_id);
    apply(&mut state, ops.unwrap());
    for version in [2, 1] {
        assert_eq!(roll_back(&mut state, None).unwrap().restores, Some(version));
    }
}

#[test]
fn a_rollback_restores_services_and_runs_no_job() {
    let mut state = cluster();
    deploy(&mut state, &file(1, 1, &["web", "migrate", "old"]));
    deploy(&mut state, &file(2, 1, &["web", "migrate", "new"]));
    let (scaling, _) = crate::services::scaling(&state, "shop_web", 7).unwrap();
    apply(&mut state, scaling);
    let reply = roll_back(&mut state, Some(1)).unwrap();
    assert_eq!(reply.created, ["service shop_old"]);
    assert_eq!(reply.removed, ["service shop_new"]);
    let wanted = ["web", "migrate", "old"];
    let wanted = wanted.map(|name| state.desired_tasks(service(&state, &format!("shop_{name}"))));
    assert_eq!(wanted, [7, 0, 1]);
    let job = service(&state, "shop_migrate");
    assert_eq!(job.spec.template.container.image, "app:1");
}

#[test]
fn the_first_deploy_after_an_upgrade_records_the_stack_as_it_was() {
    let mut state = cluster_state();
    apply(&mut state, vec![Op::RaiseLevel(LEVEL_0_2)]);
    assert_eq!(deploy(&mut state, &file(1, 0, &["web"])).release, None);
    assert!(roll_back(&mut state, None).unwrap_err().contains("upgrade"));
    apply(&mut state, vec![Op::RaiseLevel(LEVEL)]);
    assert_eq!(deploy(&mut state, &file(2, 1, &["web"])).release, Some(2));
    assert_eq!(roll_back(&mut state, None).unwrap().restores, Some(1));
}

#[test]
fn changes_by_other_commands_are_recorded_before_a_deploy_replaces_them() {
    let mut state = cluster();
    deploy(&mut state, &file(1, 0, &["web"]));
    let web = service(&state, "shop_web").clone();
    let mut spec = Box::new(web.spec);
    spec.template.container.image = "app:by-hand".into();
    let update = Op::UpdateService {
        id: web.id,
        spec,
        vips: web.vips,
        at_revision: web.meta.revision,
        update: None,
    };
    apply(&mut state, vec![update]);
    deploy(&mut state, &file(2, 1, &["web"]));
    assert_eq!(roll_back(&mut state, None).unwrap().restores, Some(2));
    let image = &service(&state, "shop_web").spec.template.container.image;
    assert_eq!(image, "app:by-hand");
}

#[test]
fn prune_leaves_the_volume_of_a_service_that_only_a_release_has() {
    let mut state = cluster();
    let mut first = file(1, 0, &["web", "db"]);
    let db = &mut first.services.get_mut("shop_db").unwrap().spec;
    db.template.container.mounts = vec![testing::mount(MountSource::Volume("data".into()))];
    deploy(&mut state, &first);
    deploy(&mut state, &file(2, 0, &["web"]));
    let kept = scheduler::volumes::observe(&state).demand.for_rollback;
    assert_eq!(Vec::from_iter(kept), ["data"]);
}
