//! Settings of the path between the nodes: port, gateway pool, MTU and 1:1 NAT.

use crate::{
    ingress::publish,
    lab::{Cluster, Lab, OUTSIDE, get, inside, ip, run_in, tcp},
};
use overlay::linux::Ns;
use std::{net::TcpListener, sync::Arc};

fn mtu(ns: &Ns, link: &str) -> u32 {
    let listing = run_in(ns, &format!("ip -o link show {link}"));
    let mut words = listing.split(' ').skip_while(|word| *word != "mtu");
    words.nth(1).unwrap().parse().unwrap()
}

#[test]
fn the_kernel_is_asked_for_vxlan_by_making_a_link() {
    assert!(overlay::linux::has_vxlan());
}

#[test]
fn nodes_use_the_clusters_port() {
    let mut lab = Lab::bare(2);
    for node in &mut lab.nodes {
        node.start_with(overlay::Config {
            vxlan_port: 7789,
            ..node.config()
        });
    }
    let mut cluster = Cluster::new();
    let specs = [0, 1].map(|n| cluster.task("web", n, n, &format!("10.0.9.{}", n + 2)));
    publish(&mut cluster, 2, &[(&specs[1], 1)]);
    lab.apply(&cluster.view);
    let tasks = [0, 1].map(|n| lab.nodes[n].attach(&specs[n]));
    tasks[1].serve(80, "web");
    tasks[0].get(ip("10.0.9.3"), 80).unwrap();
    inside(&lab.underlay, || get(lab.nodes[0].addr, 8080)).unwrap();
    let sockets = run_in(&lab.nodes[0].ns, "ss -uln");
    assert!(
        sockets.contains(":7789") && !sockets.contains(":4789"),
        "{sockets}"
    );
}

#[test]
fn a_node_whose_routes_cover_all_pools_takes_a_chosen_one() {
    let mut lab = Lab::bare(1);
    let node = &mut lab.nodes[0];
    let route = |node: &crate::lab::Node, nets: &str| {
        run_in(
            &node.ns,
            &format!("for net in {nets}; do ip route add $net via {OUTSIDE}; done"),
        );
    };
    let mut cluster = Cluster::new();
    let mut web = cluster.task("web", 1, 0, "10.0.9.2");
    web.ports = vec![tcp(8080, 80)];
    // The routes of a VPN are default routes.
    route(node, "0.0.0.0/1 128.0.0.0/1");
    node.start();
    node.overlay().set_view(cluster.view.clone());
    assert_eq!(node.attach(&web).attached.host_addr, ip("172.30.0.1"));
    node.purge().unwrap();

    route(node, "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16");
    let error = node
        .run(overlay::Overlay::start(node.config()))
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("172.16.0.0/12") && error.contains("--gateway-pool"),
        "{error}"
    );
    let gateway_pools = vec!["10.200.0.0/24".parse().unwrap()];
    node.start_with(overlay::Config {
        gateway_pools,
        ..node.config()
    });
    node.overlay().set_view(cluster.view.clone());
    let task = node.attach(&web);
    assert_eq!(task.attached.host_addr, ip("10.200.0.1"));
    task.serve(80, "web");
    inside(&lab.underlay, || get(node.addr, 8080)).unwrap();
}

#[test]
fn running_tasks_follow_the_smallest_mtu_of_the_cluster() {
    let lab = Lab::with_mtus(&[1500, 1400]);
    let reported = |n: usize| lab.nodes[n].overlay().watch_report().borrow().uplink_mtu;
    assert_eq!([reported(0), reported(1)], [1500, 1400]);
    let mut cluster = Cluster::new();
    let specs = [0, 1].map(|n| cluster.task("web", n, n, &format!("10.0.9.{}", n + 2)));
    lab.apply(&cluster.view);
    let tasks = [0, 1].map(|n| lab.nodes[n].attach(&specs[n]));
    tasks[1].serve_udp(7000, "");
    for smallest in [1400, 1500] {
        run_in(
            &lab.nodes[1].ns,
            &format!("ip link set und0 mtu {smallest}"),
        );
        cluster.view.data_path.mtu = Some(smallest);
        lab.apply(&cluster.view);
        assert_eq!(reported(1), smallest);
        for (task, peer) in tasks.iter().zip(["10.0.9.3", "10.0.9.2"]) {
            let route = run_in(&task.ns, &format!("ip route get {peer}"));
            assert!(route.contains(&format!("mtu {}", smallest - 50)), "{route}");
        }
        assert_eq!(
            tasks.each_ref().map(|task| mtu(&task.ns, "eth0")),
            [1500, smallest]
        );
        assert!(tasks[0].ask_udp(ip("10.0.9.3"), 7000, &[7; 1420]).is_some());
    }
}

#[test]
fn bridges_have_the_mtu_of_the_way_out() {
    let lab = Lab::bare(1);
    let node = &lab.nodes[0];
    run_in(&node.ns, "ip link set und0 mtu 1400");
    let local = node.local_networks();
    let container = node.container(&local, "172.17.0.2", &[]);
    assert_eq!(mtu(&container, "eth0"), 1400);
    run_in(&node.ns, "ip link set und0 mtu 9000");
    node.run(async move { local.resync().await }).unwrap();
    assert_eq!(mtu(&container, "eth0"), 1500);
}

#[test]
fn nodes_behind_one_to_one_nat_reach_each_other_and_themselves() {
    let mut lab = Lab::bare(2);
    let public = [ip("203.0.113.10"), ip("203.0.113.11")];
    // The router translates between the two nodes, and sends nothing back to where it came from.
    // Turn off br_netfilter for its bridge: with it, the translated packets never arrive.
    run_in(
        &lab.underlay,
        "echo 1 > /proc/sys/net/ipv4/ip_forward
        echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables || true
        nft 'table ip nat {
            chain a { type nat hook prerouting priority -100;
                ip saddr != 192.168.205.10 ip daddr 203.0.113.10 dnat to 192.168.205.10
                ip saddr != 192.168.205.11 ip daddr 203.0.113.11 dnat to 192.168.205.11; }
            chain b { type nat hook postrouting priority 100;
                ip saddr 192.168.205.10 snat to 203.0.113.10
                ip saddr 192.168.205.11 snat to 203.0.113.11; }
        }'",
    );
    let mut cluster = Cluster::new();
    let mut specs = [0, 1].map(|n| cluster.task("web", n, n, &format!("10.0.9.{}", n + 2)));
    specs[1].ports = vec![tcp(8081, 80)];
    publish(&mut cluster, 2, &[(&specs[1], 1)]);
    for (n, node) in lab.nodes.iter_mut().enumerate() {
        node.start_with(overlay::Config {
            vtep: public[n],
            ..node.config()
        });
        let endpoint = cluster.network().endpoints.get_mut(&specs[n].id).unwrap();
        Arc::make_mut(endpoint).node = public[n];
    }
    let ingress = Arc::make_mut(&mut cluster.view.ingress);
    ingress.nodes = public.into();
    for port in ingress.ports.values_mut() {
        port.tasks = [(specs[1].id.clone(), public[1])].into();
    }
    lab.apply(&cluster.view);
    let tasks = [0, 1].map(|n| lab.nodes[n].attach(&specs[n]));
    tasks[1].serve(80, "web");
    assert_eq!(tasks[0].get(ip("10.0.9.3"), 80).unwrap(), "web 10.0.9.2");
    let seen = inside(&lab.underlay, || get(lab.nodes[0].addr, 8080));
    assert_eq!(seen.unwrap(), format!("web {OUTSIDE}"));
    let owner = &lab.nodes[1];
    let daemon = inside(&owner.ns, || TcpListener::bind((owner.addr, 2377))).unwrap();
    std::thread::spawn(move || daemon.incoming().for_each(drop));
    for (n, from) in [&owner.ns, &tasks[1].ns, &lab.nodes[0].ns, &tasks[0].ns]
        .iter()
        .enumerate()
    {
        for (addr, port) in [
            (public[0], 8080),
            (public[1], 8080),
            (public[1], 8081),
            (public[1], 2377),
        ] {
            let answer = inside(from, || get(addr, port));
            assert!(answer.is_ok(), "from {n} to {addr}:{port}: {answer:?}");
        }
    }
}
