use crate::deploy::{Author, Rollback, backup_all, plan, rollback};
use crate::garbage_collection;
use crate::testing::{self, apply, new_id, two_nodes};
use api::model::{Repository, ServiceSpec, StackSpec, Timestamp};
use api::state::State;

const NOW: Timestamp = Timestamp(5);

const SHOP: &str = "
services:
  web: {image: 'web:VERSION', scale: 0}
  db:
    image: 'db:VERSION'
    scale: 0
    profiles: [production]
    depends_on: {web: {condition: service_started, restart: true}}
    ports: ['5432:5432']
    networks: [back]
    secrets: [key]
    volumes: ['data:/data']
networks: {back: }
secrets: {key: {content: 'VERSION'}}
volumes: {data: }
x-backup-all: {to: offsite, schedule: '@daily'}";

/// Reads a file, with or without its profile.
fn file(state: &State, text: &str, version: &str, is_active: bool) -> StackSpec {
    let mut text = text.replace("VERSION", version);
    if is_active {
        text = text.replace("[production]", "[]");
    }
    let mut stack = testing::stack("shop", &text);
    backup_all::expand(state, &mut stack).unwrap();
    stack
}

fn deploy(state: &mut State, stack: &StackSpec) {
    testing::deploy(state, stack, "");
    let garbage = garbage_collection::all(state, NOW);
    apply(state, garbage);
}

fn shop() -> State {
    let mut state = two_nodes();
    let repository = Repository {
        name: "offsite".into(),
        ..Repository::default()
    };
    apply(
        &mut state,
        vec![api::state::Op::PutRepository(Box::new(repository))],
    );
    let first = file(&state, SHOP, "1", true);
    deploy(&mut state, &first);
    state
}

fn spec(state: &State, name: &str) -> Option<ServiceSpec> {
    let service = state.service_by_name(name)?;
    state.stays(service).then(|| service.spec.clone())
}

#[test]
fn a_deploy_and_its_rollback_leave_the_services_of_an_inactive_profile_as_they_are() {
    let mut state = shop();
    let db = spec(&state, "shop_db");
    let policies = state.stacks()["shop"].policies.clone();
    assert!(policies["shop_data"].backup.is_some());

    let second = file(&state, SHOP, "2", false);
    deploy(&mut state, &second);
    let web = spec(&state, "shop_web").unwrap();
    assert_eq!(web.template.container.image, "web:2");
    assert_eq!(spec(&state, "shop_db"), db);
    assert_eq!(state.stacks()["shop"].policies, policies);
    assert!(state.network_by_name("shop_back").is_some());
    let release = state.applied_releases("shop").next().unwrap();
    assert_eq!(release.service("shop_db"), db.as_ref());

    let (ops, _) = plan(&state, &second, &Author::default(), NOW, new_id).unwrap();
    assert!(ops.is_empty(), "{ops:?}");

    let request = Rollback {
        stack: "shop",
        ..Rollback::default()
    };
    let (_, reply) = rollback(&state, &request, &Author::default(), NOW, new_id).unwrap();
    assert!(reply.removed.is_empty() && reply.created.is_empty());
}

#[test]
fn a_service_that_has_left_the_file_is_removed() {
    let mut state = shop();
    let second = file(&state, &SHOP.replace("  db:\n", "  other:\n"), "1", false);
    deploy(&mut state, &second);
    assert_eq!(spec(&state, "shop_db"), None);
    assert_eq!(spec(&state, "shop_other"), None);
}

#[test]
fn a_successor_of_a_kept_service_is_refused() {
    let state = shop();
    for (keys, object) in [
        ("ports: ['5432:1']", "port 5432"),
        ("volumes: ['data:/data']", "volume shop_data"),
    ] {
        let text = SHOP.replace("scale: 0}", &format!("scale: 0, {keys}}}"));
        let stack = file(&state, &text, "1", false);
        let refusal = plan(&state, &stack, &Author::default(), NOW, new_id).unwrap_err();
        let text = refusal.text.to_string();
        assert!(text.contains(object) && text.contains("--prune"), "{text}");
    }
}
