use super::cluster::TestCluster;
use std::time::Instant;

/// Run with `cargo test -p scheduler --release -- --ignored --nocapture large`.
#[test]
#[ignore = "a measurement that prints the duration of passes over large clusters"]
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "this measurement reads the clock, and prints"
)]
fn large_clusters() {
    let sizes = [(1_000, 1_000, 100), (10_000, 1_000, 1_000)];
    for (nodes, services, replicas) in sizes {
        let mut cluster = TestCluster::with_nodes(nodes);
        let network = cluster.network(1, "10.0.0.0/8");
        for n in 1..=services {
            cluster.service(n, replicas, |spec| {
                spec.template.placement.constraints =
                    vec!["node.platform.arch==amd64".parse().unwrap()];
                if n % 2 == 0 {
                    spec.template.networks = super::cluster::attached(network);
                }
            });
        }
        println!("{services} services of {replicas} tasks on {nodes} nodes");
        let began = Instant::now();
        let decision = cluster.decide(256);
        println!("  decide all tasks: {:?}", began.elapsed());
        let began = Instant::now();
        cluster.commit_all(decision.transactions);
        println!("  apply all tasks: {:?}", began.elapsed());
        for (what, change) in [("no change", 0), ("one more task", 1)] {
            cluster.scale(api::model::ServiceId(2), replicas + change);
            let began = Instant::now();
            let ops: usize = cluster
                .decide(256)
                .transactions
                .iter()
                .map(|t| t.ops.len())
                .sum();
            println!("  {what}: {ops} changes in {:?}", began.elapsed());
        }
        cluster.set_node(api::model::NodeId(1), api::model::NodeState::Down);
        let began = Instant::now();
        let ops: usize = cluster
            .decide(256)
            .transactions
            .iter()
            .map(|t| t.ops.len())
            .sum();
        println!("  a node goes down: {ops} changes in {:?}", began.elapsed());
    }
}
