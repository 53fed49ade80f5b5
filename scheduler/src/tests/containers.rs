use super::cluster::{TestCluster, attached};
use crate::allocate::{self, Claim};
use api::model::{NetworkId, NodeId, TaskId};
use api::state::Op;

fn cluster() -> TestCluster {
    let mut cluster = TestCluster::with_nodes(2);
    cluster.network_with(1, "10.0.0.0/29", |spec| spec.attachable = true);
    cluster.network(2, "10.0.1.0/29");
    cluster
}

/// Claims addresses as (network, container, address), and returns the addresses or refusals.
fn claim(cluster: &mut TestCluster, node: u128, claims: &[(u128, u128, &str)]) -> Vec<String> {
    let claims = claims.iter().map(|(network, container, addr)| Claim {
        network: NetworkId(*network),
        container: TaskId(container << 64),
        addr: addr.parse().ok(),
        names: vec!["web".into()],
    });
    let (results, ops) =
        allocate::containers(&cluster.state, NodeId(node), &claims.collect::<Vec<_>>());
    cluster.apply(ops);
    results
        .into_iter()
        .map(|result| result.map_or_else(|refusal| refusal.0, |addr| addr.to_string()))
        .collect()
}

#[test]
fn an_address_is_held_until_its_claim_or_its_node_is_gone() {
    let cluster = &mut cluster();
    assert_eq!(
        claim(cluster, 1, &[(1, 1, ""), (1, 2, "")]),
        ["10.0.0.6", "10.0.0.5"]
    );
    assert_eq!(claim(cluster, 1, &[(1, 2, "")]), ["10.0.0.5"]);
    assert_eq!(claim(cluster, 2, &[(1, 3, "")]), ["10.0.0.6"]);
    let service = cluster.service(1, 5, |spec| spec.template.networks = attached(NetworkId(1)));
    cluster.pass();
    let tasks = cluster.tasks(service);
    let addrs = tasks.iter().flat_map(|task| &task.addresses);
    assert_eq!(addrs.map(|held| held.addr.octets()[3]).max(), Some(4));
    cluster.apply(vec![Op::RemoveNode(NodeId(2))]);
    assert_eq!(claim(cluster, 1, &[(1, 4, "10.0.0.6")]), ["10.0.0.6"]);
}

#[test]
fn a_refused_claim_affects_no_other() {
    let cluster = &mut cluster();
    claim(cluster, 1, &[(1, 1, "")]);
    for (refused, reason) in [
        ((2, 2, ""), "not manually attachable"),
        ((3, 2, ""), "not found"),
        ((1, 1, ""), "another container has the id"),
        ((1, 2, "10.0.0.6"), "already in use"),
        ((1, 2, "10.0.0.7"), "not a host address"),
    ] {
        let results = claim(cluster, 2, &[refused, (1, 9, "")]);
        assert!(results[0].contains(reason), "{results:?}");
        assert_eq!(results[1], "10.0.0.5");
    }
}
