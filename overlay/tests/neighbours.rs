//! Machines beside a node that are no members of its cluster, and programs on the node that change its rules.

use crate::{
    ingress::publish,
    lab::{
        Cluster, Lab, OUTSIDE, RESYNC_INTERVAL, TIMEOUT, eventually, get, inside, ip,
        machine_behind, node_addr, path_of, run_in, tcp,
    },
};
use overlay::{linux::Ns, plan::ingress_addr};
use std::{
    net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    sync::Arc,
    time::Duration,
};

fn connects(from: &Ns, addr: Ipv4Addr, port: u16) -> bool {
    let limit = Duration::from_millis(500);
    inside(from, || {
        TcpStream::connect_timeout(&(addr, port).into(), limit)
    })
    .is_ok()
}

fn listen(ns: &Ns, port: u16) -> std::net::TcpListener {
    inside(ns, || std::net::TcpListener::bind(("0.0.0.0", port))).unwrap()
}

#[test]
fn a_port_on_the_loopback_is_closed_to_a_neighbour_that_routes_to_it() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    let web = cluster.task("web", 1, 1, "10.0.9.2");
    publish(&mut cluster, 2, &[(&web, 1)]);
    for port in Arc::make_mut(&mut cluster.view.ingress).ports.values_mut() {
        port.addr = Some(Ipv4Addr::LOCALHOST);
    }
    lab.apply(&cluster.view);
    let task = lab.nodes[1].attach(&web);
    task.serve(80, "web");
    run_in(
        &lab.underlay,
        "ip addr flush dev lo; echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet",
    );
    let hidden = ingress_addr(node_addr(1));
    for node in &lab.nodes {
        inside(&node.ns, || get(Ipv4Addr::LOCALHOST, 8080)).unwrap();
        for addr in [Ipv4Addr::LOCALHOST, hidden] {
            run_in(
                &lab.underlay,
                &format!("ip route replace {addr} via {}", node.addr),
            );
            assert!(
                !connects(&lab.underlay, addr, 8080),
                "{addr} at {}",
                node.addr
            );
        }
    }
}

#[test]
fn a_node_routes_for_neighbours_only_if_it_did_before() {
    let mut lab = Lab::bare(2);
    run_in(&lab.nodes[1].ns, "echo 1 > /proc/sys/net/ipv4/ip_forward");
    let mut cluster = Cluster::new();
    for (n, was_router) in [(0, false), (1, true)] {
        let node = &mut lab.nodes[usize::from(n)];
        let far = format!("10.77.{n}.2");
        let private = machine_behind(&node.ns, "priv", &format!("10.77.{n}.1"), &far);
        let _server = listen(&private, 80);
        run_in(
            &lab.underlay,
            &format!("ip route add {far} via {}", node.addr),
        );
        let is_router = || connects(&lab.underlay, ip(&far), 80);
        node.start();
        let spec = cluster.task("web", n, n, &format!("10.0.9.{}", n + 2));
        node.overlay().set_view(cluster.view.clone());
        assert!(connects(&node.attach(&spec).ns, ip(&far), 80));
        assert_eq!(is_router(), was_router);
        // The next daemon finds forwarding on, and no rules.
        node.shutdown();
        run_in(&node.ns, "nft flush ruleset");
        node.start();
        assert_eq!(is_router(), was_router);
        node.purge().unwrap();
        assert_eq!(is_router(), was_router);
        assert_eq!(run_in(&node.ns, "nft list ruleset"), "");
    }
}

#[test]
fn the_bridges_of_other_programs_keep_working() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    run_in(&node.ns, "ip link add vmbr0 up type bridge");
    let guests = [2, 3].map(|n| {
        let guest = Ns::anonymous().unwrap();
        let peer = path_of(&guest);
        run_in(
            &node.ns,
            &format!("ip link add tap{n} master vmbr0 up type veth peer name eth0 netns {peer}"),
        );
        run_in(
            &guest,
            &format!("ip link set eth0 up && ip addr add 10.78.0.{n}/24 dev eth0"),
        );
        guest
    });
    let _server = listen(&guests[1], 80);
    eventually("frames cross the bridge", || {
        connects(&guests[0], ip("10.78.0.3"), 80).then_some(())
    });
    // Docker starts after the daemon.
    let container = machine_behind(&node.ns, "docker0", "10.79.0.1", "10.79.0.2");
    run_in(
        &lab.underlay,
        &format!("ip route add 10.79.0.2 via {}", node.addr),
    );
    let _server = listen(&lab.underlay, 80);
    eventually("packets are forwarded", || {
        connects(&container, OUTSIDE, 80).then_some(())
    });
}

/// Returns a VXLAN packet for the task 10.0.9.2 on the lab's network, with a datagram of one byte for its port 7000.
fn vxlan_packet(byte: u8) -> Vec<u8> {
    let mut header = [
        0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0, 10, 0, 9, 99, 10, 0, 9, 2,
    ];
    let words = header
        .chunks(2)
        .map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
    let checksum = !words.sum::<u16>();
    header[10..12].copy_from_slice(&checksum.to_be_bytes());
    let vxlan = [8, 0, 0, 0, 0, 0x10, 0x01, 0];
    let ethernet = [2, 0x42, 10, 0, 9, 2, 2, 0x42, 10, 0, 9, 99, 8, 0];
    let udp = [0x1b, 0x58, 0x1b, 0x58, 0, 9, 0, 0, byte];
    [&vxlan[..], &ethernet, &header, &udp].concat()
}

#[test]
fn only_members_may_send_vxlan_packets() {
    let mut lab = Lab::new(2);
    let mut cluster = Cluster::new();
    let spec = cluster.task("web", 1, 0, "10.0.9.2");
    let other = cluster.task("web", 2, 1, "10.0.9.3");
    // The view has no list of members, like one from a manager of an earlier release.
    lab.apply(&cluster.view);
    let task = lab.nodes[0].attach(&spec);
    let other = lab.nodes[1].attach(&other);
    let containers = [0, 1].map(|n| {
        let node = &lab.nodes[n];
        node.container(&node.local_networks(), "172.17.0.2", &[])
    });
    let socket = inside(&task.ns, || UdpSocket::bind("0.0.0.0:7000")).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let (member, neighbour) = (lab.nodes[1].ns.clone(), lab.underlay.clone());
    let to = SocketAddr::from((node_addr(0), 4789));
    let send = |from: &Ns, byte| {
        inside(from, || {
            UdpSocket::bind("0.0.0.0:0")?.send_to(&vxlan_packet(byte), to)
        })
        .unwrap();
    };
    // A packet of the member follows, so that there is always one to wait for.
    let arrives = |from: &Ns| {
        send(from, 1);
        std::thread::sleep(Duration::from_millis(50));
        send(&member, 2);
        let received = std::iter::repeat_with(|| {
            let mut byte = [0];
            socket.recv(&mut byte).unwrap();
            byte[0]
        });
        received.take_while(|byte| *byte != 2).count() > 0
    };
    for from in [
        &neighbour,
        &task.ns,
        &other.ns,
        &containers[0],
        &containers[1],
    ] {
        assert!(!arrives(from));
    }
    // The neighbour joins.
    cluster.view.data_path.members = [node_addr(0), node_addr(1), OUTSIDE].into();
    lab.apply(&cluster.view);
    assert!(arrives(&neighbour));
    cluster.view.data_path.members.remove(&OUTSIDE);
    lab.apply(&cluster.view);
    assert!(!arrives(&neighbour));
    // The members stay without a daemon, and with one that has lost its assignments.
    lab.nodes[0].shutdown();
    assert!(!arrives(&neighbour));
    lab.nodes[0].start();
    lab.nodes[0].overlay().set_view(overlay::View::default());
    lab.nodes[0].resync();
    assert!(!arrives(&neighbour));
}

/// The periodic resync comes later than the lab's time limit.
#[test]
fn deleted_rules_and_routes_return_without_a_resync() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    let mut web = cluster.task("web", 1, 1, "10.0.9.2");
    web.ports = vec![tcp(8081, 80)];
    publish(&mut cluster, 2, &[(&web, 1)]);
    lab.apply(&cluster.view);
    let node = &lab.nodes[1];
    let task = node.attach(&web);
    task.serve(80, "web");
    let local = node.local_networks();
    let _server = listen(&node.container(&local, "172.17.0.2", &[tcp(8082, 80)]), 80);
    node.run(async move {
        drop(tokio::spawn(async move {
            local.keep_repaired(RESYNC_INTERVAL).await
        }))
    });
    let state = || {
        let commands =
            "for t in '' _ingress _local _forwarding; do nft -s list table ip clusterd$t 2>&1; done
            ip rule; ip -4 route show table all | sed 's/ linkdown//' | sort";
        run_in(&node.ns, commands)
    };
    let before = state();
    let mark = overlay::plan::ingress_mark(node_addr(0));
    let rule = format!("lookup {mark} proto kernel");
    assert!(run_in(&node.ns, "ip -d rule").contains(&rule));
    for damage in [
        "nft flush ruleset",
        "nft flush chain ip clusterd_ingress dnat_in",
        "nft flush chain ip clusterd_local published",
        "nft flush table ip clusterd_forwarding",
        "ip rule del priority 4789",
        &format!("ip route flush table {mark}"),
        &format!("ip route del {}", task.attached.gateway_addr),
    ] {
        run_in(&node.ns, damage);
        eventually(damage, || (state() == before).then_some(()));
    }
    for (node, port) in [(0, 8080), (1, 8081), (1, 8082)] {
        eventually("the port answers", || {
            connects(&lab.underlay, node_addr(node), port).then_some(())
        });
    }
    // A rule as earlier releases made it is replaced.
    run_in(
        &node.ns,
        &format!(
            "ip rule add priority 4789 fwmark {mark} table {mark}; ip rule del priority 4789 protocol kernel"
        ),
    );
    eventually("only the protected rule exists", || {
        let rules = run_in(&node.ns, "ip -d rule show priority 4789");
        (rules.lines().count() == 1 && rules.contains(&rule)).then_some(())
    });
}
