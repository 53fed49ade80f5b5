use super::cluster::TestCluster;
use api::model::*;

fn memory(bytes: u64) -> impl FnOnce(&mut ServiceSpec) {
    move |spec| spec.template.container.resources.memory_bytes_reserved = Some(bytes)
}

#[test]
fn reservations_limit_the_tasks_of_a_node() {
    let mut cluster = TestCluster::with_nodes(2);
    cluster.describe(NodeId(2), |node| node.memory_bytes = 2 << 30);
    let first = cluster.service(1, 7, memory(1 << 30));
    cluster.settle();
    assert_eq!(cluster.running(first), 6);
    assert_eq!([1, 2].map(|n| cluster.count_on(first, NodeId(n))), [4, 2]);
    assert_eq!(
        cluster.message(first, 7),
        "no suitable node: node1 has 0 KiB of memory free, 1 GiB needed; \
         node2 has 0 KiB of memory free, 1 GiB needed"
    );
    // Tasks without a reservation fit anywhere.
    let small = cluster.service(2, 2, |_| {});
    cluster.settle();
    assert_eq!(cluster.running(small), 2);
    // Memory is free once its task has ended.
    cluster.scale(first, 6);
    cluster.settle();
    cluster.update(first, |spec| {
        spec.template.container.resources.memory_bytes_reserved = Some(512 << 20);
    });
    cluster.settle();
    assert_eq!(cluster.running(first), 6);
    let second = cluster.service(3, 1, memory(1536 << 20));
    cluster.settle();
    assert_eq!(cluster.running(second), 1);
}

#[test]
fn the_message_says_how_much_is_missing_on_which_node() {
    let mut cluster = TestCluster::with_nodes(5);
    for n in 1..=5u32 {
        cluster.describe(NodeId(n.into()), |node| {
            node.memory_bytes = u64::from(n) << 28
        });
    }
    let service = cluster.service(1, 1, memory(2 << 30));
    cluster.settle();
    assert_eq!(
        cluster.message(service, 1),
        "no suitable node: node5 has 1.2 GiB of memory free, 2 GiB needed; \
         node4 has 1 GiB of memory free, 2 GiB needed; node3 has 768 MiB of memory free, 2 GiB needed; \
         2 other nodes have no more"
    );
    let cpus = cluster.service(2, 1, |spec| {
        spec.template.container.resources.nano_cpus_reserved = Some(4_500_000_000);
        spec.template.placement.constraints = vec!["node.hostname==node1".parse().unwrap()];
    });
    cluster.settle();
    assert_eq!(
        cluster.message(cpus, 1),
        "no suitable node: 4 of 5 nodes fail node.hostname==node1; node1 has 4 CPUs free, 4.5 needed"
    );
}

#[test]
fn tasks_are_spread_over_the_values_of_attributes() {
    let mut cluster = TestCluster::with_nodes(5);
    for (n, zone) in [(1, "a"), (2, "a"), (3, "a"), (4, "b")] {
        cluster.update_node(NodeId(n), |spec| {
            drop(spec.labels.insert("zone".into(), zone.into()))
        });
    }
    let service = cluster.service(1, 6, |spec| {
        spec.template.placement.spread = vec!["node.labels.zone".parse().unwrap()];
    });
    cluster.settle();
    // The node without the label is a group of its own.
    let counts = [1, 2, 3, 4, 5].map(|n| cluster.count_on(service, NodeId(n)));
    assert_eq!(
        (counts[0] + counts[1] + counts[2], counts[3], counts[4]),
        (2, 2, 2)
    );
    cluster.scale(service, 9);
    cluster.settle();
    let counts = [1, 2, 3, 4, 5].map(|n| cluster.count_on(service, NodeId(n)));
    assert_eq!(counts, [1, 1, 1, 3, 3]);
}

#[test]
fn a_node_gets_at_most_the_maximum_of_a_services_tasks() {
    let mut cluster = TestCluster::with_nodes(2);
    let service = cluster.service(1, 5, |spec| {
        spec.template.placement.max_replicas_per_node = Some(2);
    });
    cluster.settle();
    assert_eq!(cluster.running(service), 4);
    let message = "no suitable node: 2 of 2 nodes have 2 of its tasks, the most that max_replicas_per_node allows";
    assert_eq!(cluster.message(service, 5), message);
    let waits = cluster.slot(service, 5);
    assert_eq!(
        crate::explain(&cluster.state, &waits).as_deref(),
        Some(message)
    );
    cluster.update(service, |spec| spec.template.force += 1);
    cluster.settle();
    assert_eq!(cluster.running(service), 4);
    cluster.node(3);
    cluster.settle();
    assert_eq!(cluster.running(service), 5);
}

fn generic(texts: &[&str]) -> Vec<GenericResource> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

#[test]
fn each_unit_of_a_generic_resource_has_one_holder() {
    let mut cluster = TestCluster::with_nodes(3);
    for (node, has) in [(1, &["ssd=3"][..]), (2, &["ssd=a", "ssd=b", "ssd=c"])] {
        cluster.describe(NodeId(node), |node| node.generic_resources = generic(has));
    }
    let mut reserve = |id, replicas, text| {
        let service = cluster.service(id, replicas, |spec| {
            spec.template.container.resources.generic = generic(&[text]);
        });
        cluster.settle();
        service
    };
    let (named, any) = (reserve(1, 2, "ssd=b"), reserve(2, 3, "ssd=2"));
    let held = |cluster: &TestCluster, service| {
        let tasks = cluster.live(service).into_iter();
        let mut held: Vec<_> = tasks.flat_map(|task| task.resources).collect();
        held.sort();
        held
    };
    assert_eq!(held(&cluster, named), generic(&["ssd=b"]));
    assert_eq!(held(&cluster, any), generic(&["ssd=a", "ssd=c", "ssd=2"]));
    let message = cluster.message(any, 3);
    assert!(
        message.contains("node1 has 1 of ssd free, 2 needed"),
        "{message}"
    );
    // A task that has waited gets its units too.
    cluster.describe(NodeId(3), |node| {
        node.generic_resources = generic(&["ssd=b"])
    });
    cluster.settle();
    assert_eq!(held(&cluster, named), generic(&["ssd=b", "ssd=b"]));
}

#[test]
fn platforms_select_nodes_and_replace_no_task() {
    let mut cluster = TestCluster::with_nodes(2);
    for (node, arch) in [(1, "x86_64"), (2, "aarch64")] {
        cluster.describe(NodeId(node), |node| {
            (node.os, node.arch) = ("linux".into(), arch.into());
        });
    }
    let only = |name| move |spec: &mut ServiceSpec| spec.platforms = vec![Platform::named(name)];
    let listed = cluster.service(1, 2, only("linux/arm64"));
    let nowhere = cluster.service(2, 1, only("windows/amd64"));
    let narrow = cluster.service(3, 2, only("linux/386"));
    // A node may run this image by emulation.
    let emulated = cluster.service(4, 2, |spec| {
        spec.template.container.platform = Some("linux/amd64".into());
    });
    let global = cluster.service(5, 1, |spec| spec.mode = api::model::ServiceMode::Global);
    cluster.settle();
    assert_eq!(cluster.count_on(listed, NodeId(2)), 2);
    assert_eq!(cluster.count_on(narrow, NodeId(1)), 2);
    assert_eq!(cluster.count_on(emulated, NodeId(2)), 1);
    cluster.update(global, only("linux/arm64"));
    cluster.settle();
    assert_eq!(cluster.count_on(global, NodeId(1)), 1);
    assert_eq!(
        cluster.message(nowhere, 1),
        "no suitable node: 2 of 2 nodes fail the platform windows/amd64"
    );
    let before = cluster.live(listed);
    cluster.update(listed, |spec| spec.platforms.clear());
    cluster.settle();
    assert_eq!(cluster.live(listed), before);
}

#[test]
fn a_job_keeps_its_limit_of_concurrent_tasks_in_each_run() {
    let mut cluster = TestCluster::with_nodes(2);
    let job = cluster.service(1, 5, |spec| {
        (spec.job, spec.max_concurrent) = (true, Some(2));
    });
    for _run in 0..2 {
        for left in (1..=5).rev() {
            cluster.settle();
            let live = cluster.live(job);
            assert_eq!(live.len(), left.min(2));
            cluster.report(live[0].id, TaskState::Complete);
        }
        cluster.settle();
        assert_eq!(cluster.live(job), []);
        cluster.update(job, |spec| spec.template.force += 1);
    }
}

#[test]
fn a_further_address_pool_is_used_once_the_first_is_full() {
    let mut cluster = TestCluster::new();
    cluster.settings(|spec| {
        (spec.address_pool, spec.subnet_prefix) = ("10.9.0.0/24".parse().unwrap(), 24);
        spec.more_address_pools = vec!["10.7.0.0/24".parse().unwrap()];
    });
    for (id, expected) in [(1, "10.9.0.0/24"), (2, "10.7.0.0/24")] {
        let chosen = crate::allocate::network(&cluster.state, &NetworkSpec::default(), &[], &[]);
        assert_eq!(chosen.unwrap().1.to_string(), expected);
        cluster.network(id, expected);
    }
}
