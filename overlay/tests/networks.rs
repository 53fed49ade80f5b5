//! Overlay networks across nodes: packets and virtual addresses.

use crate::lab::{Cluster, Lab, eventually, inside, ip, run_in};
use std::{
    collections::BTreeSet,
    io::{ErrorKind, Read, Write},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

#[test]
fn packets_reach_other_nodes_over_vxlan() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("a", None);
    cluster.service("b", None);
    let (a, b) = (
        cluster.task("a", 1, 0, "10.0.9.2"),
        cluster.task("b", 1, 1, "10.0.9.3"),
    );
    lab.set_view(&cluster.view);
    let (a, b) = (lab.nodes[0].attach(&a), lab.nodes[1].attach(&b));
    b.serve(80, "b");
    b.serve_udp(7000, "echo ");
    assert_eq!(a.get(ip("10.0.9.3"), 80).unwrap(), "b 10.0.9.2");
    assert_eq!(
        a.ask_udp(ip("10.0.9.3"), 7000, b"hello").unwrap(),
        b"echo hello"
    );
    run_in(&a.ns, "busybox ping -c 2 -W 2 10.0.9.3");
    // The largest packet arrives unfragmented: its UDP payload just fits the link's MTU.
    let large = a.ask_udp(ip("10.0.9.3"), 7000, &[b'x'; 1450 - 28 - 5]);
    assert_eq!(large.unwrap().len(), 1450 - 28);
    // An unused address gets no reply.
    assert!(!crate::lab::try_in(&a.ns, "busybox ping -c 1 -W 1 10.0.9.99").0);
}

#[test]
fn tasks_reach_only_tasks_of_their_own_networks() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.service("a", None);
    cluster.service("b", None);
    cluster.add_network("othernet", "other", 4098, "10.0.10.0/24");
    let mut a = cluster.task("a", 1, 0, "10.0.9.2");
    let b = cluster.task("b", 1, 0, "10.0.9.3");
    let mut c = cluster.task("b", 2, 0, "10.0.9.4");
    cluster.remove(&c);
    let other = |addr: &str| overlay::Attachment {
        network: overlay::NetworkId::new("othernet").unwrap(),
        addr: ip(addr),
        aliases: Vec::new(),
    };
    a.networks.push(other("10.0.10.2"));
    c.networks = vec![other("10.0.10.4")];
    lab.set_view(&cluster.view);
    let node = &lab.nodes[0];
    let (a, b, c) = (node.attach(&a), node.attach(&b), node.attach(&c));
    b.serve(80, "b");
    c.serve(80, "c");
    assert_eq!(a.get(ip("10.0.9.3"), 80).unwrap(), "b 10.0.9.2");
    assert_eq!(a.get(ip("10.0.10.4"), 80).unwrap(), "c 10.0.10.2");
    assert!(!crate::lab::try_in(&b.ns, "busybox ping -c 1 -W 1 10.0.10.4").0);
    // The gateway bridge doesn't connect tasks either.
    let gw = c.attached.gateway_addr;
    assert!(!crate::lab::try_in(&b.ns, &format!("busybox ping -c 1 -W 1 {gw}")).0);
}

#[test]
fn a_vip_spreads_connections_and_keeps_the_source_address() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    let specs = [
        cluster.task("web", 1, 0, "10.0.9.2"),
        cluster.task("web", 2, 1, "10.0.9.3"),
        cluster.task("web", 3, 1, "10.0.9.4"),
    ];
    lab.set_view(&cluster.view);
    let tasks = [
        lab.nodes[0].attach(&specs[0]),
        lab.nodes[1].attach(&specs[1]),
        lab.nodes[1].attach(&specs[2]),
    ];
    for (n, task) in tasks.iter().enumerate() {
        task.serve(80, &format!("web{}", n + 1));
    }
    let vip = ip("10.0.9.100");
    // Each task reaches all endpoints, including itself.
    for (n, task) in tasks.iter().enumerate() {
        let own = format!("10.0.9.{}", n + 2);
        let mut answered = BTreeSet::new();
        eventually("the vip leads to all endpoints", || {
            let text = task.get(vip, 80).unwrap();
            let (word, peer) = text.split_once(' ').unwrap();
            // The address check also covers connections to itself, which could have the virtual address as their
            // source.
            assert_eq!(peer, own, "{word}");
            answered.insert(word.to_owned());
            (answered.len() == 3).then_some(())
        });
    }
    // An endpoint that isn't ready gets no new connections. Without any ready endpoint, connections are refused.
    cluster.set_ready(&specs[0], false);
    cluster.set_ready(&specs[1], false);
    lab.set_view(&cluster.view);
    eventually("only the last endpoint answers", || {
        let all = (0..20).map(|_| tasks[0].get(vip, 80).unwrap());
        all.into_iter()
            .all(|text| text.starts_with("web3 "))
            .then_some(())
    });
    cluster.set_ready(&specs[2], false);
    lab.set_view(&cluster.view);
    // A connection started during the change may still fail otherwise. Later ones are refused.
    eventually("connections are refused without endpoints", || {
        let got = tasks[0].get(vip, 80);
        eprintln!("without endpoints: {got:?}");
        let refused = got.err()?.kind() == ErrorKind::ConnectionRefused;
        refused.then_some(())
    });
    eventually("UDP packets are refused, too", || {
        let got = inside(&tasks[0].ns, || {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.connect((vip, 80)).unwrap();
            socket
                .set_read_timeout(Some(Duration::from_millis(1500)))
                .unwrap();
            socket.send(b"x").and_then(|_| socket.recv(&mut [0; 9]))
        });
        eprintln!("by UDP: {got:?}");
        // The kernel reports either error, and it may skip the report to a sender that has sent many packets.
        matches!(
            got.err()?.kind(),
            ErrorKind::ConnectionRefused | ErrorKind::PermissionDenied
        )
        .then_some(())
    });
    cluster.set_ready(&specs[1], true);
    lab.set_view(&cluster.view);
    eventually("a ready endpoint answers again", || {
        tasks[0].get(vip, 80).ok()
    });
    // The rules still contain the address.
    let listing = run_in(&tasks[0].ns, "nft list ruleset");
    assert!(listing.contains("10.0.9.100"), "{listing}");
}

#[test]
fn without_ready_endpoints_open_connections_stay_and_new_ones_are_refused() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    let server = cluster.task("web", 1, 0, "10.0.9.2");
    let client = cluster.task("web", 2, 0, "10.0.9.3");
    cluster.set_ready(&client, false);
    lab.set_view(&cluster.view);
    let serving = lab.nodes[0].attach(&server);
    let asking = lab.nodes[0].attach(&client);
    let vip = ip("10.0.9.100");
    serving.serve(80, "web");
    let listener = inside(&serving.ns, || TcpListener::bind("0.0.0.0:81").unwrap());
    let mut open = eventually("the endpoint is reached", || {
        asking.get(vip, 80).ok()?;
        inside(&asking.ns, || TcpStream::connect((vip, 81)).ok())
    });
    open.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    let (mut other, _) = listener.accept().unwrap();
    cluster.set_ready(&server, false);
    lab.set_view(&cluster.view);
    let refusal = || asking.get(vip, 80).err().map(|e| e.kind());
    eventually("connections are refused", || {
        (refusal()? == ErrorKind::ConnectionRefused).then_some(())
    });
    // The kernel frees replaced rules some time after the change. The loop lasts until then and shows that open
    // connections don't depend on them.
    for round in 0..300 {
        let refusal = refusal();
        assert_eq!(refusal, Some(ErrorKind::ConnectionRefused), "round {round}");
        open.write_all(b"ping").unwrap();
        other.read_exact(&mut [0; 4]).unwrap();
        other.write_all(b"pong").unwrap();
        open.read_exact(&mut [0; 4]).unwrap();
    }
}

/// Sets a flag when it is dropped.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn no_connection_fails_while_endpoints_change() {
    const CHANGES: usize = 300;
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    let specs = [
        cluster.task("web", 1, 0, "10.0.9.2"),
        cluster.task("web", 2, 0, "10.0.9.3"),
        cluster.task("web", 3, 0, "10.0.9.4"),
    ];
    lab.set_view(&cluster.view);
    let tasks = specs.each_ref().map(|spec| lab.nodes[0].attach(spec));
    for task in &tasks {
        task.serve(80, "web");
    }
    let vip = ip("10.0.9.100");
    eventually("the vip answers", || tasks[0].get(vip, 80).ok());
    let changed = AtomicBool::new(false);
    let made = std::thread::scope(|scope| {
        // Ends the clients even if the code below panics.
        let ends = SetOnDrop(&changed);
        let calls: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(|| {
                    inside(&tasks[0].ns, || {
                        let mut made = 0;
                        while !changed.load(Ordering::Relaxed) {
                            let answer = crate::lab::get(vip, 80);
                            answer.unwrap_or_else(|e| panic!("connection {made}: {e}"));
                            made += 1;
                        }
                        made
                    })
                })
            })
            .collect();
        let rules = || run_in(&tasks[0].ns, "nft list chain ip clusterd v-10.0.9.100");
        let mut before = rules();
        for n in 0..CHANGES {
            cluster.set_ready(&specs[1], n % 2 == 1);
            lab.set_view(&cluster.view);
            // Only the latest view is applied, so this waits until it has been.
            eventually("the rules have changed", || {
                let now = rules();
                (now != before).then(|| before = now)
            });
        }
        drop(ends);
        let made: Vec<i32> = calls.into_iter().map(|call| call.join().unwrap()).collect();
        made.into_iter().sum::<i32>()
    });
    assert!(made > 0, "no connection was made during the changes");
}

#[test]
fn a_network_with_ipv6_has_addresses_names_and_virtual_addresses() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.network().subnet6 = Some("fd00:1::/64".parse().unwrap());
    cluster.service("web", Some("10.0.9.100"));
    let specs = [
        cluster.task("client", 1, 0, "10.0.9.2"),
        cluster.task("web", 1, 0, "10.0.9.3"),
        cluster.task("web", 2, 1, "10.0.9.4"),
    ];
    lab.set_view(&cluster.view);
    let client = lab.nodes[0].attach(&specs[0]);
    for (node, spec) in [(0, &specs[1]), (1, &specs[2])] {
        let task = lab.nodes[node].attach(spec);
        let listener = inside(&task.ns, || TcpListener::bind("[::]:80").unwrap());
        let word = spec.hostname.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let peer = stream.peer_addr().unwrap().ip();
                let _ = write!(stream, "{word} {peer}");
            }
        });
    }
    let get = |addr: &str| {
        let to = std::net::SocketAddr::new(addr.parse().unwrap(), 80);
        inside(&client.ns, || crate::lab::get_from(to)).unwrap()
    };
    assert_eq!(get("fd00:1::a00:903"), "host1 fd00:1::a00:902");
    assert_eq!(get("fd00:1::a00:904"), "host2 fd00:1::a00:902");
    let vip = "fd00:1::a00:964";
    let mut answered = BTreeSet::new();
    eventually("the virtual address leads to both", || {
        answered.insert(get(vip));
        (answered.len() == 2).then_some(())
    });
    let aaaa = client.query("web", 28);
    let octets = vip.parse::<std::net::Ipv6Addr>().unwrap().octets();
    assert!(aaaa.windows(16).any(|part| part == octets), "{aaaa:?}");
    // Without ready endpoints, connections are refused.
    for spec in &specs[1..] {
        cluster.set_ready(spec, false);
    }
    lab.set_view(&cluster.view);
    eventually("connections are refused", || {
        let to = (vip.parse::<std::net::Ipv6Addr>().unwrap(), 80).into();
        inside(&client.ns, || crate::lab::get_from(to)).err()
    });
}

#[test]
fn a_udp_flow_to_a_virtual_address_moves_to_the_new_task() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("log", Some("10.0.9.100"));
    let client = cluster.task("client", 1, 0, "10.0.9.2");
    let old = cluster.task("log", 1, 0, "10.0.9.3");
    lab.set_view(&cluster.view);
    let client = lab.nodes[0].attach(&client);
    lab.nodes[0].attach(&old).serve_udp(514, "old");
    let flow = inside(&client.ns, || crate::lab::Flow::start("10.0.9.100:514"));
    flow.wait_for("old");
    let new = cluster.task("log", 2, 1, "10.0.9.4");
    cluster.set_ready(&old, false);
    lab.set_view(&cluster.view);
    lab.nodes[1].attach(&new).serve_udp(514, "new");
    flow.wait_for("new");
}

#[test]
fn an_isolated_task_has_only_a_loopback() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    let mut alone = cluster.task("alone", 1, 0, "10.0.9.2");
    alone.networks.clear();
    alone.isolated = true;
    lab.set_view(&cluster.view);
    let task = lab.nodes[0].attach(&alone);
    let links = run_in(&task.ns, "ip -o link; ip route");
    assert!(links.contains("lo: <LOOPBACK,UP"), "{links}");
    assert_eq!(links.lines().count(), 1, "{links}");
    lab.nodes[0].detach(&alone);
}

#[test]
fn a_new_view_is_applied() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    let one = cluster.task("web", 1, 0, "10.0.9.2");
    lab.set_view(&cluster.view);
    let task = lab.nodes[0].attach(&one);
    let two = cluster.task("web", 2, 1, "10.0.9.3");
    lab.set_view(&cluster.view);
    lab.nodes[1].attach(&two).serve(80, "two");
    eventually("the new task's name", || {
        (task.resolve("web.2") == [ip("10.0.9.3")]).then_some(())
    });
    assert_eq!(task.get(ip("10.0.9.3"), 80).unwrap(), "two 10.0.9.2");
    lab.nodes[1].detach(&two);
    cluster.remove(&two);
    lab.set_view(&cluster.view);
    let ns = overlay::linux::Ns::open(&lab.nodes[0].netns_dir().join("n-4097")).unwrap();
    eventually("the entries of the removed task are deleted", || {
        let text = run_in(
            &ns,
            "bridge fdb show dev vx0 | grep dst; ip neigh show dev vx0",
        );
        (!text.contains("02:42:0a:00:09:03")).then_some(())
    });
}

#[test]
fn a_local_task_is_reachable_at_the_address_that_a_remote_one_had() {
    let (lab, mut cluster) = (Lab::new(2), Cluster::new());
    let client = cluster.task("client", 1, 0, "10.0.9.3");
    lab.set_view(&cluster.view);
    let client = lab.nodes[0].attach(&client);
    for node in [1, 0] {
        let spec = cluster.task("web", node + 1, node, "10.0.9.2");
        lab.apply(&cluster.view);
        let web = lab.nodes[usize::from(node)].attach(&spec);
        web.serve(80, "web");
        client.get(ip("10.0.9.2"), 80).unwrap();
        lab.nodes[usize::from(node)].detach(&spec);
        cluster.remove(&spec);
    }
}
