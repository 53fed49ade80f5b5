use super::cluster::{TestCluster, attached};
use crate::allocate;
use api::model::*;
use api::state::Op;
use ipnet::Ipv4Net;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

fn spec(subnet: Option<&str>) -> NetworkSpec {
    NetworkSpec {
        name: "a".into(),
        subnet: subnet.map(|s| s.parse().unwrap()),
        ..NetworkSpec::default()
    }
}

fn nets(texts: &[&str]) -> Vec<Ipv4Net> {
    texts.iter().map(|t| t.parse().unwrap()).collect()
}

#[test]
fn a_network_gets_the_highest_subnet_that_overlaps_nothing() {
    let mut cluster = TestCluster::new();
    let choose = |cluster: &TestCluster, routes: &[&str]| {
        allocate::network(&cluster.state, &spec(None), &nets(routes), &[])
            .map(|(vni, net)| (vni, net.to_string()))
    };
    assert_eq!(choose(&cluster, &[]), Ok((4096, "10.255.240.0/20".into())));
    assert_eq!(
        choose(&cluster, &["10.240.0.0/12", "10.250.1.0/24"]),
        Ok((4096, "10.239.240.0/20".into()))
    );
    // A network overlaps a subnet if they share one address.
    cluster.network(1, "10.255.240.0/24");
    cluster.network(2, "10.255.208.0/20");
    assert_eq!(choose(&cluster, &[]), Ok((4096, "10.255.224.0/20".into())));
    cluster.network(3, "10.255.239.248/29");
    assert_eq!(choose(&cluster, &[]), Ok((4096, "10.255.192.0/20".into())));
}

#[test]
fn the_surroundings_of_nodes_are_avoided_while_the_pool_has_other_subnets() {
    let mut cluster = TestCluster::new();
    let choose = |cluster: &TestCluster, node: &str, routes: &[&str]| {
        let chosen = allocate::network(&cluster.state, &spec(None), &nets(&[node]), &nets(routes));
        chosen.unwrap().1.to_string()
    };
    // 10.254.0.0/16 is left for the nodes' gateways.
    assert_eq!(choose(&cluster, "10.255.1.5/32", &[]), "10.253.240.0/20");
    // Behind NAT, only a route tells the node's private network.
    assert_eq!(
        choose(&cluster, "192.0.2.1/32", &["10.255.1.0/24"]),
        "10.253.240.0/20"
    );
    cluster.settings(|s| s.address_pool = "10.255.0.0/16".parse().unwrap());
    assert_eq!(
        choose(&cluster, "10.255.250.5/32", &["10.255.224.0/24"]),
        "10.255.208.0/20"
    );
}

#[test]
fn no_network_overlaps_the_gateway_pool() {
    let mut cluster = TestCluster::new();
    cluster.settings(|s| s.gateway_pool = "10.255.128.0/17".parse().ok());
    let request = |subnet| allocate::network(&cluster.state, &spec(subnet), &[], &[]);
    assert_eq!(request(None).unwrap().1.to_string(), "10.255.112.0/20");
    let refused = request(Some("10.255.200.0/24")).unwrap_err().to_string();
    assert!(
        refused.contains("gateway pool 10.255.128.0/17"),
        "{refused}"
    );
}

#[test]
fn a_full_address_pool_is_named_in_the_error() {
    let mut cluster = TestCluster::new();
    cluster.settings(|s| {
        s.address_pool = "10.9.0.0/23".parse().unwrap();
        s.subnet_prefix = 24;
    });
    cluster.network(1, "10.9.0.0/24");
    cluster.network(2, "10.9.1.0/24");
    let refused = allocate::network(&cluster.state, &spec(None), &[], &[])
        .unwrap_err()
        .to_string();
    assert_eq!(
        refused,
        "network a: the address pool 10.9.0.0/23 has no free /24 left (2 networks); choose a --subnet, or remove \
         unused networks"
    );
    let whole = allocate::network(
        &TestCluster::new().state,
        &spec(None),
        &nets(&["0.0.0.0/0"]),
        &[],
    );
    assert!(whole.unwrap_err().to_string().contains("has no free /20"));
}

#[test]
fn the_last_subnet_of_ipv4_is_allocated_and_none_after_it() {
    let mut cluster = TestCluster::new();
    cluster.settings(|s| {
        s.address_pool = "255.255.255.0/24".parse().unwrap();
        s.subnet_prefix = 25;
    });
    let choose = |routes: &[&str]| {
        allocate::network(&cluster.state, &spec(None), &nets(routes), &[]).map(|n| n.1)
    };
    assert_eq!(
        choose(&["255.255.255.1/32"]),
        Ok("255.255.255.128/25".parse().unwrap())
    );
    assert!(choose(&["255.255.255.1/32", "255.255.255.255/32"]).is_err());
}

#[test]
fn a_subnet_prefix_that_does_not_fit_the_pool_is_refused() {
    for prefix in [7, 30, 33] {
        let mut cluster = TestCluster::new();
        cluster.settings(|s| s.subnet_prefix = prefix);
        let refused = allocate::network(&cluster.state, &spec(None), &[], &[])
            .unwrap_err()
            .to_string();
        assert!(refused.contains("between /8 and /29"), "{refused}");
    }
}

#[test]
fn a_requested_subnet_must_not_overlap_networks_or_contain_nodes() {
    let mut cluster = TestCluster::new();
    cluster.network(1, "10.0.16.0/24");
    let request = |subnet, routes: &[&str]| {
        allocate::network(&cluster.state, &spec(Some(subnet)), &nets(routes), &[])
            .map(|(_, net)| net.to_string())
            .map_err(|refusal| refusal.to_string())
    };
    assert_eq!(
        request("172.20.0.0/16", &["10.0.0.0/8"]),
        Ok("172.20.0.0/16".into())
    );
    let end = "; choose another, or none to get a free one";
    let overlap = "network a: the subnet 10.0.16.0/22 overlaps 10.0.16.0/24 of network net1";
    assert_eq!(request("10.0.16.0/22", &[]), Err(format!("{overlap}{end}")));
    let node = "network a: the subnet 10.7.0.0/16 contains the address 10.7.7.1 of a node";
    assert_eq!(
        request("10.7.0.0/16", &["10.7.7.1/32"]),
        Err(format!("{node}{end}"))
    );
    let small = "network a: the subnet 10.8.0.0/30 is too small; choose a /29 or larger";
    assert_eq!(request("10.8.0.0/30", &[]), Err(small.into()));
}

#[test]
fn routes_of_nodes_are_avoided_while_the_pool_has_other_subnets() {
    let cluster = TestCluster::new();
    let choose = |routes: &[&str]| {
        let node = nets(&["10.16.0.1/32"]);
        let chosen = allocate::network(&cluster.state, &spec(None), &node, &nets(routes));
        chosen.unwrap().1.to_string()
    };
    assert_eq!(choose(&["10.128.0.0/9"]), "10.127.240.0/20");
    // A company network may use the whole pool.
    assert_eq!(choose(&["10.0.0.0/8"]), "10.255.240.0/20");
}

#[test]
fn addresses_come_from_the_range_without_reserved_ones() {
    let mut cluster = TestCluster::with_nodes(1);
    let id = cluster.network_with(1, "10.1.0.0/24", |spec| {
        spec.ip_range = Some("10.1.0.128/30".parse().unwrap());
        spec.reserved = [[10, 1, 0, 129].into(), [10, 1, 0, 7].into()].into();
    });
    let service = |n: u128, addr: Option<Ipv4Addr>| ServiceSpec {
        name: format!("s{n}"), // A single task would have the chosen address itself.
        mode: ServiceMode::Replicated { replicas: 2 },
        addresses: addr
            .map(|addr| TaskAddress { network: id, addr })
            .into_iter()
            .collect(),
        template: TaskTemplate {
            networks: attached(id),
            ..TaskTemplate::default()
        },
        ..ServiceSpec::default()
    };
    let mut create = |n: u128, addr: Option<[u8; 4]>| {
        let spec = service(n, addr.map(Into::into));
        let vips = allocate::vips(&cluster.state, &spec, &BTreeMap::new());
        let vips = vips.map_err(|refusal| refusal.to_string())?;
        let vip = vips[&id].octets()[3];
        cluster.apply(vec![Op::CreateService(Box::new(Service {
            id: ServiceId(n),
            meta: Meta::default(),
            spec,
            template_revision: 0,
            previous: None,
            proven: None,
            runs: None,
            stop: None,
            is_resuming: false,
            update: None,
            vips,
        }))]);
        Ok::<u8, String>(vip)
    };
    assert_eq!(create(1, None), Ok(128));
    assert_eq!(create(2, None), Ok(130));
    // A chosen address may be outside the range.
    assert_eq!(create(3, Some([10, 1, 0, 7])), Ok(7));
    let taken = "service s4: the address 10.1.0.7 belongs to service s3; choose another";
    assert_eq!(create(4, Some([10, 1, 0, 7])), Err(taken.into()));
    assert_eq!(create(4, None), Ok(131));
    let full = "service s5: network net1 has no free address (of 4)";
    assert_eq!(create(5, None), Err(full.into()));
}

#[test]
fn vnis_start_at_4096_and_are_reused() {
    let mut cluster = TestCluster::new();
    for n in 0..3u8 {
        let (vni, subnet) = allocate::network(&cluster.state, &spec(None), &[], &[]).unwrap();
        assert_eq!(vni, 4096 + u32::from(n));
        let name = format!("made{n}");
        let network = Network {
            id: NetworkId(u128::from(n)),
            meta: Meta::default(),
            spec: NetworkSpec { name, ..spec(None) },
            vni,
            containers: Vec::new(),
            proxies: Vec::new(),
            subnet,
        };
        cluster.apply(vec![Op::CreateNetwork(Box::new(network))]);
    }
    cluster.apply(vec![Op::RemoveNetwork(NetworkId(1))]);
    assert_eq!(
        allocate::network(&cluster.state, &spec(None), &[], &[])
            .unwrap()
            .0,
        4097
    );
}

fn addr_of(task: &Task) -> u8 {
    task.addresses[0].addr.octets()[3]
}

#[test]
fn the_gateway_network_and_broadcast_addresses_are_never_allocated() {
    let mut cluster = TestCluster::with_nodes(1);
    let network = cluster.network(1, "10.1.0.0/28");
    let service = cluster.service(1, 20, |spec| spec.template.networks = attached(network));
    cluster.settle();
    let mut allocated: Vec<_> = cluster
        .live(service)
        .iter()
        .filter(|t| t.node.is_some())
        .map(addr_of)
        .collect();
    allocated.sort_unstable();
    assert_eq!(allocated, (2..=14).collect::<Vec<_>>());
}

#[test]
fn an_address_is_reused_as_late_as_possible() {
    let mut cluster = TestCluster::with_nodes(1);
    let network = cluster.network(1, "10.1.0.0/28");
    let service = cluster.service(1, 1, |spec| spec.template.networks = attached(network));
    let mut allocated = Vec::new();
    for _ in 0..26 {
        cluster.settle();
        let task = cluster.slot(service, 1);
        allocated.push(addr_of(&task));
        cluster.now = cluster.now.plus_ms(CRASH_LOOP_MS);
        cluster.report(task.id, TaskState::Failed);
    }
    assert_eq!(allocated[..13], (2..=14).collect::<Vec<_>>());
    assert_eq!(allocated[13..], allocated[..13]);
}

#[test]
fn an_address_in_the_history_is_allocated_only_if_no_other_is_free() {
    let mut cluster = TestCluster::with_nodes(1);
    let network = cluster.network(1, "10.1.0.0/29");
    let service = cluster.service(1, 1, |spec| spec.template.networks = attached(network));
    cluster.settle();
    let first = cluster.slot(service, 1);
    assert_eq!(addr_of(&first), 2);
    cluster.now = cluster.now.plus_ms(1_000);
    cluster.scale(service, 4);
    cluster.settle();
    cluster.report(first.id, TaskState::Failed);
    cluster.settle();
    assert_eq!(addr_of(&cluster.slot(service, 1)), 6);
    // 2 is the last free address.
    cluster.scale(service, 5);
    cluster.settle();
    assert_eq!(addr_of(&cluster.slot(service, 5)), 2);
}

#[test]
fn an_address_in_the_history_is_skipped_when_the_search_wraps_around() {
    let mut cluster = TestCluster::with_nodes(1);
    let network = cluster.network(1, "10.1.0.0/29");
    let service = cluster.service(1, 4, |spec| {
        spec.template.networks = attached(network);
        spec.template.restart.delay_ms = Some(1_000);
    });
    cluster.settle();
    let (first, fourth) = (cluster.slot(service, 1), cluster.slot(service, 4));
    assert_eq!((addr_of(&first), addr_of(&fourth)), (2, 5));
    cluster.report(first.id, TaskState::Failed);
    cluster.settle();
    assert_eq!(addr_of(&cluster.slot(service, 1)), 6);
    cluster.report(fourth.id, TaskState::Failed);
    cluster.scale(service, 3);
    cluster.settle();
    // Both 2 and 5 are free, but 2 is in the history.
    cluster.scale(service, 4);
    cluster.settle();
    assert_eq!(addr_of(&cluster.slot(service, 4)), 5);
}

#[test]
fn a_task_gets_an_address_on_each_of_its_networks_or_none() {
    let mut cluster = TestCluster::with_nodes(1);
    let (wide, narrow) = (
        cluster.network(1, "10.1.0.0/24"),
        cluster.network(2, "10.2.0.0/29"),
    );
    let service = cluster.service(1, 7, |spec| {
        spec.template.networks = [narrow, wide, narrow]
            .iter()
            .flat_map(|n| attached(*n))
            .collect();
    });
    cluster.settle();
    let placed: Vec<_> = cluster
        .live(service)
        .into_iter()
        .filter(|t| t.node.is_some())
        .collect();
    assert_eq!(placed.len(), 5);
    for task in &placed {
        let on: Vec<_> = task.addresses.iter().map(|a| a.network).collect();
        assert_eq!(on, [narrow, wide]);
    }
    assert_eq!(
        cluster.state.addresses(wide).unwrap().len(),
        5,
        "tasks without a node hold addresses"
    );
    assert_eq!(
        cluster.slot(service, 6).status.message,
        "network net2 has no free address (of 5)"
    );
}

#[test]
fn a_service_keeps_its_virtual_addresses() {
    let mut cluster = TestCluster::with_nodes(1);
    let (one, two) = (
        cluster.network(1, "10.1.0.0/29"),
        cluster.network(2, "10.2.0.0/29"),
    );
    let spec = ServiceSpec {
        name: "web".into(),
        template: TaskTemplate {
            networks: [one, two].iter().flat_map(|n| attached(*n)).collect(),
            ..TaskTemplate::default()
        },
        ..ServiceSpec::default()
    };
    let vips = |cluster: &TestCluster, spec: &ServiceSpec, old: &BTreeMap<NetworkId, Ipv4Addr>| {
        allocate::vips(&cluster.state, spec, old).map_err(|refusal| refusal.to_string())
    };
    let none = BTreeMap::new();
    let first = vips(&cluster, &spec, &none).unwrap();
    assert_eq!(
        first,
        [(one, [10, 1, 0, 2].into()), (two, [10, 2, 0, 2].into())].into()
    );
    let service = Service {
        id: ServiceId(1),
        meta: Meta::default(),
        spec: spec.clone(),
        template_revision: 0,
        previous: None,
        proven: None,
        runs: None,
        stop: None,
        is_resuming: false,
        update: None,
        vips: first.clone(),
    };
    cluster.apply(vec![Op::CreateService(Box::new(service))]);
    assert_eq!(vips(&cluster, &spec, &first).unwrap(), first);
    let mut fewer = spec.clone();
    fewer.template.networks.pop();
    assert_eq!(
        vips(&cluster, &fewer, &first)
            .unwrap()
            .into_keys()
            .collect::<Vec<_>>(),
        [one]
    );
    let round_robin = ServiceSpec {
        endpoint_mode: EndpointMode::Dnsrr,
        ..spec.clone()
    };
    assert_eq!(vips(&cluster, &round_robin, &first), Ok(none.clone()));
    // The next service gets an address after those of the first one and its tasks.
    cluster.settle();
    assert_eq!(
        vips(&cluster, &fewer, &none).unwrap(),
        [(one, [10, 1, 0, 4].into())].into()
    );
    cluster.scale(ServiceId(1), 4);
    cluster.settle();
    assert_eq!(
        vips(&cluster, &spec, &none),
        Err("service web: network net1 has no free address (of 5)".into())
    );
}
