use crate::dispatch::core::Core;
use crate::testing::{self, apply, cluster_state, running_on};
use api::model::{
    Certificate, LEVEL, NetworkAttachment, NetworkId, NodeId, Release, ReleasePhase, ReleaseResult,
    Role, Route, RouteSettings, ServiceId, ServiceSpec, UpdateState,
};
use api::proto::Assignments;
use api::state::{Op, State};

fn route(host: &str, port: u16) -> Route {
    Route {
        https: true,
        host: host.into(),
        port,
        ..Route::default()
    }
}

/// Returns a manager and a worker, and a routed service with one task on the worker.
fn shop() -> State {
    let mut state = cluster_state();
    let mut ops = vec![Op::CreateNetwork(Box::new(testing::network(
        1, "shop", None,
    )))];
    for (id, role) in [(1, Role::Manager), (2, Role::Worker)] {
        let mut node = testing::node(id, &format!("node{id}"));
        (node.description.level, node.spec.role, node.cert.role) = (LEVEL, role, role);
        ops.push(Op::CreateNode(Box::new(node)));
    }
    let mut service = testing::service(1, "web");
    service.spec.routes = vec![route("shop.test", 5000)];
    service.spec.template.networks = vec![NetworkAttachment {
        network: NetworkId(1),
        aliases: vec![],
    }];
    ops.push(Op::CreateService(Box::new(service)));
    for host in ["shop.test", "admin.test"] {
        let certificate = Certificate {
            chain_pem: "chain".into(),
            ..Certificate::default()
        };
        ops.push(state.put_record(host, certificate));
    }
    apply(&mut state, ops);
    running_on(&mut state, 1, 1, 2, 1, &[(1, 5)]);
    let ops = scheduler::routes::addresses(&state);
    apply(&mut state, ops);
    state
}

fn hosts_with_keys(message: &Assignments) -> Vec<&str> {
    let certificates = message
        .route_keys
        .iter()
        .flat_map(|keys| &keys.certificates);
    certificates.map(|certificate| &*certificate.host).collect()
}

#[test]
fn only_managers_get_the_dashboard_and_its_key() {
    let mut state = shop();
    let settings = RouteSettings {
        dashboard: Some(route("admin.test", 0)),
        ..RouteSettings::default()
    };
    let op = state.put_record("", settings);
    apply(&mut state, vec![op]);
    let mut core = Core::default();
    let [manager, worker] = [1, 2].map(|id| core.open(&state, NodeId(id)));
    assert_eq!(hosts_with_keys(&manager), ["admin.test", "shop.test"]);
    assert_eq!(hosts_with_keys(&worker), ["shop.test"]);
    assert!(worker.routes.unwrap().dashboard.is_none());
    // The manager runs no task on the network.
    assert_eq!((manager.networks.len(), manager.endpoints.len()), (1, 3));
}

#[test]
fn a_host_keeps_the_wildcard_of_a_removed_zone() {
    let mut state = shop();
    let ops =
        [("shop.test", "", "*.test"), ("*.test", "chain", "")].map(|(host, chain, wildcard)| {
            let certificate = Certificate {
                chain_pem: chain.into(),
                wildcard: wildcard.into(),
                ..Certificate::default()
            };
            state.put_record(host, certificate)
        });
    apply(&mut state, ops.into());
    assert_eq!(
        hosts_with_keys(&Core::default().open(&state, NodeId(2))),
        ["*.test"]
    );
}

#[test]
fn a_node_that_a_constraint_excludes_loses_routes_keys_and_address() {
    let (mut state, mut core) = (shop(), Core::default());
    for id in [1, 2] {
        core.open(&state, NodeId(id));
    }
    let settings = RouteSettings {
        constraints: vec!["node.role==manager".parse().unwrap()],
        ..RouteSettings::default()
    };
    let op = state.put_record("", settings);
    let events = apply(&mut state, vec![op]);
    let messages = core.advance(&state, events.iter());
    let [(NodeId(2), message)] = &messages[..] else {
        panic!("{messages:?}");
    };
    assert_eq!(message.routes, Some(Default::default()));
    assert_eq!(message.route_keys, Some(Default::default()));

    let kept = state.networks()[&NetworkId(1)].proxies[0].clone();
    let ops = scheduler::routes::addresses(&state);
    apply(&mut state, ops);
    assert_eq!(state.networks()[&NetworkId(1)].proxies, [kept]);
    assert_eq!(scheduler::routes::addresses(&state), []);
}

#[test]
fn a_task_that_an_update_replaces_keeps_its_port() {
    let mut state = shop();
    let service = state.services()[&ServiceId(1)].clone();
    let mut spec = service.spec.clone();
    (spec.template.force, spec.routes[0].port) = (1, 8000);
    let update = Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    };
    apply(&mut state, vec![update]);
    running_on(&mut state, 2, 1, 2, 1, &[(1, 6)]);
    let table = Core::default().open(&state, NodeId(1)).routes.unwrap();
    let ports = table.routes[0].backends.iter().map(|backend| backend.port);
    assert_eq!(Vec::from_iter(ports), [5000, 8000]);
}

#[test]
fn a_changed_host_and_a_wider_list_of_clients_wait_for_the_release_to_work() {
    let served = |old: &Route, new: &Route, result| {
        let mut state = shop();
        let mut service = testing::service(2, "blog_web");
        service.spec.stack = Some("blog".into());
        let mut ops = Vec::new();
        for (number, route, result) in [(1, old, ReleaseResult::Succeeded), (2, new, result)] {
            service.spec.routes = vec![route.clone()];
            let release = Release {
                stack: "blog".into(),
                number,
                result,
                phase: ReleasePhase::Watching,
                services: vec![service.spec.clone()],
                ..Release::default()
            };
            ops.push(state.put_record(&release.record_name(), release));
        }
        ops.push(Op::CreateService(Box::new(service)));
        apply(&mut state, ops);
        let table = super::table(&state, false).unwrap();
        let routes = table
            .routes
            .into_iter()
            .filter(|it| it.service == "blog_web");
        let routes = Vec::from_iter(routes.filter_map(|it| it.route));
        let certified = state.https_hosts();
        assert!(routes.iter().all(|it| certified.contains_key(&*it.host)));
        Vec::from_iter(
            routes
                .iter()
                .map(|it| format!("{} {}", it.host, it.allow.concat())),
        )
    };
    let (old, new) = (route("old.test", 80), route("new.test", 80));
    assert_eq!(
        served(&old, &new, ReleaseResult::Failed),
        ["new.test ", "old.test "]
    );
    assert_eq!(served(&old, &new, ReleaseResult::Succeeded), ["new.test "]);
    let [narrow, wide] = ["10.1.0.0/16", "10.0.0.0/8"].map(|subnet| Route {
        allow: vec![subnet.into()],
        ..old.clone()
    });
    for (old, new) in [(&narrow, &wide), (&wide, &narrow)] {
        assert_eq!(
            served(old, new, ReleaseResult::Failed),
            ["old.test 10.1.0.0/16"]
        );
    }
    assert_eq!(
        served(&narrow, &wide, ReleaseResult::Succeeded),
        ["old.test 10.0.0.0/8"]
    );
}

/// Returns a stack whose first release has worked with `old`, and whose task still runs after an update to `new` has begun.
fn updating(old: &[Route], new: &[Route], result: ReleaseResult) -> State {
    let mut state = shop();
    let mut service = testing::service(2, "blog_web");
    service.spec = state.services()[&ServiceId(1)].spec.clone();
    (service.spec.name, service.spec.stack) = ("blog_web".into(), Some("blog".into()));
    service.spec.routes = old.to_vec();
    let record = |state: &State, number, result| {
        let release = Release {
            stack: "blog".into(),
            number,
            result,
            phase: ReleasePhase::Watching,
            services: vec![state.services()[&ServiceId(2)].spec.clone()],
            ..Release::default()
        };
        state.put_record(&release.record_name(), release)
    };
    apply(
        &mut state,
        vec![Op::RaiseLevel(LEVEL), Op::CreateService(Box::new(service))],
    );
    running_on(&mut state, 2, 2, 2, 1, &[(1, 6)]);
    let first = record(&state, 1, ReleaseResult::Succeeded);
    apply(&mut state, vec![first]);
    let service = state.services()[&ServiceId(2)].clone();
    let mut spec = service.spec.clone();
    (spec.routes, spec.template.container.image) = (new.to_vec(), "blog:2".into());
    let update = Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: Some(api::model::UpdateStatus::default()),
    };
    apply(&mut state, vec![update]);
    let second = record(&state, 2, result);
    apply(&mut state, vec![second]);
    state
}

/// Returns the URLs of that stack, each with the ports of its tasks and its list of clients.
fn served(state: &State) -> Vec<String> {
    let table = super::table(state, false).unwrap();
    let own = table.routes.iter().filter(|it| it.service == "blog_web");
    let line = |served: &api::proto::ServedRoute| {
        let route = served.route.as_ref().unwrap();
        let ports = Vec::from_iter(served.backends.iter().map(|it| it.port));
        format!(
            "{}{} {ports:?}{}",
            route.host,
            route.path,
            route.allow.concat()
        )
    };
    own.map(line).collect()
}

#[test]
fn an_old_task_gets_only_the_requests_that_its_version_got() {
    let at = |host, path: &str, port, is_guarded: bool| Route {
        path: path.into(),
        allow: Vec::from_iter(is_guarded.then(|| "10.0.0.0/8".into())),
        ..route(host, port)
    };
    let (open, admin) = (
        at("a.test", "", 80, false),
        at("a.test", "/admin", 80, true),
    );
    let cases = [
        (
            vec![open.clone(), admin.clone()],
            vec![at("b.test", "", 81, false)],
            &["b.test []", "a.test [80]", "a.test/admin [80]10.0.0.0/8"][..],
        ),
        (
            vec![at("a.test", "", 80, true)],
            vec![at("a.test", "/admin", 81, false)],
            &["a.test/admin [80]10.0.0.0/8", "a.test [80]10.0.0.0/8"],
        ),
        (
            vec![
                at("*.w.test", "", 80, false),
                at("admin.w.test", "", 80, true),
            ],
            vec![at("*.w.test", "", 80, false)],
            &["*.w.test [80]", "admin.w.test [80]10.0.0.0/8"],
        ),
        (
            vec![open.clone(), admin],
            vec![open],
            &["a.test [80]", "a.test/admin [80]10.0.0.0/8"],
        ),
    ];
    for (old, new, expected) in cases {
        for result in [ReleaseResult::Failed, ReleaseResult::Replaced] {
            assert_eq!(
                served(&updating(&old, &new, result)),
                expected,
                "{result:?}"
            );
        }
    }
}

#[test]
fn a_kept_route_leads_to_new_tasks_at_their_port() {
    let (old, new) = ([route("a.test", 80)], [route("b.test", 81)]);
    let mut state = updating(&old, &new, ReleaseResult::Deploying);
    running_on(&mut state, 3, 2, 2, 2, &[(1, 7)]);
    assert_eq!(served(&state), ["b.test [81]", "a.test [80, 81]"]);
}

#[test]
fn only_clients_of_both_lists_get_in_until_a_release_has_worked() {
    let list = |text: &str| Vec::from_iter(text.split_whitespace().map(|it| format!("10.{it}")));
    for (old, new, expected) in [
        ("1.0.0/16 2.0.0/16", "1.0.0/16 3.0.0/16", "1.0.0/16"),
        (
            "1.0.0/16 2.2.0/24",
            "1.1.0/24 2.0.0/16",
            "1.1.0/24 2.2.0/24",
        ),
        ("1.0.0/16", "3.0.0/16", "1.0.0/16"),
    ] {
        let [old, new] = [old, new].map(|it| {
            [Route {
                allow: list(it),
                ..route("a.test", 80)
            }]
        });
        let mut state = updating(&old, &new, ReleaseResult::Failed);
        running_on(&mut state, 3, 2, 2, 2, &[(1, 7)]);
        assert_eq!(
            served(&state),
            [format!("a.test [80, 80]{}", list(expected).concat())]
        );
    }
}

#[test]
fn an_old_task_is_spoken_to_as_in_its_version() {
    let old = Route {
        path: "/api".into(),
        ..route("a.test", 80)
    };
    let new = Route {
        strip_path: true,
        task_https: true,
        port: 443,
        ..old.clone()
    };
    let sent = |state: &State| {
        let routes = super::table(state, false).unwrap().routes;
        let own = routes
            .into_iter()
            .find(|it| it.service == "blog_web")
            .unwrap();
        (
            own.route.map(|it| (it.strip_path, it.task_https)).unwrap(),
            served(state),
        )
    };
    let mut state = updating(&[old], &[new], ReleaseResult::Failed);
    assert_eq!(
        sent(&state),
        ((false, false), vec!["a.test/api [80]".into()])
    );
    running_on(&mut state, 3, 2, 2, 2, &[(1, 7)]);
    assert_eq!(
        sent(&state),
        ((true, true), vec!["a.test/api [443]".into()])
    );
}

#[test]
fn an_old_address_answers_by_itself_until_the_release_has_worked() {
    let old = [route("a.test", 80)];
    let redirect = Route {
        redirect: Some(Default::default()),
        ..route("a.test", 0)
    };
    let moved = updating(
        &old,
        &[route("b.test", 80), redirect],
        ReleaseResult::Failed,
    );
    assert_eq!(served(&moved), ["b.test []", "a.test [80]"]);

    // No other route needs the port of HTTPS.
    let plain = Route {
        https: false,
        ..route("b.test", 80)
    };
    let mut state = updating(&old, &[plain], ReleaseResult::Failed);
    let settings = state.put_record("", api::model::RouteSettings::default());
    apply(&mut state, vec![settings, Op::RemoveService(ServiceId(1))]);
    assert_eq!(served(&state), ["b.test []", "a.test [80]"]);
}

/// Changes the service `blog_web`, and the record of its second release.
fn edit(
    state: &mut State,
    change: impl FnOnce(&mut ServiceSpec, &mut Release),
    update: UpdateState,
) {
    let service = state.services()[&ServiceId(2)].clone();
    let mut release = state.applied_releases("blog").next().unwrap().clone();
    let mut spec = service.spec.clone();
    change(&mut spec, &mut release);
    let update = Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: Some(api::model::UpdateStatus {
            state: update,
            ..Default::default()
        }),
    };
    let record = state.put_record(&release.record_name(), release);
    apply(state, vec![update, record]);
}

#[test]
fn a_path_stays_with_the_service_that_had_it_until_the_new_one_has_a_task() {
    let old = [route("a.test", 80)];
    let mut state = updating(&old, &old, ReleaseResult::Failed);
    let mut api = testing::service(3, "blog_api");
    api.spec.stack = Some("blog".into());
    api.spec.routes = vec![Route {
        path: "/api".into(),
        ..route("a.test", 81)
    }];
    edit(
        &mut state,
        |_, release| release.services.push(api.spec.clone()),
        UpdateState::Updating,
    );
    apply(&mut state, vec![Op::CreateService(Box::new(api))]);
    let routes = super::table(&state, false).unwrap().routes;
    let own = routes.iter().find(|it| it.service == "blog_api").unwrap();
    assert_eq!(Vec::from_iter(own.backends.iter().map(|it| it.port)), [80]);
}

#[test]
fn an_unchanged_task_keeps_its_port_until_the_release_has_worked() {
    let mut state = updating(
        &[route("a.test", 80)],
        &[route("a.test", 81)],
        ReleaseResult::Failed,
    );
    let first = state.applied_releases("blog").last().unwrap().services[0].clone();
    edit(
        &mut state,
        |spec, _| spec.template = first.template,
        UpdateState::Completed,
    );
    assert_eq!(served(&state), ["a.test [80]"]);
}

#[test]
fn a_failed_release_that_is_mended_by_hand_gets_its_routes() {
    let mut state = updating(
        &[route("a.test", 80)],
        &[route("b.test", 80)],
        ReleaseResult::Failed,
    );
    let mend = |spec: &mut ServiceSpec, release: &mut Release| {
        (spec.template.container.image, release.culprit) = ("blog:3".into(), "blog_web".into());
    };
    edit(&mut state, mend, UpdateState::Updating);
    assert_eq!(served(&state).len(), 2);
    edit(&mut state, mend, UpdateState::Completed);
    assert_eq!(served(&state).len(), 1);
}
