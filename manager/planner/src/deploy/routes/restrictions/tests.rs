use crate::deploy::{Author, plan, single};
use crate::dispatch::core::Core;
use crate::testing::{self, apply, new_id, web_stack};
use api::model::{LEVEL, LEVEL_0_7, NodeId, StackService, Timestamp};
use api::state::{Op, State};

const NOW: Timestamp = Timestamp(5);
const SITE: &str = "{url: 'http://a.test', port: 80, allow: 10.0.0.0/8, basic_auth: users}";
const EXPORT: &str = "{url: 'http://a.test/export', port: 80}";
const SECRETS: &str = "secrets: {users: {content: 'a:{SHA}hvfkN/qlp/zhXR3cuerq6jd2Z7g='}}";

fn cluster(level: u32) -> State {
    let mut node = testing::node(1, "node1");
    node.description.level = LEVEL;
    testing::state_of(vec![Op::CreateNode(Box::new(node)), Op::RaiseLevel(level)])
}

fn deploy(state: &mut State, stack: &str, routes: &[&str]) -> Result<(), String> {
    let keys = format!("scale: 0, x-routes: [{}]", routes.join(", "));
    let file = web_stack(stack, &keys, SECRETS);
    let planned = plan(state, &file, &Author::default(), NOW, new_id);
    let (ops, _) = planned.map_err(|refusal| refusal.text.to_string())?;
    apply(state, ops);
    Ok(())
}

/// Changes a service as `service update` does.
fn update(state: &mut State, name: &str, change: impl FnOnce(&mut StackService)) {
    let stored = state.service_by_name(name).unwrap().clone();
    let mut service = StackService {
        spec: stored.spec.clone(),
        ..StackService::default()
    };
    service.spec.template.networks.clear();
    change(&mut service);
    let ops = single(state, &service, Some(stored.meta.revision), NOW, new_id);
    apply(state, ops.unwrap());
}

/// Returns the route for a path as a proxy receives it.
fn served(state: &State, path: &str) -> api::proto::Route {
    let table = Core::default().open(state, NodeId(1)).routes.unwrap();
    let mut routes = table.routes.into_iter().filter_map(|served| served.route);
    routes.find(|route| route.path == path).unwrap()
}

fn is_open(state: &State, path: &str) -> bool {
    let route = served(state, path);
    route.allow.is_empty() && route.basic_auth.is_none()
}

/// Returns a cluster in which release 0.7.0 has stored `EXPORT` below `SITE`.
fn stored_open_route(level: u32) -> State {
    let mut state = cluster(LEVEL_0_7);
    deploy(&mut state, "shop", &[SITE]).unwrap();
    let stored = state.service_by_name("shop_web").unwrap().clone();
    let mut spec = Box::new(stored.spec.clone());
    spec.routes
        .push(api::syntax::route::short("http://a.test/export -> 80").unwrap());
    let update = Op::UpdateService {
        id: stored.id,
        spec,
        vips: stored.vips.clone(),
        at_revision: stored.meta.revision,
        update: None,
    };
    apply(&mut state, vec![update]);
    if level > LEVEL_0_7 {
        apply(&mut state, vec![Op::RaiseLevel(level)]);
    }
    state
}

#[test]
fn a_path_follows_the_rules_of_its_site_in_another_stack_unless_it_is_public() {
    let mut state = cluster(LEVEL);
    let hook = "{url: 'http://a.test/hook', port: 80, public: true}";
    let lan = "{url: 'http://a.test/lan', port: 80, allow: 10.1.0.0/16}";
    deploy(&mut state, "api", &[EXPORT, hook, lan]).unwrap();
    assert!(is_open(&state, "/export"));

    deploy(&mut state, "shop", &[SITE]).unwrap();
    let users = served(&state, "").basic_auth;
    assert_eq!(served(&state, "/export").allow, ["10.0.0.0/8"]);
    assert_eq!(served(&state, "/export").basic_auth, users);
    assert_eq!(served(&state, "/lan").allow, ["10.1.0.0/16"]);
    assert_eq!(served(&state, "/lan").basic_auth, users);
    assert!(is_open(&state, "/hook"));

    update(&mut state, "api_web", |service| {
        let added = api::syntax::route::short("http://a.test/new -> 80");
        service.spec.routes.push(added.unwrap());
    });
    assert_eq!(served(&state, "/new").basic_auth, users);
}

#[test]
fn a_path_asks_the_login_service_of_its_sites_stack() {
    let mut state = cluster(LEVEL);
    let site = "{url: 'http://a.test', port: 80, forward_auth: 'http://web:81/check'}";
    deploy(&mut state, "shop", &[site]).unwrap();
    deploy(&mut state, "api", &[EXPORT]).unwrap();
    let checker = served(&state, "/export").forward_auth.unwrap();
    assert_eq!(checker.service, "shop_web");
}

#[test]
fn a_stored_open_path_stays_open_until_its_file_says_which_is_meant() {
    for (public, stays_open) in [("true", true), ("false", false)] {
        let mut state = stored_open_route(LEVEL);
        update(&mut state, "shop_web", |service| {
            service.spec.template.force += 1;
        });
        assert!(is_open(&state, "/export"));

        let refusal = deploy(&mut state, "shop", &[SITE, EXPORT]).unwrap_err();
        assert!(
            refusal.contains("without the allow and basic_auth of http://a.test"),
            "{refusal}"
        );

        let decided = EXPORT.replace('}', &format!(", public: {public}}}"));
        deploy(&mut state, "shop", &[SITE, &decided]).unwrap();
        assert_eq!(is_open(&state, "/export"), stays_open);
    }
}

#[test]
fn no_new_path_is_opened_while_a_manager_is_too_old_for_inheritance() {
    let mut state = stored_open_route(LEVEL_0_7);
    deploy(&mut state, "shop", &[SITE, EXPORT]).unwrap();
    let refusal = deploy(&mut state, "api", &["'http://a.test/api -> 80'"]).unwrap_err();
    assert!(refusal.contains("can't inherit"), "{refusal}");
}
