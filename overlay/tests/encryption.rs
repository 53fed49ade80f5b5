//! Encrypted networks and clusters: nothing leaves a node in plain text.

use crate::ingress::publish;
use crate::lab::{Cluster, Lab, TIMEOUT, Task, ask_udp, eventually, inside, ip, run_in};
use nix::sys::socket::{
    AddressFamily, LinkAddr, SockFlag, SockProtocol, SockType, recvfrom, socket,
};
use overlay::{TaskNet, linux::Ns, linux::parse_public_key};
use std::{
    io::{Read, Write},
    net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsRawFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Records if a text was in any packet on a node's link to the others.
struct Capture {
    seen: Arc<AtomicBool>,
}

impl Capture {
    fn start(ns: &Ns, text: &str) -> Self {
        let socket = inside(ns, || {
            let protocol = SockProtocol::EthAll;
            socket(
                AddressFamily::Packet,
                SockType::Raw,
                SockFlag::empty(),
                protocol,
            )
            .unwrap()
        });
        let uplink = inside(ns, || nix::net::if_::if_nametoindex("und0")).unwrap() as usize;
        let seen = Arc::new(AtomicBool::new(false));
        let (found, text) = (Arc::downgrade(&seen), text.as_bytes().to_vec());
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while let Ok((n, Some(link))) = recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut buffer) {
                let Some(found) = found.upgrade() else { break };
                if link.ifindex() == uplink
                    && buffer[..n].windows(text.len()).any(|part| part == text)
                {
                    found.store(true, Ordering::Relaxed);
                }
            }
        });
        Self { seen }
    }

    fn has_seen(&self) -> bool {
        self.seen.load(Ordering::Relaxed)
    }
}

/// Puts the nodes' current keys into the view, as the managers do.
fn publish_keys(lab: &Lab, cluster: &mut Cluster) {
    cluster.view.keys = lab
        .nodes
        .iter()
        .map(|node| {
            let report = node.overlay().watch_report();
            let key = parse_public_key(&report.borrow().encryption_key).unwrap();
            (node.addr, key)
        })
        .collect();
    lab.set_view(&cluster.view);
}

#[test]
fn packets_of_an_encrypted_network_are_never_sent_in_plain_text() {
    let mut lab = Lab::bare(2);
    for node in &mut lab.nodes {
        let config = overlay::Config {
            key_lifetime: Duration::ZERO,
            ..node.config()
        };
        node.start_with(config);
    }
    let mut cluster = Cluster::new();
    cluster.network().encrypted = true;
    cluster.service("web", Some("10.0.9.100"));
    let specs = [
        cluster.task("web", 1, 0, "10.0.9.2"),
        cluster.task("client", 1, 1, "10.0.9.3"),
    ];
    publish_keys(&lab, &mut cluster);
    let web = lab.nodes[0].attach(&specs[0]);
    let client = lab.nodes[1].attach(&specs[1]);
    let capture = Capture::start(&lab.nodes[1].ns, "marker of the test");
    web.serve(80, "marker of the test");
    let vip = ip("10.0.9.100");
    eventually("the service answers", || client.get(vip, 80).ok());
    assert!(!capture.has_seen());

    // Both nodes replace their keys, one after the other.
    for node in &lab.nodes {
        let before = cluster.view.keys.clone();
        node.finish_adoption();
        publish_keys(&lab, &mut cluster);
        assert_ne!(cluster.view.keys, before);
        eventually("the service answers with the new key", || {
            client.get(vip, 80).ok()
        });
    }
    assert!(!capture.has_seen());

    // Without encryption, the same capture sees the text.
    let mut plain = Cluster::with_network("plain", "plain", 4100, "10.0.20.0/24");
    plain.view.networks.extend(cluster.view.networks.clone());
    plain.view.keys.clone_from(&cluster.view.keys);
    lab.set_view(&plain.view);
    let tasks = [2, 3].map(|n| {
        let mut task = cluster.task("open", n, n - 2, "10.0.9.9");
        task.networks = vec![overlay::Attachment {
            network: overlay::NetworkId::new("plain").unwrap(),
            addr: ip(&format!("10.0.20.{n}")),
            aliases: Vec::new(),
        }];
        task
    });
    plain.add_endpoints("plain", &tasks);
    lab.set_view(&plain.view);
    let server = lab.nodes[0].attach(&tasks[0]);
    let client = lab.nodes[1].attach(&tasks[1]);
    server.serve(80, "marker of the test");
    client.get(ip("10.0.20.2"), 80).unwrap();
    eventually("the text is captured", || capture.has_seen().then_some(()));
}

/// Two nodes with a task each. That of the first returns what it receives, also at the published port 8080.
pub struct Pair {
    pub lab: Lab,
    cluster: Cluster,
    specs: [TaskNet; 2],
    pub tasks: [Task; 2],
}

impl Pair {
    pub fn new() -> Self {
        let (lab, mut cluster) = (Lab::new(2), Cluster::new());
        let specs = [
            cluster.task("web", 1, 0, "10.0.9.2"),
            cluster.task("client", 1, 1, "10.0.9.3"),
        ];
        publish(&mut cluster, 2, &[(&specs[0], 0)]);
        publish_keys(&lab, &mut cluster);
        lab.apply(&cluster.view);
        let tasks = [0, 1].map(|n| lab.nodes[n].attach(&specs[n]));
        tasks[0].serve_udp(7000, "");
        let listener = inside(&tasks[0].ns, || TcpListener::bind("0.0.0.0:80")).unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                std::thread::spawn(move || std::io::copy(&mut &stream, &mut &stream));
            }
        });
        Self {
            lab,
            cluster,
            specs,
            tasks,
        }
    }

    /// Switches one node after the other.
    pub fn encrypt(&mut self, encrypted: bool) {
        self.cluster.view.data_path.encrypted = encrypted;
        for node in &self.lab.nodes {
            node.overlay().set_view(self.cluster.view.clone());
            let report = node.overlay().watch_report();
            eventually("the node has switched", || {
                (report.borrow().encrypts_all == encrypted).then_some(())
            });
        }
    }

    /// Connects over the network, and to the second node's published port from outside and from that node.
    fn connect(&self) -> [TcpStream; 3] {
        let entry = &self.lab.nodes[1];
        [
            (&self.tasks[1].ns, (ip("10.0.9.2"), 80)),
            (&self.lab.underlay, (entry.addr, 8080)),
            (&entry.ns, (Ipv4Addr::LOCALHOST, 8080)),
        ]
        .map(|(from, to)| inside(from, || TcpStream::connect(to)).unwrap())
    }
}

/// Sends enough for many full-size packets in both directions.
fn echo(mut stream: &TcpStream) {
    let sent = "marker of the test".repeat(2_000).into_bytes();
    stream.set_read_timeout(Some(TIMEOUT * 3)).unwrap();
    stream.write_all(&sent).unwrap();
    let mut received = vec![0; sent.len()];
    stream
        .read_exact(&mut received)
        .unwrap_or_else(|error| panic!("{stream:?}: {error}"));
    assert!(received == sent);
}

#[test]
fn open_connections_outlast_each_switch_of_the_whole_cluster() {
    let mut pair = Pair::new();
    let mut streams = Vec::from(pair.connect());
    for (encrypted, mtu) in [(true, "mtu 1390"), (false, "mtu 1450"), (true, "mtu 1390")] {
        streams.iter().for_each(echo);
        pair.encrypt(encrypted);
        let capture = Capture::start(&pair.lab.nodes[0].ns, "marker of the test");
        streams.extend(pair.connect());
        streams.iter().for_each(echo);
        let (entry, datagram) = (pair.lab.nodes[1].addr, [7; 1_472]);
        let answer = inside(&pair.lab.underlay, || ask_udp(entry, 8080, &datagram));
        assert_eq!(answer.unwrap(), datagram);
        eventually("the text is visible only without encryption", || {
            (capture.has_seen() != encrypted).then_some(())
        });
        assert!(run_in(&pair.tasks[1].ns, "ip route show scope link").contains(mtu));
    }
}

#[test]
fn a_node_whose_tunnel_fails_has_no_plain_link() {
    let mut pair = Pair::new();
    let other_program = inside(&pair.lab.nodes[0].ns, || UdpSocket::bind("0.0.0.0:4790")).unwrap();
    pair.encrypt(true);
    let node = &pair.lab.nodes[0];
    let problems = node.overlay().watch_report().borrow().problems.clone();
    assert!(format!("{problems:?}").contains("4790/udp"), "{problems:?}");
    assert_eq!(run_in(&node.ns, "ss -lunH sport = :4789"), "");
    echo(&inside(&pair.lab.underlay, || TcpStream::connect((node.addr, 8080))).unwrap());
    drop(other_program);
    pair.connect().iter().for_each(echo);
}

mod vm {
    use super::*;

    #[test]
    #[ignore = "needs the kernel's WireGuard: make test-vm"]
    fn a_restart_loses_no_packet_and_no_session() {
        let mut pair = Pair::new();
        pair.encrypt(true);
        let streams = pair.connect();
        streams.iter().for_each(echo);
        // Without handshakes, a lost session can't be replaced.
        let no_handshakes =
            "chain c { type filter hook input priority 0; udp dport 4790 @th,64,8 { 1, 2 } drop; }";
        run_in(
            &pair.lab.nodes[0].ns,
            &format!("nft 'table ip wall {{ {no_handshakes}; }}'"),
        );
        let socket = inside(&pair.tasks[1].ns, || UdpSocket::bind("0.0.0.0:0")).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (running, is_running) = std::sync::mpsc::channel::<()>();
        let client = std::thread::spawn(move || {
            while is_running.recv_timeout(Duration::from_millis(5))
                == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
            {
                socket.send_to(b"x", "10.0.9.2:7000").unwrap();
                socket.recv(&mut [0; 8]).expect("each datagram returns");
            }
        });
        for (node, (spec, task)) in pair
            .lab
            .nodes
            .iter_mut()
            .zip(pair.specs.iter().zip(pair.tasks))
        {
            node.shutdown();
            streams.iter().for_each(echo);
            node.start();
            node.overlay().set_view(pair.cluster.view.clone());
            node.adopt(spec, task.attached.dns_fds).unwrap();
            node.finish_adoption();
            streams.iter().for_each(echo);
        }
        // Another node joins and leaves.
        let mut larger = pair.cluster.view.clone();
        larger.keys.insert(ip("192.168.205.99"), [9; 32]);
        pair.lab.apply(&larger);
        pair.lab.apply(&pair.cluster.view);
        streams.iter().for_each(echo);
        drop(running);
        client.join().unwrap();
    }
}
