//! The host's side: published ports, outgoing connections, refused settings.

use crate::lab::{Cluster, Lab, OUTSIDE, dns::rcode, eventually, get, inside, ip, run_in, tcp};
use overlay::{Error, Protocol, PublishedPort};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

fn one_task() -> (Cluster, overlay::TaskNet) {
    let mut cluster = Cluster::new();
    cluster.service("web", None);
    let task = cluster.task("web", 1, 0, "10.0.9.2");
    (cluster, task)
}

#[test]
fn the_hosts_end_of_a_gateway_link_has_no_random_address_for_udev_to_replace() {
    let lab = Lab::new(1);
    let (cluster, web) = one_task();
    lab.set_view(&cluster.view);
    let _task = lab.nodes[0].attach(&web);
    let name = overlay::plan::host_veth(&web.id);
    let link = run_in(&lab.nodes[0].ns, &format!("ip link show {name}"));
    assert!(link.contains("link/ether fe:42:"), "{link}");
}

#[test]
fn a_published_port_keeps_the_clients_address() {
    let lab = Lab::new(1);
    let (cluster, mut web) = one_task();
    web.ports = vec![
        tcp(8080, 80),
        PublishedPort {
            protocol: Protocol::Udp,
            published: 8080,
            target: 7000,
        },
    ];
    lab.set_view(&cluster.view);
    let node = &lab.nodes[0];
    let task = node.attach(&web);
    task.serve(80, "web");
    task.serve_udp(7000, "echo ");
    let seen = inside(&lab.underlay, || get(node.addr, 8080)).unwrap();
    assert_eq!(seen, format!("web {OUTSIDE}"));
    let udp = inside(&lab.underlay, || crate::lab::ask_udp(node.addr, 8080, b"x"));
    assert_eq!(udp.unwrap(), b"echo x");
    // From the node itself, through its address and its loopback.
    let own = inside(&node.ns, || get(node.addr, 8080)).unwrap();
    assert_eq!(own, format!("web {}", node.addr));
    assert!(
        inside(&node.ns, || get(Ipv4Addr::LOCALHOST, 8080))
            .unwrap()
            .starts_with("web 172.30.0.1")
    );
    // From another task of the node, and from the publishing task itself.
    let mut other = one_task().1;
    other.id = overlay::TaskId::new("other").unwrap();
    other.networks.clear();
    let other = node.attach(&other);
    for from in [&other, &task] {
        assert_eq!(from.get(node.addr, 8080).unwrap(), "web 172.30.0.1");
    }
    // A port that isn't published can't be reached by adding a route to the gateway pool.
    run_in(
        &lab.underlay,
        &format!("ip route add 172.30.0.0/16 via {}", node.addr),
    );
    let direct = inside(&lab.underlay, || {
        std::net::TcpStream::connect_timeout(
            &(task.attached.gateway_addr, 80).into(),
            std::time::Duration::from_millis(300),
        )
    });
    assert!(direct.is_err());
    // The port is free after the task is detached.
    node.detach(&web);
    drop(inside(&node.ns, || TcpListener::bind("0.0.0.0:8080")).unwrap());
    assert!(inside(&lab.underlay, || get(node.addr, 8080)).is_err());
}

#[test]
fn outgoing_connections_have_the_nodes_address() {
    let lab = Lab::new(1);
    let (cluster, web) = one_task();
    lab.set_view(&cluster.view);
    let node = &lab.nodes[0];
    let task = node.attach(&web);
    let listener = inside(&lab.underlay, || {
        TcpListener::bind((OUTSIDE, 9000)).unwrap()
    });
    let seen = std::thread::spawn(move || listener.accept().unwrap().1.ip());
    assert_eq!(task.get(OUTSIDE, 9000).unwrap(), "");
    assert_eq!(seen.join().unwrap(), node.addr);
}

#[test]
fn a_port_in_use_is_refused_with_its_holder_and_leaves_no_state() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let (mut cluster, mut web) = one_task();
    let mut second = cluster.task("web", 2, 0, "10.0.9.3");
    lab.set_view(&cluster.view);
    let before = node.listing();
    let listener = inside(&node.ns, || TcpListener::bind("0.0.0.0:8080").unwrap());
    web.ports = vec![tcp(8081, 80), tcp(8080, 80)];
    let error = node.try_attach(web.clone()).unwrap_err();
    assert!(matches!(error, Error::PortTaken { port: 8080, .. }));
    let pid = format!("(pid {})", std::process::id());
    assert!(error.to_string().contains(&pid), "{error}");
    assert_eq!(node.listing(), before);
    // The other port isn't reserved for the failed task.
    drop(inside(&node.ns, || TcpListener::bind("0.0.0.0:8081")).unwrap());
    drop(listener);
    // A program that the overlay is starting has the listener until its `exec`.
    eventually("the port is free", || {
        let listening = run_in(&node.ns, "ss -ltnH sport = :8080");
        listening.is_empty().then_some(())
    });
    let _web = node.attach(&web);
    // The task has the port, so other tasks and programs can't use it.
    second.ports = vec![tcp(8080, 80)];
    let error = node.try_attach(second).unwrap_err();
    assert!(
        error.to_string().contains("is taken by task web1id"),
        "{error}"
    );
    assert!(inside(&node.ns, || UdpSocket::bind("0.0.0.0:8080")).is_ok());
    assert!(inside(&node.ns, || TcpListener::bind("0.0.0.0:8080")).is_err());
}

#[test]
fn invalid_settings_are_refused_without_changes() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let (cluster, good) = one_task();
    lab.set_view(&cluster.view);
    let before = node.listing();
    let refuse = |change: &dyn Fn(&mut overlay::TaskNet), text: &str| {
        let mut task = good.clone();
        change(&mut task);
        let error = node.try_attach(task).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    };
    refuse(
        &|t| t.networks[0].addr = ip("10.9.9.9"),
        "10.9.9.9 is not a host address of network demo (10.0.9.0/24)",
    );
    refuse(
        &|t| t.networks[0].addr = ip("10.0.9.255"),
        "is not a host address",
    );
    refuse(
        &|t| t.networks[0].network = overlay::NetworkId::new("nonet").unwrap(),
        "network nonet is not known",
    );
    refuse(&|t| t.ports = vec![tcp(0, 80)], "port 0");
    refuse(
        &|t| t.ports = vec![tcp(80, 80), tcp(80, 81)],
        "published twice",
    );
    assert_eq!(node.listing(), before);
}

#[test]
fn start_fails_with_the_cause_on_an_unsuitable_machine() {
    let lab = Lab::bare(1);
    let node = &lab.nodes[0];
    let start = |change: &dyn Fn(&mut overlay::Config)| {
        let mut config = node.config();
        change(&mut config);
        node.run(overlay::Overlay::start(config))
            .unwrap_err()
            .to_string()
    };
    let before = node.listing();
    let error = start(&|c| (c.vtep, c.local_addr) = (ip("10.1.2.3"), ip("10.1.2.3")));
    assert_eq!(
        error,
        format!(
            "advertise address 10.1.2.3 is not an address of this machine, which has {}",
            node.addr
        )
    );
    let error = start(&|c| c.gateway_pools = vec!["192.168.0.0/16".parse().unwrap()]);
    assert!(error.contains("192.168.205.0/24"), "{error}");
    assert_eq!(node.listing(), before);
}

#[test]
fn a_udp_flow_to_a_port_of_the_node_moves_to_the_new_task() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let (mut cluster, mut old) = one_task();
    let mut new = cluster.task("web", 2, 0, "10.0.9.3");
    let port = PublishedPort {
        protocol: Protocol::Udp,
        published: 514,
        target: 7000,
    };
    (old.ports, new.ports) = (vec![port], vec![port]);
    lab.set_view(&cluster.view);
    let to = format!("{}:514", node.addr);
    let flow = inside(&lab.underlay, || crate::lab::Flow::start(&to));
    node.attach(&old).serve_udp(7000, "old");
    flow.wait_for("old");
    node.detach(&old);
    node.attach(&new).serve_udp(7000, "new");
    flow.wait_for("new");
}

#[test]
fn tasks_on_internal_networks_reach_only_each_other() {
    let lab = Lab::new(2);
    let (mut cluster, mut web) = one_task();
    let client = cluster.task("web", 2, 1, "10.0.9.3");
    cluster.network().internal = true;
    cluster.add_network("public", "public", 4098, "10.0.10.0/24");
    web.ports = vec![tcp(8080, 80)];
    lab.set_view(&cluster.view);
    let [first, second] = lab.nodes.as_slice() else {
        panic!("two nodes");
    };
    let (web, client) = (first.attach(&web), second.attach(&client));
    web.serve(80, "web");
    assert_eq!(client.get(ip("10.0.9.2"), 80).unwrap(), "web 10.0.9.3");
    // A published port still answers.
    let seen = inside(&lab.underlay, || get(first.addr, 8080)).unwrap();
    assert_eq!(seen, format!("web {OUTSIDE}"));

    let listen = || TcpListener::bind("0.0.0.0:9000").unwrap();
    let _outside = inside(&lab.underlay, listen);
    let _host = inside(&second.ns, listen);
    let gateway = client.attached.host_addr;
    for (addr, port) in [
        (OUTSIDE, 9000),
        (second.addr, 9000),
        (gateway, 9000),
        (first.addr, 8080),
    ] {
        let error = client.get(addr, port).unwrap_err();
        let kind = error.kind();
        assert_eq!(
            kind,
            std::io::ErrorKind::NetworkUnreachable,
            "{addr}: {error}"
        );
    }
    // Questions for other names could carry data to the outside.
    std::fs::write(
        second.dir.path().join("resolv.conf"),
        format!("nameserver {OUTSIDE}"),
    )
    .unwrap();
    let server = inside(&lab.underlay, || UdpSocket::bind((OUTSIDE, 53)).unwrap());
    assert_eq!(rcode(&client.query("example.org", 1)), 3);
    server.set_nonblocking(true).unwrap();
    assert!(server.recv(&mut [0; 100]).is_err());

    // With another network, a task has a way out.
    let mut both = cluster.task("web", 3, 1, "10.0.9.4");
    both.networks.push(overlay::Attachment {
        network: overlay::NetworkId::new("public").unwrap(),
        addr: ip("10.0.10.4"),
        aliases: Vec::new(),
    });
    let both = second.attach(&both);
    assert!(inside(&both.ns, || std::net::TcpStream::connect((OUTSIDE, 9000))).is_ok());
}

#[test]
fn other_firewalls_accept_containers_or_are_named() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let (cluster, mut web) = one_task();
    web.ports = vec![tcp(8080, 80)];
    lab.set_view(&cluster.view);
    node.finish_adoption();
    let task = node.attach(&web);
    task.serve(80, "web");
    let _outside = inside(&lab.underlay, || {
        TcpListener::bind((OUTSIDE, 9000)).unwrap()
    });
    let works = || {
        let connect = || {
            std::net::TcpStream::connect_timeout(
                &(OUTSIDE, 9000).into(),
                std::time::Duration::from_millis(300),
            )
        };
        let is_out = inside(&task.ns, connect).is_ok();
        let published = || {
            std::net::TcpStream::connect_timeout(
                &(node.addr, 8080).into(),
                std::time::Duration::from_millis(300),
            )
        };
        is_out && inside(&lab.underlay, published).is_ok()
    };
    assert!(works());
    // Docker and ufw set this policy, and have these chains.
    for (program, chain) in [
        ("iptables-nft", "DOCKER-USER"),
        ("iptables-legacy", "ufw-before-forward"),
    ] {
        let close = format!(
            "{program} -P FORWARD DROP; {program} -N {chain}; {program} -A FORWARD -j {chain}"
        );
        run_in(&node.ns, &close);
        assert!(!works(), "{program}");
        node.resync();
        eventually(program, || works().then_some(()));
    }
    let report = node.overlay().watch_report();
    assert_eq!(report.borrow().problems, [""; 0]);
    run_in(
        &node.ns,
        "nft 'table inet mine { chain forward { type filter hook forward priority 0; policy drop; }; }'",
    );
    assert!(!works());
    node.resync();
    let problem = eventually("a warning", || {
        let problem = message::Message::list(report.borrow().problems.clone());
        (!problem.is_empty()).then_some(problem)
    });
    assert!(
        problem.contains("table inet mine, chain forward"),
        "{problem}"
    );
    for rule in problem.split('`').filter(|rule| rule.ends_with(" accept")) {
        run_in(
            &node.ns,
            &format!("nft 'add rule inet mine forward {rule}'"),
        );
    }
    eventually("the advice helps", || works().then_some(()));
    node.resync();
    eventually("no warning is left", || {
        report.borrow().problems.is_empty().then_some(())
    });
}
