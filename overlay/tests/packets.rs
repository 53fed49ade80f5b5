//! Datagrams of all sizes, and connections that idle or close, on each path to a task.

use crate::{
    ingress::publish,
    lab::{Cluster, Lab, TIMEOUT, Task, inside, ip, node_addr, run_in},
};
use nix::sys::socket::{setsockopt, sockopt};
use overlay::{Protocol, PublishedPort, TaskNet, linux::Ns};
use std::{
    io::{ErrorKind, Read, Write},
    net::{IpAddr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket},
    thread,
    time::Duration,
};

/// A way from a client to port 80 of the server's TCP, and 7000 of its UDP.
struct Path {
    name: &'static str,
    from: Ns,
    addr: IpAddr,
    /// Published port; absent on overlay networks.
    port: Option<u16>,
}

struct Setup {
    server: Task,
    spec: TaskNet,
    paths: Vec<Path>,
    lab: Lab,
}

/// Starts a server on node 1 and a client on node 0.
fn set_up(lab: Lab, change: impl FnOnce(&mut Cluster)) -> Setup {
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    cluster.network().subnet6 = Some("fd00:9::/64".parse().unwrap());
    let mut spec = cluster.task("web", 1, 1, "10.0.9.2");
    spec.ports = [(Protocol::Tcp, 80), (Protocol::Udp, 7000)]
        .map(|(protocol, target)| PublishedPort {
            protocol,
            published: 8081,
            target,
        })
        .into();
    let client = cluster.task("client", 1, 0, "10.0.9.3");
    publish(&mut cluster, 2, &[(&spec, 1)]);
    change(&mut cluster);
    lab.apply(&cluster.view);
    let (server, client) = (lab.nodes[1].attach(&spec), lab.nodes[0].attach(&client));
    let [entry, owner] = [0, 1].map(|n| IpAddr::from(node_addr(n)));
    let (outside, node) = (&lab.underlay, &lab.nodes[0].ns);
    let paths = [
        ("through another node", outside, entry, Some(8080)),
        ("through the task's node", outside, owner, Some(8080)),
        ("to a host port", outside, owner, Some(8081)),
        (
            "from a node's loopback",
            node,
            ip("127.0.0.1").into(),
            Some(8080),
        ),
        ("from the task's node", &lab.nodes[1].ns, owner, Some(8080)),
        (
            "to a port over IPv6",
            node,
            Ipv6Addr::LOCALHOST.into(),
            Some(8080),
        ),
        ("from a task to a port", &client.ns, entry, Some(8080)),
        ("on the overlay", &client.ns, ip("10.0.9.2").into(), None),
        (
            "on the overlay over IPv6",
            &client.ns,
            "fd00:9::a00:902".parse().unwrap(),
            None,
        ),
        (
            "to a virtual address",
            &client.ns,
            ip("10.0.9.100").into(),
            None,
        ),
    ];
    let paths = paths.map(|(name, from, addr, port)| Path {
        name,
        from: from.clone(),
        addr,
        port,
    });
    Setup {
        server,
        spec,
        paths: paths.into(),
        lab,
    }
}

impl Setup {
    /// Opens a connection on each path. Returns the paths' names with the clients' and the server's ends.
    fn connect(&self, listener: &TcpListener) -> Vec<(&'static str, TcpStream, TcpStream)> {
        let connect = |path: &Path| {
            let to = SocketAddr::new(path.addr, path.port.unwrap_or(80));
            let client = inside(&path.from, || TcpStream::connect_timeout(&to, TIMEOUT));
            let (client, server) = (client.expect(path.name), listener.accept().unwrap().0);
            for end in [&client, &server] {
                end.set_read_timeout(Some(TIMEOUT)).unwrap();
                end.set_write_timeout(Some(TIMEOUT)).unwrap();
            }
            (path.name, client, server)
        };
        self.paths.iter().map(connect).collect()
    }

    fn listen(&self) -> TcpListener {
        inside(&self.server.ns, || TcpListener::bind("[::]:80")).unwrap()
    }

    /// Sends datagrams of the sizes around these MTUs on each path, and expects each one back after one of `attempts`.
    fn echo_datagrams(&self, mtus: &[usize], attempts: usize) {
        let server = inside(&self.server.ns, || UdpSocket::bind("[::]:7000")).unwrap();
        thread::spawn(move || {
            let mut buffer = [0; 10_000];
            while let Ok((n, from)) = server.recv_from(&mut buffer) {
                let _ = server.send_to(&buffer[..n], from);
            }
        });
        // The headers have 28 bytes over IPv4 and 48 over IPv6.
        let around = |mtu: &usize| [49, 48, 47, 29, 28, 27].map(|headers| mtu - headers);
        let sizes: Vec<_> = mtus
            .iter()
            .flat_map(around)
            .chain([1, 3000, 9000])
            .collect();
        for path in &self.paths {
            let any = if path.addr.is_ipv4() {
                "0.0.0.0:0"
            } else {
                "[::]:0"
            };
            let socket = inside(&path.from, || UdpSocket::bind(any)).unwrap();
            let limit = if attempts == 1 {
                TIMEOUT
            } else {
                Duration::from_millis(300)
            };
            socket.set_read_timeout(Some(limit)).unwrap();
            for &size in &sizes {
                let echo = |_| {
                    let to = (path.addr, path.port.unwrap_or(7000));
                    socket.send_to(&vec![7; size], to).is_ok()
                        && socket.recv(&mut [0; 10_000]).ok() == Some(size)
                };
                assert!((0..attempts).any(echo), "{size} bytes {}", path.name);
            }
        }
    }

    /// Sends much data in both directions on each path.
    fn stream(&self) {
        for (name, client, server) in self.connect(&self.listen()) {
            for (mut from, mut to) in [(&client, &server), (&server, &client)] {
                thread::scope(|scope| {
                    scope.spawn(move || from.write_all(&vec![7; 300_000]).expect(name));
                    to.read_exact(&mut vec![0; 300_000]).expect(name);
                });
            }
        }
    }
}

#[test]
fn the_first_datagram_of_each_size_arrives() {
    let setup = set_up(Lab::new(2), |_| {});
    setup.stream();
    for node in &setup.lab.nodes {
        let counters = run_in(&node.ns, "grep ^Ip: /proc/thread-self/net/snmp");
        let (names, values) = counters.split_once('\n').unwrap();
        let mut counters = names.split(' ').zip(values.split(' '));
        assert!(
            counters.any(|counter| counter == ("FragOKs", "0")),
            "TCP has caused fragments"
        );
    }
    setup.echo_datagrams(&[1450, 1480, 1500], 1);
}

/// Returns nodes with these MTUs. The outside has a route with each one's, as behind a tunnel.
fn lab_with(mtus: [u32; 2]) -> Lab {
    let lab = Lab::with_mtus(&mtus);
    for (node, mtu) in lab.nodes.iter().zip(mtus) {
        run_in(
            &lab.underlay,
            &format!("ip route add {} dev br0 mtu {mtu}", node.addr),
        );
    }
    lab
}

#[test]
fn all_sizes_arrive_between_links_of_1500_and_1280_bytes() {
    for mtus in [[1500, 1280], [1280, 1500]] {
        let mut setup = set_up(lab_with(mtus), |cluster| {
            cluster.view.data_path.mtu = Some(1280);
            cluster.network().subnet6 = None;
        });
        setup
            .paths
            .retain(|path| path.addr.is_ipv4() || path.port.is_some());
        setup.stream();
        setup.echo_datagrams(&[1230, 1280, 1500], 10);
    }
}

#[test]
fn ipv6_works_on_links_of_1280_bytes() {
    let setup = set_up(lab_with([1280, 1280]), |_| {});
    setup.stream();
    setup.echo_datagrams(&[1230, 1280, 1500], 10);
    let report = setup.lab.nodes[0].overlay().watch_report();
    let warning = message::Message::list(report.borrow().problems.clone());
    assert!(
        warning.contains("demo has IPv6") && warning.contains("from 1280 to 1330"),
        "{warning}"
    );
}

#[test]
fn half_closed_and_idle_connections_continue() {
    let mut lab = Lab::bare(2);
    let timeout = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait";
    for node in &mut lab.nodes {
        // Stands for the kernel's minute.
        run_in(&node.ns, &format!("echo 1 > {timeout}"));
        node.start();
    }
    let setup = set_up(lab, |_| {});
    assert_eq!(
        run_in(&setup.server.ns, &format!("cat {timeout}")),
        "3600\n"
    );
    let listener = setup.listen();
    let (by_client, by_server, idle) = (
        setup.connect(&listener),
        setup.connect(&listener),
        setup.connect(&listener),
    );
    let by_server = by_server
        .into_iter()
        .map(|(name, client, server)| (name, server, client));
    let half_closed: Vec<_> = by_client.into_iter().chain(by_server).collect();
    for (name, closing, other) in &half_closed {
        closing.shutdown(Shutdown::Write).unwrap();
        assert_eq!((&*other).read(&mut [0]).expect(name), 0);
    }
    thread::sleep(Duration::from_secs(2));
    for node in &setup.lab.nodes {
        node.resync();
    }
    for (name, mut waiting, mut other) in half_closed.into_iter().chain(idle) {
        other.write_all(b"late").expect(name);
        drop(other);
        let mut answer = String::new();
        waiting.read_to_string(&mut answer).expect(name);
        assert_eq!(answer, "late", "{name}");
    }
}

#[test]
fn a_reset_arrives_as_a_reset() {
    let setup = set_up(Lab::new(2), |_| {});
    let listener = setup.listen();
    let by_server = setup
        .connect(&listener)
        .into_iter()
        .map(|(name, client, server)| (name, server, client));
    for (name, resetting, mut other) in by_server.chain(setup.connect(&listener)) {
        // Shows that the whole way is connected.
        (&resetting).write_all(b"x").unwrap();
        other.read_exact(&mut [0]).expect(name);
        setsockopt(
            &resetting,
            sockopt::Linger,
            &libc::linger {
                l_onoff: 1,
                l_linger: 0,
            },
        )
        .unwrap();
        drop(resetting);
        let read = other.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(read, Err(ErrorKind::ConnectionReset), "{name}");
    }
}

#[test]
fn clients_of_a_published_port_are_reset_when_the_task_vanishes() {
    let setup = set_up(Lab::new(2), |_| {});
    let connections = setup.connect(&setup.listen());
    // The server's ends stay open, so they send nothing.
    setup.lab.nodes[1].detach(&setup.spec);
    for ((name, client, _), path) in connections.iter().zip(&setup.paths) {
        // The task's own node only sees packets that it forwards.
        if path.port.is_some() && path.name != "from the task's node" {
            (&*client).write_all(b"x").expect(name);
            let read = (&*client).read(&mut [0]).map_err(|error| error.kind());
            assert_eq!(read, Err(ErrorKind::ConnectionReset), "{name}");
        }
    }
}
