use super::Author;
use super::*;
use crate::testing::{self, apply, cluster_state};
use api::model::{Labels, NetworkSpec};
use tonic::Code;

fn service(stack: &str, name: &str, networks: &[&str]) -> (String, StackService) {
    let full = format!("{stack}_{name}");
    let mut spec = testing::service(1, &full).spec;
    spec.stack = Some(stack.into());
    let networks = networks
        .iter()
        .map(|n| ((*n).to_owned(), vec![name.to_owned()]))
        .collect();
    let service = StackService {
        addresses: BTreeMap::new(),
        is_built: false,
        may_roll_back: false,
        has_default_order: false,
        has_default_parallelism: false,
        spec,
        networks,
        payloads: vec![],
    };
    (full, service)
}

fn file() -> StackSpec {
    let name = "shop_back".to_owned();
    let own = NetworkSpec {
        name: name.clone(),
        stack: Some("shop".into()),
        ..NetworkSpec::default()
    };
    StackSpec {
        name: "shop".into(),
        networks: BTreeMap::from([(name, own)]),
        external_networks: vec!["demo".into()],
        volumes: BTreeMap::from([("shop_data".to_owned(), Labels::new())]),
        services: BTreeMap::from([
            service("shop", "redis", &["demo", "shop_back"]),
            service("shop", "web", &["demo"]),
        ]),
        ..StackSpec::default()
    }
}

fn ids() -> impl FnMut() -> u128 {
    let mut next = 1000;
    move || {
        next += 1;
        next
    }
}

fn with_demo() -> State {
    let mut state = cluster_state();
    let spec = NetworkSpec {
        name: "demo".into(),
        ..NetworkSpec::default()
    };
    let network = networks::allocated(&state, NetworkId(1), &spec).unwrap();
    apply(&mut state, vec![Op::CreateNetwork(Box::new(network))]);
    state
}

fn deploy(state: &mut State, spec: &StackSpec, ids: impl FnMut() -> u128) -> DeployStackReply {
    let (ops, reply) = plan(state, spec, &Default::default(), Timestamp(5), ids).unwrap();
    if !ops.is_empty() {
        apply(state, ops);
    }
    reply
}

#[test]
fn a_stack_is_created_completely_and_an_unchanged_file_changes_nothing() {
    let mut state = with_demo();
    let reply = deploy(&mut state, &file(), ids());
    assert_eq!(
        reply.created,
        [
            "network shop_back",
            "service shop_redis",
            "service shop_web"
        ]
    );
    let redis = state.service_by_name("shop_redis").unwrap();
    assert_eq!(redis.vips.len(), 2);
    assert_eq!(state.stacks()["shop"].volumes, ["shop_data"]);

    let (ops, reply) = plan(&state, &file(), &Default::default(), Timestamp(6), ids()).unwrap();
    assert_eq!(ops, []);
    assert_eq!(
        reply.unchanged,
        [
            "network shop_back",
            "service shop_redis",
            "service shop_web"
        ]
    );
}

#[test]
fn a_service_restarts_with_one_that_it_depends_on_and_may_change_itself() {
    let mut state = with_demo();
    deploy(&mut state, &file(), ids());
    let force = |state: &State| {
        let web = state.service_by_name("shop_web").unwrap();
        (web.spec.template.force, web.spec.mode.replicas())
    };
    let before = force(&state).0;
    let mut changed = file();
    let web = changed.services.get_mut("shop_web").unwrap();
    web.spec.mode.scale(2);
    web.spec.depends_on = vec![api::model::Dependency {
        service: "shop_redis".into(),
        restart: true,
        ..Default::default()
    }];
    let redis = changed.services.get_mut("shop_redis").unwrap();
    redis.spec.template.container.image = "redis:8".into();
    // Applies all operations at one revision, as managers do.
    deploy(&mut state, &changed, ids());
    assert_eq!(force(&state), (before + 1, Some(2)));
    let (ops, _) = plan(&state, &changed, &Default::default(), Timestamp(6), ids()).unwrap();
    assert_eq!(ops, []);
}

#[test]
fn only_changed_services_are_updated_and_missing_ones_removed() {
    let mut state = with_demo();
    deploy(&mut state, &file(), ids());
    let vips = state.service_by_name("shop_redis").unwrap().vips.clone();
    let mut changed = file();
    changed.services.remove("shop_web");
    let redis = changed.services.get_mut("shop_redis").unwrap();
    redis.spec.mode.scale(3);
    let reply = deploy(&mut state, &changed, ids());
    assert_eq!(reply.updated, ["service shop_redis"]);
    assert_eq!(reply.removed, ["service shop_web"]);
    assert_eq!(reply.unchanged, ["network shop_back"]);
    assert_eq!(
        state.service_by_name("shop_redis").unwrap().vips,
        vips,
        "addresses moved"
    );
    assert!(state.service_by_name("shop_web").is_none());
}

#[test]
fn a_missing_external_network_is_reported_and_nothing_is_created() {
    let refusal = plan(
        &cluster_state(),
        &file(),
        &Default::default(),
        Timestamp(5),
        ids(),
    )
    .unwrap_err();
    assert_eq!(refusal.code, Code::FailedPrecondition);
    assert_eq!(
        refusal.text,
        "network demo is external and does not exist: create it with `clusterctl network create -d overlay demo`"
    );
}

#[test]
fn two_new_networks_get_two_subnets() {
    let mut state = with_demo();
    let mut spec = file();
    let other = NetworkSpec {
        name: "shop_front".into(),
        stack: Some("shop".into()),
        ..NetworkSpec::default()
    };
    spec.networks.insert("shop_front".into(), other);
    spec.services
        .get_mut("shop_web")
        .unwrap()
        .networks
        .insert("shop_front".into(), vec![]);
    deploy(&mut state, &spec, ids());
    let (back, front) = (
        state.network_by_name("shop_back").unwrap(),
        state.network_by_name("shop_front").unwrap(),
    );
    assert_ne!(back.subnet, front.subnet);
    assert_ne!(back.vni, front.vni);
}

#[test]
fn a_network_without_services_is_not_created() {
    let mut state = with_demo();
    let mut spec = file();
    spec.services.remove("shop_redis");
    deploy(&mut state, &spec, ids());
    assert!(state.network_by_name("shop_back").is_none());
}

#[test]
fn objects_of_other_stacks_are_refused_and_all_problems_reported() {
    let mut state = with_demo();
    deploy(&mut state, &file(), ids());
    let mut foreign = testing::service(77, "shop_db").spec;
    foreign.stack = None;
    let meta = api::model::Meta::default();
    let service = Service {
        id: ServiceId(77),
        meta,
        spec: foreign,
        template_revision: 0,
        previous: None,
        proven: None,
        runs: None,
        stop: None,
        is_resuming: false,
        update: None,
        vips: BTreeMap::new(),
    };
    apply(&mut state, vec![Op::CreateService(Box::new(service))]);

    let mut spec = file();
    spec.networks.get_mut("shop_back").unwrap().internal = true;
    spec.services
        .extend([self::service("shop", "db", &["demo"])]);
    let text = plan(&state, &spec, &Default::default(), Timestamp(7), ids())
        .unwrap_err()
        .text;
    assert!(
        text.contains(
            "network shop_back can't be changed after its creation (internal false to true)"
        ),
        "{text}"
    );
    assert!(
        text.contains("service shop_db exists already and belongs to no stack"),
        "{text}"
    );
    assert_eq!(text.lines().count(), 2, "{text}");
}

#[test]
fn all_problems_of_a_file_are_reported() {
    let mut spec = file();
    spec.services
        .get_mut("shop_web")
        .unwrap()
        .spec
        .template
        .container
        .image = String::new();
    spec.services
        .get_mut("shop_redis")
        .unwrap()
        .networks
        .insert("elsewhere".into(), vec![]);
    let refusal = plan(
        &with_demo(),
        &spec,
        &Default::default(),
        Timestamp(7),
        ids(),
    )
    .unwrap_err();
    assert_eq!(refusal.code, Code::InvalidArgument);
    assert_eq!(refusal.text.lines().count(), 2, "{}", refusal.text);
}

#[test]
fn a_removed_stack_can_be_deployed_again_while_its_tasks_end() {
    let mut state = with_demo();
    deploy(&mut state, &file(), ids());
    let node = Op::CreateNode(Box::new(testing::node(1, "node1")));
    apply(&mut state, vec![node]);
    let web = state.service_by_name("shop_web").unwrap().clone();
    testing::running(&mut state, 1, web.id.0, 1, 1);
    let (ops, reply) = crate::stacks::removal(&state, "shop").unwrap();
    assert_eq!(reply.tasks.len(), 1);
    apply(&mut state, ops);
    // The service is hidden, but its name and its address still work.
    let hidden = lookup::service(&state, "shop_web").unwrap_err();
    assert!(hidden.text.contains("no service"), "{}", hidden.text);
    let kept = state.service_by_name("shop_web").unwrap();
    assert_eq!(
        (&kept.vips, kept.spec.mode.replicas()),
        (&web.vips, Some(0))
    );
    let reply = deploy(&mut state, &file(), ids());
    assert_eq!(reply.created, ["service shop_redis", "service shop_web"]);
    assert_eq!(lookup::service(&state, "shop_web").unwrap().spec, web.spec);
    // Without tasks, everything goes at once.
    let status = api::model::TaskStatus {
        state: api::model::TaskState::Failed,
        ..Default::default()
    };
    let id = api::model::TaskId(1);
    apply(&mut state, vec![Op::SetTaskStatus { id, status }]);
    let (ops, _) = crate::stacks::removal(&state, "shop").unwrap();
    apply(&mut state, ops);
    assert!(state.services().is_empty());
}

/// Returns each change as one line.
fn dry(state: &State, spec: &StackSpec) -> Vec<String> {
    dry_with(state, spec, true)
}

fn dry_with(state: &State, spec: &StackSpec, show_values: bool) -> Vec<String> {
    let reply = dry_run(
        state,
        spec,
        &Author::default(),
        show_values,
        &Measurement::default(),
        Timestamp(9),
        ids(),
    )
    .unwrap()
    .1;
    let show = |change: &api::proto::StackChange| {
        let settings = change.settings.iter().map(|setting| {
            let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "none".into());
            format!(
                " {}={}>{}",
                setting.setting,
                value(&setting.old),
                value(&setting.new)
            )
        });
        format!(
            "{:?} {} {} {}/{}/{}{}",
            change.action(),
            change.kind,
            change.name,
            change.tasks_restarted,
            change.tasks_stopped,
            change.tasks_started,
            settings.collect::<String>()
        )
    };
    reply.changes.iter().map(show).collect()
}

#[test]
fn a_dry_run_lists_changed_settings_and_affected_tasks() {
    let mut state = with_demo();
    assert_eq!(
        dry(&state, &file()),
        [
            "Created network shop_back 0/0/0",
            "Created service shop_redis 0/0/1",
            "Created service shop_web 0/0/1",
        ]
    );
    let mut spec = file();
    spec.services
        .get_mut("shop_web")
        .unwrap()
        .spec
        .mode
        .scale(3);
    deploy(&mut state, &spec, ids());
    let node = testing::node(1, "node1");
    apply(&mut state, vec![Op::CreateNode(Box::new(node))]);
    let revision = state.revision();
    let web = state.service_by_name("shop_web").unwrap().id.0;
    for slot in 1..=3 {
        let on = [(1, 100 + u8::try_from(slot).unwrap())];
        testing::running_on(&mut state, slot.into(), web, slot, 1, &on);
    }

    let mut changed = spec.clone();
    changed.services.remove("shop_redis");
    let web = &mut changed.services.get_mut("shop_web").unwrap().spec;
    web.mode.scale(2);
    let container = &mut web.template.container;
    container.image = "other".into();
    container.env = vec!["A=1".into()];
    container.command = Some(vec!["a".into(), "b".into()]);
    assert_eq!(
        dry(&state, &changed),
        [
            "Changed service shop_web 2/1/0 command=none>[\"a\",\"b\"] deploy.replicas=3>2 environment.A=none>1 image=busybox>other",
            "Removed service shop_redis 0/0/0",
            "Removed network shop_back 0/0/0",
        ]
    );
    assert_eq!(state.revision(), revision + 3, "a dry run changes nothing");
}

/// Returns the file with these variables, command and marks for `shop_web`.
fn with_values(env: &str, command: &str, marks: Option<&str>) -> StackSpec {
    let mut spec = file();
    let web = &mut spec.services.get_mut("shop_web").unwrap().spec;
    web.template.container.env = env.split(' ').map(Into::into).collect();
    web.template.container.command = Some(vec![command.into()]);
    web.variables.0 = marks.map(|keys| keys.split(' ').map(Into::into).collect());
    spec
}

#[test]
fn a_dry_run_hides_the_values_of_variables_on_both_sides() {
    let mut state = with_demo();
    apply(&mut state, vec![Op::RaiseLevel(api::model::LEVEL)]);
    deploy(&mut state, &with_values("A=1 B=1 C=1", "x", None), ids());
    let mut next = with_values("A=2 B=2", "y", Some("environment.A command image scale"));
    let web = &mut next.services.get_mut("shop_web").unwrap().spec;
    web.template.container.image = "other".into();
    web.mode.scale(2);
    let settings = |state: &State, show_values| {
        let line = dry_with(state, &next, show_values).remove(0);
        let line = line.replace("(hidden)", "*");
        line.split_once(" command=").unwrap().1.to_owned()
    };
    // An earlier release has stored no marks.
    assert_eq!(
        settings(&state, false),
        "*>* deploy.replicas=1>* environment.A=*>* environment.B=*>2 environment.C=*>none image=busybox>other"
    );

    let marked = with_values("A=1 B=1 C=1", "x", Some("environment.A environment.C"));
    let (ops, reply) = plan(&state, &marked, &Default::default(), Timestamp(9), ids()).unwrap();
    assert_eq!(reply.updated, [""; 0], "marks are no change");
    apply(&mut state, ops);
    let web = state.service_by_name("shop_web").unwrap();
    assert_eq!((&web.previous, &web.update), (&None, &None));
    assert_eq!(
        plan(&state, &marked, &Default::default(), Timestamp(9), ids())
            .unwrap()
            .0,
        []
    );
    assert_eq!(
        settings(&state, false),
        r#"["x"]>* deploy.replicas=1>* environment.A=*>* environment.B=1>2 environment.C=*>none image=busybox>other"#
    );
    assert_eq!(
        settings(&state, true),
        r#"["x"]>["y"] deploy.replicas=1>2 environment.A=1>2 environment.B=1>2 environment.C=1>none image=busybox>other"#
    );
}

#[test]
fn a_dry_run_shows_versions_of_secrets_but_no_content() {
    let mut state = with_demo();
    let secret = |content: &str| {
        let mut spec = file();
        let payload = api::model::PayloadSpec {
            name: "shop_key".into(),
            stack: Some("shop".into()),
            ..testing::payload(1, "x").spec
        };
        let payload = api::model::PayloadSpec {
            data: content.as_bytes().to_vec().into(),
            ..payload
        };
        let file = testing::reference(&Payload {
            spec: payload.clone(),
            ..testing::payload(1, "x")
        })
        .file;
        spec.services.get_mut("shop_web").unwrap().payloads = vec![file];
        spec.payloads = vec![payload];
        spec
    };
    deploy(&mut state, &secret("hunter2"), ids());
    let mut next = 5000;
    let reply = dry_run(
        &state,
        &secret("hunter3"),
        &Author::default(),
        true,
        &Measurement::default(),
        Timestamp(9),
        || {
            next += 1;
            next
        },
    )
    .unwrap();
    let text = format!("{:?}", reply.1.changes);
    assert!(!text.contains("hunter"), "{text}");
    assert!(
        text.contains("version 1") && text.contains("version 2"),
        "{text}"
    );
}

#[test]
fn a_commit_fails_where_a_deploy_keeps_a_setting() {
    let mut state = with_demo();
    deploy(&mut state, &file(), ids());
    let (mut mtu, mut address) = (file(), file());
    mtu.networks.get_mut("shop_back").unwrap().mtu = Some(1_300);
    let free = state
        .network_by_name("demo")
        .unwrap()
        .subnet
        .hosts()
        .nth(99)
        .unwrap();
    address
        .services
        .get_mut("shop_web")
        .unwrap()
        .addresses
        .insert("demo".into(), free);
    let commit = Author {
        commit: "abc".into(),
        ..Author::default()
    };
    for (changed, key) in [(mtu, "mtu"), (address, "ipv4_address")] {
        plan(&state, &changed, &Author::default(), Timestamp(6), ids()).unwrap();
        let refusal = plan(&state, &changed, &commit, Timestamp(6), ids()).unwrap_err();
        assert!(refusal.to_string().contains(key), "{refusal}");
    }
}
