//! Names in tasks: those of the cluster, and those that are forwarded.

use crate::lab::{
    Cluster, Lab, ask_udp,
    dns::{addresses, question, rcode},
    eventually, inside, ip, run_in,
};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use overlay::{Protocol, PublishedPort, dns::in_progress::QUESTIONS_MAX};
use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream, UdpSocket},
    time::Duration,
};

#[test]
fn names_of_the_tasks_networks_are_resolved() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.service("shop_redis", Some("10.0.9.100"));
    cluster.service("shop_flask", None);
    let redis = cluster.task("shop_redis", 1, 0, "10.0.9.2");
    let flask = cluster.task("shop_flask", 1, 0, "10.0.9.3");
    lab.set_view(&cluster.view);
    let node = &lab.nodes[0];
    let task = node.attach(&flask);
    for name in [
        "redis",
        "shop_redis",
        "REDIS.",
        "redis.demo",
        "shop_redis.demo.",
    ] {
        assert_eq!(task.resolve(name), [ip("10.0.9.100")], "{name}");
    }
    for name in ["tasks.redis", "shop_redis.1", &redis.names[1]] {
        assert_eq!(task.resolve(name), [ip("10.0.9.2")], "{name}");
    }
    assert_eq!(task.resolve("flask"), [ip("10.0.9.3")]);
    assert_eq!(task.resolve("host1"), [ip("10.0.9.3")]);
    // An IPv6 question for a known name gets an empty answer.
    let answer = task.query("redis", 28);
    assert_eq!((rcode(&answer), addresses(&answer).len()), (0, 0));
    // Reverse lookup.
    let pointer = task.query("2.9.0.10.in-addr.arpa", 12);
    let text = String::from_utf8_lossy(&pointer);
    assert!(text.contains("shop_redis"), "{text}");
    // Without name servers, the answer is a failure.
    assert_eq!(rcode(&task.query("example.org", 1)), 2);
    // Over TCP.
    let by_tcp = inside(&task.ns, || ask_by_tcp("redis"));
    assert_eq!(addresses(&by_tcp), [ip("10.0.9.100")]);
    // The name of a task is removed once the task isn't ready.
    cluster.set_ready(&redis, false);
    lab.set_view(&cluster.view);
    eventually("the name is gone", || {
        task.resolve("tasks.redis").is_empty().then_some(())
    });
}

fn send_framed(stream: &mut TcpStream, packet: &[u8]) {
    let len = u16::try_from(packet.len()).unwrap().to_be_bytes();
    stream.write_all(&[&len, packet].concat()).unwrap();
}

fn receive_framed(stream: &mut TcpStream) -> Vec<u8> {
    let mut len = [0; 2];
    stream.read_exact(&mut len).unwrap();
    let mut packet = vec![0; usize::from(u16::from_be_bytes(len))];
    stream.read_exact(&mut packet).unwrap();
    packet
}

fn ask_by_tcp(name: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect("127.0.0.11:53").unwrap();
    send_framed(&mut stream, &question(name, 1));
    receive_framed(&mut stream)
}

#[test]
fn a_large_answer_of_the_hosts_name_server_arrives_over_tcp() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    let a = cluster.task("a", 1, 0, "10.0.9.2");
    lab.set_view(&cluster.view);
    let task = node.attach(&a);
    let server = inside(&node.ns, || TcpListener::bind("127.0.0.53:53").unwrap());
    std::fs::write(node.dir.path().join("resolv.conf"), "nameserver 127.0.0.53").unwrap();
    std::thread::spawn(move || {
        let mut stream = server.accept().unwrap().0;
        let answer = answer_to(&receive_framed(&mut stream), 1..=250);
        send_framed(&mut stream, &answer);
    });
    assert_eq!(
        addresses(&inside(&task.ns, || ask_by_tcp("example.org"))).len(),
        250
    );
}

/// Returns an answer with these addresses of 203.0.113.0/24.
fn answer_to(question: &[u8], hosts: impl IntoIterator<Item = u8>) -> Vec<u8> {
    let mut answer = question.to_vec();
    answer[2] |= 0x80;
    for last in hosts {
        answer[7] += 1;
        answer.extend_from_slice(&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 203, 0, 113, last]);
    }
    answer
}

/// Answers all questions with the address 203.0.113.`last`, from the calling thread's namespace.
pub fn serve_dns(addr: &str, last: u8) {
    serve_dns_after(Duration::ZERO, addr, last);
}

fn serve_dns_after(delay: Duration, addr: &str, last: u8) {
    let server = UdpSocket::bind(addr).unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((n, from)) = server.recv_from(&mut buffer) {
            std::thread::sleep(delay);
            let _ = server.send_to(&answer_to(&buffer[..n], [last]), from);
        }
    });
}

#[test]
fn other_names_are_forwarded_to_the_hosts_name_servers() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    cluster.service("a", None);
    let a = cluster.task("a", 1, 0, "10.0.9.2");
    lab.set_view(&cluster.view);
    let task = node.attach(&a);
    // The server listens on the host's loopback, which the container can't reach itself.
    inside(&node.ns, || serve_dns("127.0.0.53:53", 7));
    std::fs::write(
        node.dir.path().join("resolv.conf"),
        "nameserver 127.0.0.53\n",
    )
    .unwrap();
    assert_eq!(task.resolve("example.org"), [ip("203.0.113.7")]);
    assert_eq!(task.resolve("a"), [ip("10.0.9.2")]);
}

#[test]
fn slow_and_silent_name_servers_are_waited_for() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    cluster.service("a", None);
    let a = cluster.task("a", 1, 0, "10.0.9.2");
    lab.set_view(&cluster.view);
    let task = node.attach(&a);
    let silent = inside(&node.ns, || UdpSocket::bind("127.0.0.54:53").unwrap());
    inside(&node.ns, || {
        serve_dns_after(Duration::from_secs(2), "127.0.0.53:53", 7);
        serve_dns("127.0.0.55:53", 9);
    });
    let resolve_by = |servers: &str| {
        std::fs::write(node.dir.path().join("resolv.conf"), servers).unwrap();
        task.resolve("example.org")
    };
    assert_eq!(resolve_by("nameserver 127.0.0.53\n"), [ip("203.0.113.7")]);
    let both = "nameserver 127.0.0.54\nnameserver 127.0.0.55\n";
    assert_eq!(resolve_by(both), [ip("203.0.113.9")]);
    drop(silent);
}

#[test]
fn a_tasks_own_name_servers_are_asked_from_its_network() {
    let lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.service("a", None);
    let mut a = cluster.task("a", 1, 0, "10.0.9.2");
    a.dns_servers = vec![ip("127.0.0.1").into()];
    lab.set_view(&cluster.view);
    let task = lab.nodes[0].attach(&a);
    inside(&task.ns, || serve_dns("127.0.0.1:53", 8));
    assert_eq!(task.resolve("example.org"), [ip("203.0.113.8")]);
    assert_eq!(task.resolve("a"), [ip("10.0.9.2")]);
}

#[test]
fn a_dead_domain_at_the_limit_leaves_other_names_working_and_is_reported() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    let a = cluster.task("a", 1, 0, "10.0.9.2");
    lab.set_view(&cluster.view);
    let task = node.attach(&a);
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let bind = |ns, addr| inside(ns, move || UdpSocket::bind(addr).unwrap());
    let (server, client) = (
        bind(&node.ns, "127.0.0.53:53"),
        bind(&task.ns, "127.0.0.1:0"),
    );
    let settings = "nameserver 127.0.0.53\noptions timeout:30 attempts:1";
    std::fs::write(node.config().resolv_conf, settings).unwrap();
    for socket in [&server, &client] {
        socket
            .set_read_timeout(Some(Duration::from_secs(20)))
            .unwrap();
    }
    let mut buffer = [0; 512];
    let mut forward = |name| {
        client.send_to(&question(name, 1), "127.0.0.11:53").unwrap();
        let (len, from) = server.recv_from(&mut buffer).expect("it is forwarded");
        (buffer[..len].to_vec(), from)
    };
    for _ in 0..QUESTIONS_MAX {
        forward("dead.test");
    }
    let (asked, from) = forward("alive.test");
    let mut receive = || client.recv(&mut buffer).map(|len| buffer[..len].to_vec());
    assert_eq!(rcode(&receive().unwrap()), 2, "the oldest question fails");
    server.send_to(&answer_to(&asked, [7]), from).unwrap();
    assert_eq!(addresses(&receive().unwrap()), [ip("203.0.113.7")]);
    node.resync();
    let reported = node
        .overlay()
        .watch_report()
        .borrow()
        .lookups_at_limit
        .clone();
    assert_eq!(reported.as_ref(), a.names.first());
}

#[test]
fn a_name_server_in_a_container_has_port_53_and_the_resolver_survives_its_firewall() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::new();
    let mut spec = cluster.task("dns", 1, 0, "10.0.9.2");
    spec.ports = vec![PublishedPort {
        protocol: Protocol::Udp,
        published: 53,
        target: 53,
    }];
    lab.set_view(&cluster.view);
    let task = node.attach(&spec);
    let local = node.local_networks();
    let container = node.container(&local, "172.17.0.2", &[]);
    for (ns, name, addr) in [
        (&task.ns, "dns.1", ip("10.0.9.2")),
        (&container, "c2", ip("172.17.0.2")),
    ] {
        run_in(ns, "iptables -t nat -F && nft flush ruleset");
        inside(ns, || {
            let _listener = TcpListener::bind("[::]:53").unwrap();
            serve_dns("0.0.0.0:53", 7);
            let by_udp = ask_udp(ip("127.0.0.11"), 53, &question(name, 1)).unwrap();
            assert_eq!(addresses(&by_udp), [addr]);
            assert_eq!(addresses(&ask_by_tcp(name)), [addr]);
        });
    }
    let asked = question("example.org", 1);
    let answer = inside(&lab.underlay, || ask_udp(node.addr, 53, &asked)).unwrap();
    assert_eq!(addresses(&answer), [ip("203.0.113.7")]);
}
