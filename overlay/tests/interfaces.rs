//! The links, addresses and routes that a task's programs see.

use crate::{
    ingress::publish,
    lab::{
        Cluster, Lab, OUTSIDE, Task, get, inside, ip, machine_behind, path_of, run_in, serve_at,
        tcp, try_in,
    },
};
use overlay::{Attachment, NetworkId, PortTrial, TaskNet, linux::Ns, plan::host_veth};
use std::{
    io::ErrorKind,
    net::{Ipv4Addr, TcpListener, UdpSocket},
};

/// Adds the network `front`, and makes it the task's second one.
fn join_front(cluster: &mut Cluster, task: &mut TaskNet) {
    cluster.add_network("front", "front", 4098, "10.0.10.0/24");
    task.networks.push(Attachment {
        network: NetworkId::new("front").unwrap(),
        addr: ip("10.0.10.2"),
        aliases: Vec::new(),
    });
}

/// Returns the names of the links with their IPv4 addresses.
fn addresses(ns: &Ns) -> String {
    run_in(ns, "ip -o -4 addr | awk '{ printf \"%s %s \", $2, $4 }'")
}

#[test]
fn eth0_has_the_first_networks_address_and_the_default_route() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.network().internal = true;
    let mut two = cluster.task("two", 1, 0, "10.0.9.2");
    join_front(&mut cluster, &mut two);
    let mut none = cluster.task("none", 1, 0, "10.0.9.3");
    none.networks.clear();
    lab.set_view(&cluster.view);
    serve_at(&lab.underlay, OUTSIDE, 80, "outside");
    for (spec, expected) in [
        (two, "eth0 10.0.9.2/24 eth1 10.0.10.2/24"),
        (none, "eth0 172.30.0.3/32"),
    ] {
        let task = lab.nodes[0].attach(&spec);
        assert_eq!(addresses(&task.ns), format!("lo 127.0.0.1/8 {expected} "));
        let route = run_in(&task.ns, "ip route show default");
        assert_eq!(route.trim(), "default via 172.30.0.1 dev eth0");
        // VPN clients add such a route to their server.
        run_in(&task.ns, &format!("ip route add {OUTSIDE} via 172.30.0.1"));
        run_in(&task.ns, "nft flush ruleset");
        let seen = task.get(OUTSIDE, 80).unwrap();
        assert_eq!(seen, format!("outside {}", lab.nodes[0].addr));
    }
}

#[test]
fn a_task_that_masquerades_on_eth0_routes_to_the_outside_and_to_services() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("db", Some("10.0.9.100"));
    let vpn = cluster.task("vpn", 1, 0, "10.0.9.2");
    let db = cluster.task("db", 1, 1, "10.0.9.3");
    lab.set_view(&cluster.view);
    let vpn = lab.nodes[0].attach(&vpn);
    lab.nodes[1].attach(&db).serve(80, "db");
    serve_at(&lab.underlay, OUTSIDE, 80, "outside");
    let client = machine_behind(&vpn.ns, "wg0", "10.8.0.1", "10.8.0.2");
    run_in(
        &vpn.ns,
        "echo 1 > /proc/sys/net/ipv4/ip_forward && iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE",
    );
    let seen = |addr| inside(&client, || get(addr, 80)).unwrap();
    assert_eq!(seen(OUTSIDE), format!("outside {}", lab.nodes[0].addr));
    assert_eq!(seen(ip("10.0.9.3")), "db 10.0.9.2");
    assert_eq!(seen(ip("10.0.9.100")), "db 10.0.9.2");
}

#[test]
fn a_program_on_its_host_names_address_answers_on_published_ports() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    let mut spec = cluster.task("web", 1, 1, "10.0.9.2");
    join_front(&mut cluster, &mut spec);
    spec.ports = vec![tcp(8081, 80)];
    publish(&mut cluster, 2, &[(&spec, 1)]);
    lab.apply(&cluster.view);
    let [entry, owner] = [&lab.nodes[0], &lab.nodes[1]];
    let task = owner.attach(&spec);
    serve_at(&task.ns, task.resolve(&spec.hostname)[0], 80, "web");
    for (addr, port) in [(entry.addr, 8080), (owner.addr, 8080), (owner.addr, 8081)] {
        let seen = inside(&lab.underlay, || get(addr, port)).unwrap();
        assert_eq!(seen, format!("web {OUTSIDE}"));
    }
    for (node, port) in [(entry, 8080), (owner, 8080), (owner, 8081)] {
        inside(&node.ns, || get(Ipv4Addr::LOCALHOST, port)).unwrap();
    }
}

#[test]
fn only_proxies_reach_the_host_names_address_from_a_second_network() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    let mut spec = cluster.task("web", 1, 0, "10.0.9.2");
    join_front(&mut cluster, &mut spec);
    let [mut proxy, other] = [3, 4].map(|last| {
        let mut client = cluster.task("client", last, 0, &format!("10.0.10.{last}"));
        cluster.remove(&client);
        client.networks[0].network = NetworkId::new("front").unwrap();
        client
    });
    lab.set_view(&cluster.view);
    let task = node.attach(&spec);
    serve_at(&task.ns, ip("10.0.9.2"), 80, "first");
    serve_at(&task.ns, ip("10.0.9.2"), 81, "first");
    serve_at(&task.ns, ip("10.0.10.2"), 81, "second");
    // A route is added while the task runs.
    proxy.names = vec!["clusterd-proxy".into()];
    cluster.add_endpoints("front", std::slice::from_ref(&proxy));
    lab.apply(&cluster.view);

    let proxy = node.attach(&proxy);
    assert_eq!(proxy.get(ip("10.0.10.2"), 80).unwrap(), "first 10.0.10.3");
    assert_eq!(proxy.get(ip("10.0.10.2"), 81).unwrap(), "second 10.0.10.3");
    let refused = node.attach(&other).get(ip("10.0.10.2"), 80).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    let overlay = node.overlay();
    let addr = (ip("10.0.10.2"), 80).into();
    let trial = node.run(async move { overlay.try_port(spec.id, addr, false).await });
    assert!(matches!(trial, Ok(PortTrial::Open(Ok(_)))), "{trial:?}");
}

#[test]
fn icmp_errors_pass_in_both_directions() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    let spec = cluster.task("web", 1, 0, "10.0.9.2");
    publish(&mut cluster, 1, &[(&spec, 0)]);
    lab.apply(&cluster.view);
    let task = node.attach(&spec);
    for (from, to) in [(&task.ns, OUTSIDE), (&lab.underlay, node.addr)] {
        let socket = inside(from, || UdpSocket::bind("0.0.0.0:0")).unwrap();
        socket.set_read_timeout(Some(crate::lab::TIMEOUT)).unwrap();
        socket.connect((to, 8080)).unwrap();
        socket.send(b"x").unwrap();
        let error = socket.recv(&mut [0]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "to {to}");
    }
}

#[test]
fn a_task_can_neither_use_nor_divert_the_way_out_of_its_neighbour() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.network().internal = true;
    let mut open = cluster.task("open", 1, 0, "10.0.9.2");
    join_front(&mut cluster, &mut open);
    let closed = cluster.task("closed", 1, 0, "10.0.9.3");
    lab.set_view(&cluster.view);
    let open = lab.nodes[0].attach(&open);
    let closed = lab.nodes[0].attach(&closed);
    let server = inside(&lab.underlay, || UdpSocket::bind((OUTSIDE, 9000))).unwrap();
    server.set_read_timeout(Some(crate::lab::TIMEOUT)).unwrap();
    let send = |task: &Task, from: &str, text: &[u8]| {
        let socket = inside(&task.ns, || UdpSocket::bind((from, 0))).unwrap();
        socket.send_to(text, (OUTSIDE, 9000)).unwrap();
    };
    run_in(&closed.ns, "ip addr add 10.0.9.2/32 dev lo");
    send(&closed, "10.0.9.2", b"closed");
    run_in(
        &closed.ns,
        "ip addr flush dev lo && ip addr add 172.30.0.1/32 dev eth0",
    );
    try_in(&closed.ns, "busybox ping -c 1 -W 1 -I 172.30.0.1 10.0.9.2");
    send(&open, "10.0.9.2", b"open");
    let mut buffer = [0; 10];
    let len = server.recv(&mut buffer).unwrap();
    assert_eq!(&buffer[..len], b"open");
}

#[test]
fn a_task_with_gw0_and_a_resolver_on_port_53_is_adopted_as_it_is() {
    let mut lab = Lab::new(1);
    let mut cluster = Cluster::new();
    let mut spec = cluster.task("web", 1, 0, "10.0.9.2");
    spec.ports = vec![tcp(8080, 80)];
    let peer = cluster.task("peer", 1, 0, "10.0.9.3");
    let node = &mut lab.nodes[0];
    node.shutdown();
    let path = node.netns_dir().join(format!("t-{}", spec.id));
    let (ns, ()) = Ns::create(&path, || Ok(())).unwrap();
    let veth = host_veth(&spec.id);
    run_in(
        &node.ns,
        &format!(
            "ip link add {veth} up type veth peer name gw0 address 02:42:ac:1e:00:07 netns {}
            ip addr add 172.30.0.1 peer 172.30.0.7 dev {veth}",
            path_of(&ns)
        ),
    );
    run_in(
        &ns,
        "ip link set lo up && ip link set gw0 up && ip addr add 172.30.0.7/32 dev gw0
        ip route add default via 172.30.0.1 dev gw0 onlink",
    );
    let held = inside(&ns, || {
        let udp = UdpSocket::bind("127.0.0.11:53").unwrap();
        let tcp = TcpListener::bind("127.0.0.11:53").unwrap();
        vec![udp.into(), tcp.into()]
    });
    let uplink = || {
        run_in(
            &ns,
            "ip -o link show gw0 | cut -d: -f1,2; ip route show default",
        )
    };
    let before = uplink();

    node.start();
    node.overlay().set_view(cluster.view.clone());
    let task = Task::new(node.adopt(&spec, held).unwrap());
    let peer = node.attach(&peer);
    node.finish_adoption();
    node.resync();
    assert_eq!(uplink(), before);
    assert_eq!(task.attached.gateway_addr, ip("172.30.0.7"));
    assert_eq!(task.resolve("peer.1"), [ip("10.0.9.3")]);
    task.serve(80, "web");
    peer.get(ip("10.0.9.2"), 80).unwrap();
    let addr = node.addr;
    inside(&lab.underlay, || get(addr, 8080)).unwrap();
}
