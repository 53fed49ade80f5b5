//! Concurrent deploys give the same result as one after another.

use crate::common::TestManager;
use api::model::{ClusterSpec, ServiceMode, StackService, StackSpec};
use api::proto::*;
use std::collections::BTreeMap;
use tokio::task::JoinSet;

/// Returns a stack of one service, with a network of its own or without.
fn stack(name: &str, service: &str, with_network: bool) -> DeployStackRequest {
    let full = format!("{name}_{service}");
    let mut spec = api::model::ServiceSpec {
        name: full.clone(),
        stack: Some(name.into()),
        mode: ServiceMode::Replicated { replicas: 0 },
        ..Default::default()
    };
    spec.template.container.image = "busybox".into();
    let own = format!("{name}_own");
    let (mut networks, mut on) = (BTreeMap::new(), BTreeMap::new());
    if with_network {
        let network = api::model::NetworkSpec {
            name: own.clone(),
            stack: Some(name.into()),
            ..Default::default()
        };
        networks.insert(own.clone(), network);
        on.insert(own, vec![service.to_owned()]);
    }
    let service = StackService {
        spec,
        networks: on,
        ..Default::default()
    };
    let spec = StackSpec {
        name: name.into(),
        services: BTreeMap::from([(full, service)]),
        networks,
        ..Default::default()
    };
    DeployStackRequest {
        spec: Some((&spec).into()),
        ..DeployStackRequest::default()
    }
}

async fn services(boss: &TestManager, stack: &str) -> Vec<String> {
    let request = ListServicesRequest {
        stack: Some(stack.into()),
        ..Default::default()
    };
    let reply = boss.control().list_services(request).await.unwrap();
    let rows = reply.into_inner().services.into_iter();
    rows.filter_map(|row| Some(row.service?.spec?.name))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn of_two_concurrent_deploys_of_a_stack_one_wins_completely() {
    let (mut boss, _) = TestManager::found(ClusterSpec::default()).await;
    for round in 0..20 {
        let name = format!("s{round}");
        let mut both = JoinSet::new();
        for service in ["a", "b"] {
            let (mut control, request) = (boss.control(), stack(&name, service, false));
            both.spawn(async move { control.deploy_stack(request).await });
        }
        while let Some(done) = both.join_next().await {
            done.unwrap().unwrap();
        }
        let left = services(&boss, &name).await;
        assert_eq!(left.len(), 1, "round {round}: {left:?}");
    }
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_deploys_get_different_addresses() {
    let (mut boss, _) = TestManager::found(ClusterSpec::default()).await;
    let mut all = JoinSet::new();
    for number in 0..40 {
        let (mut control, name) = (boss.control(), format!("s{number}"));
        all.spawn(async move { control.deploy_stack(stack(&name, "a", true)).await });
    }
    while let Some(done) = all.join_next().await {
        done.unwrap().unwrap();
    }
    let request = ListNetworksRequest::default();
    let reply = boss.control().list_networks(request).await.unwrap();
    let rows = reply.into_inner().networks;
    let subnets: std::collections::BTreeSet<_> = rows
        .into_iter()
        .filter_map(|row| Some(row.network?.subnet))
        .collect();
    assert_eq!(subnets.len(), 40);
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_dry_run_returns_the_changes_and_makes_none() {
    let (mut boss, _) = TestManager::found(ClusterSpec::default()).await;
    let dry_run = |request: DeployStackRequest| DeployStackRequest {
        dry_run: request.spec,
        ..DeployStackRequest::default()
    };
    let mut control = boss.control();
    let request = dry_run(stack("shop", "a", true));
    let reply = control.deploy_stack(request).await.unwrap().into_inner();
    let changes = reply.changes.iter();
    let names: Vec<&str> = changes.map(|change| change.name.as_str()).collect();
    assert_eq!(names, ["shop_own", "shop_a"]);
    let stacks = control.list_stacks(ListStacksRequest {}).await.unwrap();
    assert_eq!(stacks.into_inner().stacks, []);

    let mut wrong = stack("shop", "a", true);
    let spec = wrong.spec.as_mut().unwrap();
    spec.networks.clear();
    spec.external_networks = vec!["shop_own".into()];
    let refused = control.deploy_stack(dry_run(wrong)).await.unwrap_err();
    assert!(
        refused.message().contains("network shop_own is external"),
        "{refused}"
    );
    boss.kill().await;
}
