use crate::deploy::{dry_run, plan, single, unchecked_ports};
use crate::stacks;
use crate::stacks::removal;
use crate::testing::{self, apply};
use api::model::{LEVEL, ServiceSpec, StackService, StackSpec, Timestamp};
use api::proto::DeployStackReply;
use api::state::{Op, State};
use api::syntax::route as syntax;
use compose::Input;
use proptest::prelude::*;
use std::path::Path;

/// The password `a` in SHA-1.
const HASH: &str = "{SHA}hvfkN/qlp/zhXR3cuerq6jd2Z7g=";

fn cluster() -> State {
    let mut node = testing::node(1, "node1");
    node.description.level = LEVEL;
    testing::state_of(vec![Op::CreateNode(Box::new(node)), Op::RaiseLevel(LEVEL)])
}

/// Reads services such as `a: {ports: ['80:80']}`, and gives each an image.
fn file(stack: &str, services: &[&str], rest: &str) -> StackSpec {
    let services = services.iter();
    let services: Vec<_> = services
        .map(|text| text.replacen('{', "{image: i, ", 1))
        .collect();
    let text = format!("services: {{{}}}\n{rest}", services.join(", "));
    let input = Input {
        stack,
        files: vec![("stack.yml".into(), text.into_bytes())],
        env_files: vec![],
        profiles: vec![],
        env: &|_| None,
        read_file: &|_, _| Err(std::io::ErrorKind::NotFound.into()),
        base_dir: Path::new("/srv"),
    };
    compose::read(input).unwrap().0
}

fn deploy_file(state: &mut State, spec: &StackSpec) -> Result<DeployStackReply, String> {
    let planned = plan(
        state,
        spec,
        &Default::default(),
        Timestamp(5),
        crate::testing::new_id,
    );
    let (ops, reply) = planned.map_err(|refusal| refusal.text.to_string())?;
    if !ops.is_empty() {
        apply(state, ops);
    }
    Ok(reply)
}

fn deploy(state: &mut State, stack: &str, services: &[&str]) -> Result<DeployStackReply, String> {
    deploy_file(state, &file(stack, services, ""))
}

fn holder<'a>(state: &'a State, url: &str) -> &'a str {
    state
        .route_holder(url)
        .map_or("", |service| &service.spec.name)
}

#[test]
fn services_swap_their_published_ports_in_one_deploy() {
    let mut state = cluster();
    deploy(
        &mut state,
        "s",
        &["a: {ports: ['8001:80']}", "b: {ports: ['8002:80']}"],
    )
    .unwrap();
    deploy(
        &mut state,
        "s",
        &["a: {ports: ['8002:80']}", "b: {ports: ['8001:80']}"],
    )
    .unwrap();
    let ports = &state.service_by_name("s_a").unwrap().spec.ingress_ports;
    assert_eq!(ports[0].published, 8002);
}

#[test]
fn routes_move_and_swap_within_a_stack() {
    let mut state = cluster();
    let (a, b) = (
        "{x-routes: ['https://a.test -> 1']}",
        "{x-routes: ['https://b.test -> 1']}",
    );
    deploy(&mut state, "s", &[&format!("a: {a}"), &format!("b: {b}")]).unwrap();
    let template = state.service_by_name("s_a").unwrap().template_revision;
    let reply = deploy(&mut state, "s", &[&format!("a: {b}"), &format!("b: {a}")]).unwrap();
    assert_eq!(reply.updated, ["service s_a", "service s_b"]);
    assert_eq!(reply.urls, ["https://a.test", "https://b.test"]);
    assert_eq!(
        (
            holder(&state, "https://a.test"),
            holder(&state, "https://b.test")
        ),
        ("s_b", "s_a")
    );
    assert_eq!(
        state.service_by_name("s_a").unwrap().template_revision,
        template
    );

    let moved = ["a: {x-routes: ['https://a.test -> 1']}", "b: {}"];
    assert_eq!(deploy(&mut state, "s", &moved).unwrap().updated.len(), 2);
    assert_eq!(
        (
            holder(&state, "https://a.test"),
            holder(&state, "https://b.test")
        ),
        ("s_a", "")
    );
    assert_eq!(deploy(&mut state, "s", &moved).unwrap().updated.len(), 0);
}

#[test]
fn routes_and_published_ports_replace_each_other_in_one_deploy() {
    let routed = ["app: {x-routes: ['https://a.test -> 1']}", "traefik: {}"];
    for ports in [
        "'80:80', '443:443'",
        "{target: 80, published: 80, mode: host}",
    ] {
        let mut state = cluster();
        let published = ["app: {}", &format!("traefik: {{ports: [{ports}]}}")];
        deploy(&mut state, "s", &published).unwrap();
        let wanted = file("s", &routed, "");
        let specs: Vec<&ServiceSpec> = wanted.services.values().map(|it| &it.spec).collect();
        assert!(!unchecked_ports(&state, &specs, Some("s")).contains(&80));
        assert_eq!(unchecked_ports(&cluster(), &specs, Some("s")), [80, 443]);
        let error = deploy(&mut state, "other", &routed).unwrap_err();
        assert!(
            error.contains("port 80/tcp") && error.contains("s_traefik"),
            "{error}"
        );
        assert!(deploy(&mut state, "s", &[routed[0], published[1]]).is_err());
        deploy(&mut state, "s", &routed).unwrap();
        assert_eq!(holder(&state, "https://a.test"), "s_app");
        let back = ["z: {}", &format!("traefik: {{ports: [{ports}]}}")];
        deploy(
            &mut state,
            "s",
            &[routed[0].replace("app", "z").as_str(), routed[1]],
        )
        .unwrap();
        deploy(&mut state, "s", &back).unwrap();
        assert_eq!(holder(&state, "https://a.test"), "");
    }
}

#[test]
fn conflicts_name_the_holder_until_its_stack_is_removed() {
    let mut state = cluster();
    let web = "web: {x-routes: ['https://a.test/api -> 1']}";
    deploy(&mut state, "one", &[web]).unwrap();
    for (service, part) in [
        (
            web,
            "route https://a.test/api belongs to service one_web; use another",
        ),
        (
            "web: {x-routes: ['http://a.test/API/v1 -> 1']}",
            "use one spelling",
        ),
        (
            "web: {x-routes: ['https://*.example.com -> 1']}",
            "add certificate:",
        ),
        (
            "web: {ports: ['443:443']}",
            "needed by route https://a.test/api",
        ),
        (
            "web: {ports: [{target: 80, published: 80, mode: host}]}",
            "--route-constraint",
        ),
    ] {
        let error = deploy(&mut state, "two", &[service]).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
    let unaware = file("one", &["web: {}"], "");
    assert!(stacks::check_client_level(&state, &unaware, 0).is_err());
    stacks::check_client_level(&state, &unaware, LEVEL).unwrap();
    let service = state.service_by_name("one_web").unwrap().clone();
    let network = service.spec.template.networks[0].network;
    testing::running_on(&mut state, 1, service.id.0, 1, 1, &[(network.0, 50)]);
    let (ops, _) = removal(&state, "one").unwrap();
    apply(&mut state, ops);
    assert!(state.service_by_name("one_web").is_some());
    deploy(&mut state, "two", &[web]).unwrap();
}

#[test]
fn a_changed_secret_updates_the_route_and_no_task() {
    let mut state = cluster();
    let with = |users: &str| {
        let web = "web: {x-routes: [{url: 'https://a.test', port: 1, basic_auth: users}]}";
        file(
            "s",
            &[web],
            &format!("secrets: {{users: {{content: '{users}'}}}}"),
        )
    };
    let error = deploy_file(&mut state, &with("ann:hunter2")).unwrap_err();
    assert!(
        error.contains("secret s_users: line 1") && !error.contains("hunter2"),
        "{error}"
    );
    deploy_file(&mut state, &with(&format!("ann:{HASH}"))).unwrap();
    let template = state.service_by_name("s_web").unwrap().template_revision;
    let changed = with(&format!("bob:{HASH}"));
    let planned = dry_run(
        &state,
        &changed,
        &Default::default(),
        true,
        &crate::site::Measurement::default(),
        Timestamp(5),
        crate::testing::new_id,
    )
    .unwrap()
    .1;
    let web = planned
        .changes
        .iter()
        .find(|change| change.name == "s_web")
        .unwrap();
    assert_eq!((web.tasks_restarted, web.settings.len()), (0, 1));
    let new = web.settings[0].new.as_deref();
    assert_eq!(
        new,
        Some("https://a.test -> 1, basic_auth: s_users (version 2)")
    );
    deploy_file(&mut state, &changed).unwrap();
    let web = state.service_by_name("s_web").unwrap();
    assert_eq!(web.template_revision, template);
    let users = state.route_secret(web.spec.routes[0].basic_auth.as_ref().unwrap());
    assert!(users.unwrap().as_bytes().starts_with(b"bob:"));
    assert_eq!(crate::garbage_collection::payloads(&state), []);
}

#[test]
fn the_reply_names_the_missing_steps() {
    let web = ["web: {x-routes: ['https://a.test -> 1', 'https://a.example.com -> 1']}"];
    let error = deploy(&mut testing::cluster_state(), "s", &web).unwrap_err();
    assert!(error.contains("upgrade clusterd"), "{error}");
    let mut without_nodes = testing::state_of(vec![Op::RaiseLevel(LEVEL)]);
    let notes = deploy(&mut without_nodes, "s", &web)
        .unwrap()
        .notes
        .join("\n");
    for part in [
        "no node serves routes",
        "a.example.com gets no certificate",
        "route ca",
    ] {
        assert!(notes.contains(part), "{notes}");
    }
}

#[test]
fn a_health_path_needs_current_managers_and_warns_of_older_nodes() {
    let web = ["web: {x-routes: [{url: 'http://a.test', port: 1, health_path: /up}]}"];
    let node = Op::CreateNode(Box::new(testing::node(1, "old")));
    let mut state = testing::state_of(vec![node, Op::RaiseLevel(api::model::LEVEL_0_4)]);
    let error = deploy(&mut state, "s", &web).unwrap_err();
    assert!(error.contains("health_path: a manager of"), "{error}");
    apply(&mut state, vec![Op::RaiseLevel(LEVEL)]);
    let notes = deploy(&mut state, "s", &web).unwrap().notes.join("\n");
    assert!(
        notes.contains("node old runs an earlier version"),
        "{notes}"
    );
}

#[test]
fn a_service_without_a_network_gets_one() {
    let mut state = cluster();
    for name in ["a", "b"] {
        let mut service = StackService {
            spec: testing::service(1, name).spec,
            ..StackService::default()
        };
        service.spec.routes = vec![syntax::short(&format!("http://{name} -> 1")).unwrap()];
        let ops = single(&state, &service, None, Timestamp(5), crate::testing::new_id).unwrap();
        apply(&mut state, ops);
        let template = &state.service_by_name(name).unwrap().spec.template;
        assert_eq!(state.route_network(template).unwrap().spec.name, "routes");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn the_proxy_accepts_each_valid_route(
        host in r"(\*\.)?[aB1_.-]{1,5}",
        path in r"(/([aB.;@:é ]|%2e|%C3|%25|%80){0,3}){0,3}",
        to in r"1|https?://[aB1.:@]{1,4}(/[a%;*' ]{0,3})?",
    ) {
        let route = syntax::short(&format!("http://{host}{path} -> {to}")).ok();
        if let Some(route) = route.filter(|route| route.problems().is_empty()) {
            let redirect = route.redirect.map(|it| proxy::Redirect { to: it.to, permanent: false });
            let served = proxy::Route { host: route.host, path: route.path, redirect, ..proxy::Route::default() };
            prop_assert_eq!(served.check(), Ok(()));
        }
    }
}

/// Has nothing to start, so its release works at once.
const IDLE: &str = "web: {deploy: {replicas: 0}, x-routes: ['http://a.test -> 80']}";
const MOVED: &str = "web: {command: new, x-routes: ['http://b.test -> 80']}";

#[test]
fn no_other_stack_takes_a_route_before_the_release_that_drops_it_has_worked() {
    let mut state = cluster();
    deploy(&mut state, "s", &[IDLE]).unwrap();
    deploy(&mut state, "s", &[MOVED]).unwrap();
    let refusal = deploy(&mut state, "other", &[IDLE]).unwrap_err();
    assert!(refusal.contains("belongs to service s_web"), "{refusal}");
}

#[test]
fn a_guard_that_was_added_by_hand_is_recorded_before_the_next_release() {
    let mut state = cluster();
    deploy(&mut state, "s", &[IDLE]).unwrap();
    let service = state.service_by_name("s_web").unwrap().clone();
    let mut spec = service.spec.clone();
    spec.routes[0].allow = vec!["10.0.0.0/8".into()];
    let update = Op::UpdateService {
        id: service.id,
        spec: Box::new(spec.clone()),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    };
    apply(&mut state, vec![update]);
    deploy(&mut state, "s", &[MOVED]).unwrap();
    let target = state.rollback_target("s").unwrap();
    assert_eq!(target.services[0].routes, spec.routes);
}

#[test]
fn a_guard_that_is_added_by_hand_during_a_release_outlasts_it() {
    let mut state = cluster();
    deploy(&mut state, "s", &[IDLE]).unwrap();
    let changed = ["web: {command: new, x-routes: ['http://a.test -> 81']}"];
    deploy(&mut state, "s", &changed).unwrap();
    let mut service = file("s", &changed, "").services.pop_first().unwrap().1;
    service.spec.routes[0].allow = vec!["10.0.0.0/8".into()];
    let revision = state.service_by_name("s_web").unwrap().meta.revision;
    let ops = single(
        &state,
        &service,
        Some(revision),
        Timestamp(6),
        crate::testing::new_id,
    )
    .unwrap();
    apply(&mut state, ops);
    let route = &state.rollback_target("s").unwrap().services[0].routes[0];
    assert_eq!(
        (route.port, &route.allow),
        (80, &service.spec.routes[0].allow)
    );
}
