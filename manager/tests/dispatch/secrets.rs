//! Secrets, and the agents that receive them.

use super::*;

/// Returns a stack of one service on one node, with this external secret if there is one.
fn pinned(name: &str, node: &str, secret: Option<&str>) -> DeployStackRequest {
    let full = format!("{name}_web");
    let mut spec = api::model::ServiceSpec {
        name: full.clone(),
        stack: Some(name.into()),
        ..Default::default()
    };
    spec.template.container.image = "busybox".into();
    let constraint = format!("node.hostname=={node}");
    spec.template.placement.constraints = vec![constraint.parse().unwrap()];
    let key = secret.map(|name| api::model::PayloadKey {
        kind: api::model::PayloadKind::Secret,
        name: name.into(),
    });
    let file = |source: &api::model::PayloadKey| api::model::PayloadFile {
        source: source.clone(),
        target: "/run/secrets/key".into(),
        uid: 0,
        gid: 0,
        mode: 0o444,
    };
    let service = api::model::StackService {
        spec,
        payloads: key.iter().map(file).collect(),
        ..Default::default()
    };
    let stack = api::model::StackSpec {
        name: name.into(),
        external_payloads: key.into_iter().collect(),
        services: BTreeMap::from([(full, service)]),
        ..Default::default()
    };
    DeployStackRequest {
        spec: Some((&stack).into()),
        ..DeployStackRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_has_a_secret_only_while_it_has_a_task_that_uses_it() {
    let (mut boss, founding) = TestManager::found(patient()).await;
    let mut agents = Vec::new();
    for name in ["node2", "node3"] {
        let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, name, None).await;
        let (agent, _) = Agent::open(&hand, &boss).await.unwrap();
        agents.push((hand, agent));
    }
    let [(hand, mut user), (_other_hand, mut other)] = <[_; 2]>::try_from(agents).ok().unwrap();
    let mut control = boss.control();
    let spec = PayloadSpec {
        kind: PayloadKind::Secret.into(),
        name: "key".into(),
        data: Some(PayloadData {
            value: "hunter2".into(),
        }),
        ..PayloadSpec::default()
    };
    let create = CreatePayloadRequest { spec: Some(spec) };
    let made = control
        .create_blob(create.clone())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(made.size, 7);
    let twice = control.create_blob(create).await.unwrap_err();
    assert_eq!(twice.code(), Code::AlreadyExists, "{twice}");

    control
        .deploy_stack(pinned("with", "node2", Some("key")))
        .await
        .unwrap();
    control
        .deploy_stack(pinned("without", "node3", None))
        .await
        .unwrap();
    user.until("its task", |agent| !agent.tasks.is_empty())
        .await;
    let known = |agent: &Agent| agent.payloads.values().cloned().collect::<Vec<_>>();
    assert_eq!(known(&user), ["hunter2"], "it did not come with its task");
    other
        .until("its task", |agent| !agent.tasks.is_empty())
        .await;
    assert_eq!(known(&other), [""; 0]);

    // A new session receives the secret again. A refused removal names the users.
    drop(user);
    let (mut user, _) = Agent::open(&hand, &boss).await.unwrap();
    assert_eq!(known(&user), ["hunter2"]);
    let remove = RemovePayloadRequest {
        kind: PayloadKind::Secret.into(),
        name: "key".into(),
    };
    let used = control.remove_blob(remove.clone()).await.unwrap_err();
    assert_eq!(used.code(), Code::FailedPrecondition);
    assert!(used.message().contains("in use by with_web"), "{used}");

    let stack = "with".to_owned();
    control
        .remove_stack(RemoveStackRequest {
            is_unused_copy: false,
            stack,
        })
        .await
        .unwrap();
    let tasks: Vec<Bytes> = user.tasks.keys().cloned().collect();
    user.report(&tasks, TaskState::Shutdown).await;
    user.until("it is forgotten", |agent| agent.tasks.is_empty())
        .await;
    assert_eq!(known(&user), [""; 0]);
    // The leader removes the service one step after its task.
    eventually("the secret is removed", || async {
        boss.control().remove_blob(remove.clone()).await.ok()
    })
    .await;
    boss.kill().await;
}
