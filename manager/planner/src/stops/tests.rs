//! Stops beside deploys, releases, roles and findings. No task runs here unless a test adds it.

use super::*;
use crate::admit::{Caller, admit};
use crate::deploy::{self, Rollback};
use crate::findings::health::Severities;
use crate::testing::{self, apply, two_nodes};
use api::model::{Health, LEVEL_0_6, ReleaseResult, StackSpec};

const NOW: Timestamp = Timestamp(5);

fn file(version: u32) -> StackSpec {
    let text = format!(
        "services:
  web: {{image: 'app:{version}', container_name: front, x-routes: ['http://shop.test -> 80']}}
  agent: {{image: agent, deploy: {{mode: global}}}}
  worker: {{image: worker, deploy: {{replicas: 2}}}}
  cron: {{image: cron, deploy: {{x-schedule: '@daily'}}}}"
    );
    testing::stack("shop", &text)
}

fn stop(state: &mut State) {
    let services = select(state, Some("shop"), &[]).unwrap();
    let (ops, _) = stopping(state, &services, &ServiceStop::default(), NOW).unwrap();
    apply(state, ops);
}

fn stopped_shop() -> State {
    let mut state = two_nodes();
    testing::deploy(&mut state, &file(1), "");
    stop(&mut state);
    state
}

fn stopped(state: &State) -> usize {
    let services = state.services().values();
    services.filter(|service| service.is_stopped()).count()
}

fn result(state: &State) -> ReleaseResult {
    state.releases("shop").next().unwrap().content.result
}

#[test]
fn a_stop_ends_the_open_release_without_a_verdict_and_raises_no_finding() {
    let state = stopped_shop();
    assert_eq!(result(&state), ReleaseResult::Replaced);
    let later = Timestamp(86_400_000);
    for service in state.services().values() {
        assert_eq!(
            crate::findings::services::findings(&state, service, later),
            []
        );
        assert_eq!(Severities::of(&[]).health(service), Health::Stopped);
    }
}

#[test]
fn only_a_users_deploy_starts_stopped_services_and_says_so_each_time() {
    let mut state = stopped_shop();
    testing::deploy(&mut state, &file(2), "c0ffee");
    assert_eq!(
        (stopped(&state), result(&state)),
        (4, ReleaseResult::Succeeded)
    );

    let request = Rollback {
        stack: "shop",
        to: Some(1),
        ..Rollback::default()
    };
    let author = deploy::Author::default();
    let (mut ops, _) =
        deploy::rollback(&state, &request, &author, NOW, crate::testing::new_id).unwrap();
    let remarks = admit(&state, &mut ops, Caller::ADMIN, NOW).unwrap();
    assert!(
        remarks
            .iter()
            .any(|line| line.contains("shop_web stays stopped")),
        "{remarks:?}"
    );
    apply(&mut state, ops);
    assert_eq!(stopped(&state), 4);

    let (ops, reply) =
        deploy::plan(&state, &file(1), &author, NOW, crate::testing::new_id).unwrap();
    apply(&mut state, ops);
    assert_eq!(stopped(&state), 0);
    let remark = reply
        .remarks()
        .into_iter()
        .find(|line| line.contains("stopped"))
        .unwrap();
    let known = &state.releases("shop").next().unwrap().content.notices;
    assert!(!known.contains(&api::model::notice_digest(remark.lasting_text())));
}

#[test]
fn a_service_that_a_commit_adds_to_a_stopped_stack_is_stopped() {
    for (commit, is_stopped) in [("c0ffee", true), ("", false)] {
        let mut state = stopped_shop();
        let mut larger = file(1);
        let added = testing::stack("shop", "services: {cache: {image: cache}}");
        larger.services.extend(added.services);
        testing::deploy(&mut state, &larger, commit);
        assert_eq!(state.is_stopped("shop_cache"), is_stopped);
    }
}

#[test]
fn a_partial_deploy_starts_only_its_services() {
    let mut state = stopped_shop();
    let mut partial = file(1);
    partial.only.extend(["shop_web".to_owned()]);
    testing::deploy(&mut state, &partial, "");
    assert_eq!(stopped(&state), 3);
}

#[test]
fn a_service_is_selected_by_its_names_and_never_by_an_id() {
    let mut state = stopped_shop();
    let find = |state: &State, name: &str| {
        let found = select(state, None, &[name.to_owned()]);
        found.map(|services| services[0].spec.name.clone()).ok()
    };
    let id = state.service_by_name("shop_web").unwrap().id.to_string();
    assert_eq!(find(&state, "front").as_deref(), Some("shop_web"));
    assert_eq!(find(&state, "shop-cron-1").as_deref(), Some("shop_cron"));
    for name in [&id[..2], "shop-worker-1", "shop_web.1"] {
        assert_eq!(find(&state, name), None, "{name}");
    }
    let other = testing::web_stack("blog", "container_name: front", "");
    testing::deploy(&mut state, &other, "");
    assert_eq!(find(&state, "front"), None, "two services have that name");
}

#[test]
fn an_operator_neither_suspends_nor_resumes_a_job() {
    let state = stopped_shop();
    let operator = Caller {
        may_run_jobs: false,
        ..Caller::ADMIN
    };
    for (name, is_allowed) in [("shop_web", true), ("shop_cron", false)] {
        let services = select(&state, None, &[name.to_owned()]).unwrap();
        let (mut ops, _) = starting(&state, &services, NOW);
        assert_eq!(
            admit(&state, &mut ops, operator, NOW).is_ok(),
            is_allowed,
            "{name}"
        );
    }
}

#[test]
fn beside_an_earlier_manager_nothing_new_is_stored() {
    let mut state = testing::state_of(vec![Op::RaiseLevel(LEVEL_0_6)]);
    let file = testing::web_stack("shop", "container_name: front, expose: [80]", "");
    testing::deploy(&mut state, &file, "");
    let before = state.service_by_name("shop_web").unwrap().clone();
    assert!(before.spec.container_name.is_none() && before.spec.expose.is_empty());
    assert!(
        stopping(
            &state,
            std::slice::from_ref(&before),
            &ServiceStop::default(),
            NOW
        )
        .is_err()
    );

    apply(&mut state, vec![Op::RaiseLevel(api::model::LEVEL)]);
    testing::deploy(&mut state, &file, "");
    let after = state.service_by_name("shop_web").unwrap();
    assert_eq!(after.spec.container_name.as_deref(), Some("front"));
    assert_eq!(after.template_revision, before.template_revision);
}
