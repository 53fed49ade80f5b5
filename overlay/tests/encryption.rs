//! Encrypted networks: nothing leaves a node in plain text.

use crate::lab::{Cluster, Lab, eventually, inside, ip};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, socket};
use overlay::{linux::Ns, linux::parse_public_key};
use std::{
    os::fd::AsRawFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Records if a text was in any packet of a namespace's links.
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
        let seen = Arc::new(AtomicBool::new(false));
        let (found, text) = (Arc::downgrade(&seen), text.as_bytes().to_vec());
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(n) = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
                let Some(found) = found.upgrade() else { break };
                if buffer[..n].windows(text.len()).any(|part| part == text) {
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
