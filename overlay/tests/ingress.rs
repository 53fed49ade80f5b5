//! Published ports that every node accepts.

use crate::lab::{Cluster, Lab, OUTSIDE, get, inside, ip, node_addr};
use overlay::{Ingress, IngressPort, Protocol, TaskNet};
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket},
    sync::Arc,
};

/// Publishes port 8080 of the cluster, TCP and UDP, for these tasks and their nodes.
pub fn publish(cluster: &mut Cluster, nodes: u8, tasks: &[(&TaskNet, u8)]) {
    let port = |target| IngressPort {
        target,
        addr: None,
        tasks: tasks
            .iter()
            .map(|(task, node)| (task.id.clone(), node_addr(*node)))
            .collect(),
        others: BTreeSet::new(),
    };
    cluster.view.ingress = Arc::new(Ingress {
        nodes: (0..nodes).map(node_addr).collect(),
        ports: [
            ((Protocol::Tcp, 8080), port(80)),
            ((Protocol::Udp, 8080), port(7000)),
        ]
        .into(),
    });
}

#[test]
fn every_node_accepts_a_published_port_and_the_task_sees_the_client() {
    let lab = Lab::new(3);
    let mut cluster = Cluster::new();
    cluster.service("web", None);
    let web = cluster.task("web", 1, 1, "10.0.9.2");
    let other = cluster.task("other", 1, 0, "10.0.9.3");
    publish(&mut cluster, 3, &[(&web, 1)]);
    lab.set_view(&cluster.view);
    for node in &lab.nodes {
        node.finish_adoption();
    }
    let [entry, owner, _] = lab.nodes.as_slice() else {
        panic!("three nodes");
    };
    let task = owner.attach(&web);
    task.serve(80, "web");
    task.serve_udp(7000, "echo ");
    let other = entry.attach(&other);
    for node in &lab.nodes {
        let seen = inside(&lab.underlay, || get(node.addr, 8080)).unwrap();
        assert_eq!(seen, format!("web {OUTSIDE}"), "through {}", node.addr);
        let udp = inside(&lab.underlay, || crate::lab::ask_udp(node.addr, 8080, b"x"));
        assert_eq!(udp.unwrap(), b"echo x");
        // Over IPv6, the node is the client.
        let ipv6 = inside(&node.ns, || {
            crate::lab::eventually("the port is open over IPv6", || {
                crate::lab::get_from((Ipv6Addr::LOCALHOST, 8080).into()).ok()
            })
        });
        assert!(ipv6.starts_with("web "), "{ipv6}");
        let udp = inside(&node.ns, || {
            let socket = UdpSocket::bind("[::1]:0").unwrap();
            socket.set_read_timeout(Some(crate::lab::TIMEOUT)).unwrap();
            socket.send_to(b"6", "[::1]:8080").unwrap();
            let mut answer = [0; 10];
            let n = socket.recv(&mut answer).unwrap();
            answer[..n].to_vec()
        });
        assert_eq!(udp, b"echo 6");
        // From the node itself, through its address and its loopback.
        for addr in [node.addr, Ipv4Addr::LOCALHOST] {
            let own = inside(&node.ns, || get(addr, 8080)).unwrap();
            assert!(own.starts_with("web "), "{own}");
        }
        // From tasks of an entry node and of the task's own node.
        for from in [&other, &task] {
            assert!(from.get(node.addr, 8080).unwrap().starts_with("web "));
        }
    }
    // Other ports stay closed, and the node's other connections work.
    assert!(inside(&lab.underlay, || get(entry.addr, 8081)).is_err());

    // The cluster takes the port back.
    cluster.view.ingress = Arc::default();
    lab.set_view(&cluster.view);
    entry.resync();
    assert!(inside(&lab.underlay, || get(entry.addr, 8080)).is_err());
    drop(inside(&entry.ns, || TcpListener::bind("0.0.0.0:8080")).unwrap());
}

#[test]
fn connections_are_balanced_over_the_tasks_of_all_nodes() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("web", None);
    let tasks = [
        (cluster.task("web", 1, 0, "10.0.9.2"), 0),
        (cluster.task("web", 2, 0, "10.0.9.3"), 0),
        (cluster.task("web", 3, 1, "10.0.9.4"), 1),
    ];
    let published: Vec<_> = tasks.iter().map(|(task, node)| (task, *node)).collect();
    publish(&mut cluster, 2, &published);
    lab.set_view(&cluster.view);
    let mut running = Vec::new();
    for node in &lab.nodes {
        node.finish_adoption();
    }
    for (task, node) in &tasks {
        let attached = lab.nodes[usize::from(*node)].attach(task);
        attached.serve(80, &task.hostname);
        running.push(attached);
    }
    for node in &lab.nodes {
        let mut seen = BTreeSet::new();
        crate::lab::eventually("all tasks answer", || {
            let text = inside(&lab.underlay, || get(node.addr, 8080)).unwrap();
            assert!(text.ends_with(&OUTSIDE.to_string()), "{text}");
            seen.insert(text);
            (seen.len() == 3).then_some(())
        });
    }
}

#[test]
fn a_port_that_a_program_of_the_node_uses_is_left_to_it() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("web", None);
    let web = cluster.task("web", 1, 1, "10.0.9.2");
    let [entry, owner] = lab.nodes.as_slice() else {
        panic!("two nodes");
    };
    let listener = inside(&entry.ns, || TcpListener::bind("0.0.0.0:8080").unwrap());
    publish(&mut cluster, 2, &[(&web, 1)]);
    lab.set_view(&cluster.view);
    for node in &lab.nodes {
        node.finish_adoption();
    }
    let task = owner.attach(&web);
    task.serve(80, "web");
    let seen = std::thread::spawn(move || listener.accept().unwrap().1.ip());
    assert_eq!(inside(&lab.underlay, || get(entry.addr, 8080)).unwrap(), "");
    assert_eq!(seen.join().unwrap(), OUTSIDE);
    let through_owner = inside(&lab.underlay, || get(owner.addr, 8080)).unwrap();
    assert_eq!(through_owner, format!("web {}", ip(&OUTSIDE.to_string())));
}

#[test]
fn a_udp_flow_to_a_published_port_moves_to_the_new_task() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("log", None);
    let tasks = [(1, "old"), (0, "new"), (1, "last")];
    let specs: Vec<TaskNet> = (1..)
        .zip(&tasks)
        .map(|(slot, (node, _))| cluster.task("log", slot, *node, &format!("10.0.9.{slot}1")))
        .collect();
    publish(&mut cluster, 2, &[]);
    lab.set_view(&cluster.view);
    for node in &lab.nodes {
        node.finish_adoption();
    }
    // Starts before any task is ready.
    let to = format!("{}:8080", lab.nodes[0].addr);
    let flow = inside(&lab.underlay, || crate::lab::Flow::start(&to));
    for ((node, word), spec) in tasks.iter().zip(&specs) {
        let task = lab.nodes[usize::from(*node)].attach(spec);
        task.serve_udp(7000, word);
        publish(&mut cluster, 2, &[(spec, *node)]);
        lab.set_view(&cluster.view);
        flow.wait_for(word);
    }
}

#[test]
fn a_port_on_the_loopback_is_closed_to_other_machines() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("web", None);
    let web = cluster.task("web", 1, 1, "10.0.9.2");
    publish(&mut cluster, 2, &[(&web, 1)]);
    for port in Arc::make_mut(&mut cluster.view.ingress).ports.values_mut() {
        port.addr = Some(Ipv4Addr::LOCALHOST);
    }
    lab.set_view(&cluster.view);
    for node in &lab.nodes {
        node.finish_adoption();
    }
    let task = lab.nodes[1].attach(&web);
    task.serve(80, "web");
    for node in &lab.nodes {
        assert!(
            inside(&node.ns, || get(Ipv4Addr::LOCALHOST, 8080))
                .unwrap()
                .starts_with("web ")
        );
        assert!(inside(&lab.underlay, || get(node.addr, 8080)).is_err());
        assert!(
            inside(&node.ns, || crate::lab::get_from(
                (Ipv6Addr::LOCALHOST, 8080).into()
            ))
            .is_err()
        );
    }
}
