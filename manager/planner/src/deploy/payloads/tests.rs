use super::super::plan;
use crate::garbage_collection;
use crate::testing::{self, apply, cluster_state, running};
use api::model::{
    NodeId, Payload, PayloadFile, PayloadId, PayloadKey, PayloadKind, PayloadSpec, ServiceId,
    StackService, StackSpec, TaskId, TaskState, TaskStatus, Timestamp, UpdateState, UpdateStatus,
};
use api::proto::DeployStackReply;
use api::state::{Op, State};
use tonic::Code;

fn key(name: &str) -> PayloadKey {
    let (kind, name) = (PayloadKind::Secret, name.into());
    PayloadKey { kind, name }
}

/// Returns a stack whose service `web` uses a password with this content, and an external key.
fn file(password: &str) -> StackSpec {
    let mut spec = testing::service(1, "shop_web").spec;
    spec.stack = Some("shop".into());
    let see = |name: &str| PayloadFile {
        source: key(name),
        target: format!("/run/secrets/{name}"),
        uid: 0,
        gid: 0,
        mode: 0o444,
    };
    let service = StackService {
        spec,
        payloads: vec![see("key"), see("shop_password")],
        ..StackService::default()
    };
    let own = |name: &str| PayloadSpec {
        kind: PayloadKind::Secret,
        name: name.into(),
        stack: Some("shop".into()),
        labels: [].into(),
        data: password.as_bytes().to_vec().into(),
        is_template: false,
    };
    StackSpec {
        name: "shop".into(),
        payloads: vec![own("shop_password"), own("shop_unused")],
        external_payloads: vec![key("key")],
        services: [("shop_web".to_owned(), service)].into(),
        ..StackSpec::default()
    }
}

fn with_key() -> State {
    let mut state = cluster_state();
    let key = testing::payload(1, "key");
    let node = testing::node(1, "node1");
    apply(
        &mut state,
        vec![
            Op::CreatePayload(Box::new(key)),
            Op::CreateNode(Box::new(node)),
        ],
    );
    state
}

fn deploy(state: &mut State, spec: &StackSpec) -> DeployStackReply {
    let mut next = u128::from(state.revision()) * 1000;
    let ids = || {
        next += 1;
        next
    };
    let (ops, reply) = plan(state, spec, &Default::default(), Timestamp(5), ids).expect("taken");
    if !ops.is_empty() {
        apply(state, ops);
    }
    reply
}

fn refused(state: &State, spec: &StackSpec) -> (Code, String) {
    let refusal =
        plan(state, spec, &Default::default(), Timestamp(5), || 99).expect_err("has to be refused");
    (refusal.code, refusal.text.to_string())
}

/// Returns the versions of the password with their contents.
fn versions(state: &State) -> Vec<(u32, String)> {
    let show = |payload: &std::sync::Arc<Payload>| {
        let content = String::from_utf8_lossy(payload.spec.data.as_bytes()).into_owned();
        (payload.version, content)
    };
    state
        .payloads_named(&key("shop_password"))
        .map(show)
        .collect()
}

fn service(state: &State) -> (ServiceId, u64, Vec<PayloadId>) {
    let service = state.service_by_name("shop_web").expect("a service");
    let payloads = service
        .spec
        .template
        .payloads
        .iter()
        .map(|r| r.payload)
        .collect();
    (service.id, service.template_revision, payloads)
}

/// Ends the update of the only service.
fn complete_update(state: &mut State) {
    let service = state.services().values().next().expect("a service").clone();
    let update = UpdateStatus {
        state: UpdateState::Completed,
        ..UpdateStatus::default()
    };
    let op = Op::UpdateService {
        id: service.id,
        spec: Box::new(service.spec.clone()),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: Some(update),
    };
    apply(state, vec![op]);
}

#[test]
fn payloads_are_created_once_and_an_unchanged_file_changes_nothing() {
    let mut state = with_key();
    let reply = deploy(&mut state, &file("old"));
    assert_eq!(
        reply.created,
        ["secret shop_password", "service shop_web"],
        "what nobody uses is not made"
    );
    let (ops, reply) = plan(
        &state,
        &file("old"),
        &Default::default(),
        Timestamp(6),
        || 99,
    )
    .expect("taken");
    assert_eq!(ops, []);
    assert_eq!(
        reply.unchanged,
        ["secret shop_password", "service shop_web"]
    );
}

#[test]
fn other_content_creates_a_version_and_updates_the_service() {
    let mut state = with_key();
    deploy(&mut state, &file("old"));
    let (id, before, old) = service(&state);
    running(&mut state, 1, id.0, 1, NodeId(1).0);
    let reply = deploy(&mut state, &file("new"));
    assert_eq!(reply.updated, ["secret shop_password", "service shop_web"]);
    let (_, after, new) = service(&state);
    assert!(after > before);
    assert_eq!((old[0], new[0]), (PayloadId(1), PayloadId(1)));
    assert_ne!(old[1], new[1]);
    let both = [(1, "old".to_owned()), (2, "new".to_owned())];
    assert_eq!(versions(&state), both);
    // The running task keeps the version it was started with, so the old content is found again.
    assert_eq!(garbage_collection::payloads(&state), []);
    deploy(&mut state, &file("old"));
    assert_eq!(service(&state).2, old);
    deploy(&mut state, &file("new"));
    let status = TaskStatus {
        state: TaskState::Shutdown,
        ..TaskStatus::default()
    };
    let id = TaskId(1);
    apply(&mut state, vec![Op::SetTaskStatus { id, status }]);
    // A rollback needs the old content until the next change.
    complete_update(&mut state);
    assert_eq!(garbage_collection::payloads(&state), []);
    deploy(&mut state, &file("third"));
    let swept = garbage_collection::payloads(&state);
    apply(&mut state, swept);
    assert_eq!(versions(&state)[0], both[1]);
    assert_eq!(versions(&state)[1], (3, "third".to_owned()));
}

#[test]
fn a_stacks_payloads_are_removed_with_it_and_others_stay() {
    let mut state = with_key();
    deploy(&mut state, &file("old"));
    let (id, ..) = service(&state);
    apply(
        &mut state,
        vec![Op::RemoveService(id), Op::RemoveStack("shop".into())],
    );
    let swept = garbage_collection::payloads(&state);
    assert_eq!(swept.len(), 1);
    apply(&mut state, swept);
    assert_eq!(garbage_collection::payloads(&state), []);
    let left: Vec<_> = state.payloads().values().map(|b| &*b.spec.name).collect();
    assert_eq!(left, ["key"]);
}

#[test]
fn changed_labels_replace_no_tasks() {
    let mut state = with_key();
    deploy(&mut state, &file("old"));
    let before = service(&state);
    let mut spec = file("old");
    spec.payloads[0].labels = [("tier".to_owned(), "db".to_owned())].into();
    let reply = deploy(&mut state, &spec);
    assert_eq!(reply.updated, ["secret shop_password"]);
    assert_eq!(reply.unchanged, ["service shop_web"]);
    assert_eq!(service(&state), before);
}

#[test]
fn external_objects_that_no_service_uses_need_not_exist() {
    let mut spec = file("x");
    let config = PayloadKey {
        kind: PayloadKind::Config,
        ..key("former")
    };
    spec.external_payloads.extend([key("former"), config]);
    spec.external_networks.push("former".into());
    let reply = deploy(&mut with_key(), &spec);
    assert!(reply.created.contains(&"service shop_web".into()));
}

#[test]
fn each_refusal_names_the_secret_and_the_cure() {
    let empty = cluster_state();
    let missing = "secret key is external and does not exist: create it with `clusterctl secret create key FILE`";
    assert_eq!(
        refused(&empty, &file("x")),
        (Code::FailedPrecondition, missing.into())
    );

    let mut taken = with_key();
    let other = testing::payload(2, "shop_password");
    apply(&mut taken, vec![Op::CreatePayload(Box::new(other))]);
    let owner = "secret shop_password exists already and belongs to no stack: declare it `external: true`, or use another name";
    assert_eq!(
        refused(&taken, &file("x")),
        (Code::FailedPrecondition, owner.into())
    );

    let mut large = file("x");
    large.payloads = (0..14)
        .map(|n| PayloadSpec {
            name: format!("shop_{n}"),
            data: vec![0; 500 << 10].into(),
            ..large.payloads[0].clone()
        })
        .collect();
    large.services.clear();
    let (code, text) = refused(&with_key(), &large);
    assert_eq!(code, Code::InvalidArgument);
    let parts = [
        "stack shop: secrets and configs have 7168000 bytes in total, but the limit for one deploy is 6291456",
        "secret shop_0 (512000 bytes)",
    ];
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");

    let mut bad = file("x");
    bad.services.get_mut("shop_web").expect("web").payloads[0].target = "/a/../b".into();
    bad.external_payloads.clear();
    let (_, text) = refused(&with_key(), &bad);
    assert_eq!(
        text,
        "service shop_web: secret key doesn't belong to the stack\n\
         service shop_web: secret key: target \"/a/../b\" is not an absolute path below /"
    );
}
