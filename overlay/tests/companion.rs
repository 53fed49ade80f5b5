//! Names and IPv6 ports without a daemon. The companion is a thread here.

use crate::{
    ingress::publish,
    lab::{Cluster, Lab, TIMEOUT, dns::rcode, eventually, get_from, inside, ip},
    names::serve_dns,
};
use std::{
    io::{Read, Write},
    net::{Ipv6Addr, TcpListener, TcpStream},
};

#[test]
fn names_and_ipv6_ports_outlive_the_daemon_and_end_with_the_tasks() {
    let mut lab = Lab::new(1);
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    let web = cluster.task("web", 1, 0, "10.0.9.2");
    cluster.add_network("closed", "closed", 4098, "10.0.10.0/24");
    let closed = overlay::NetworkId::new("closed").unwrap();
    std::sync::Arc::make_mut(cluster.view.networks.get_mut(&closed).unwrap()).internal = true;
    let mut hidden = web.clone();
    hidden.id = overlay::TaskId::new("hidden").unwrap();
    (hidden.networks[0].network, hidden.networks[0].addr) = (closed, ip("10.0.10.2"));
    lab.apply(&cluster.view);
    let socket = lab.nodes[0].config().run_dir.join("clusterd-net.sock");
    assert!(!socket.exists(), "a node without tasks needs no companion");
    let node = &mut lab.nodes[0];
    std::fs::write(node.config().resolv_conf, "nameserver 127.0.0.53\n").unwrap();
    inside(&node.ns, || serve_dns("127.0.0.53:53", 7));
    let (task, internal) = (node.attach(&web), node.attach(&hidden));
    let listener = inside(&task.ns, || TcpListener::bind("0.0.0.0:80")).unwrap();
    cluster.task("web", 2, 1, "10.0.9.3");
    publish(&mut cluster, 1, &[(&web, 0)]);
    node.overlay().set_view(cluster.view.clone());
    node.resync();
    let host = node.ns.clone();
    let connect = || {
        let client = inside(&host, || TcpStream::connect((Ipv6Addr::LOCALHOST, 8080))).unwrap();
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        (client, listener.accept().unwrap().0)
    };
    let carries = |(client, server): &mut (TcpStream, TcpStream)| {
        server.write_all(b"x").unwrap();
        client.read_exact(&mut [0]).unwrap();
    };
    let mut open = connect();

    node.shutdown();
    assert_eq!(task.resolve("tasks.web"), [ip("10.0.9.2"), ip("10.0.9.3")]);
    assert_eq!(task.resolve("example.org"), [ip("203.0.113.7")]);
    assert_eq!(rcode(&internal.query("example.org", 1)), 3);
    carries(&mut open);
    carries(&mut connect());

    // A daemon without a view changes nothing.
    node.start();
    node.resync();
    assert_eq!(task.resolve("web"), [ip("10.0.9.100")]);
    cluster.service("new", Some("10.0.9.101"));
    node.overlay().set_view(cluster.view.clone());
    node.adopt(&web, Vec::new()).unwrap();
    node.finish_adoption();
    eventually("the new name resolves", || {
        (task.resolve("new") == [ip("10.0.9.101")]).then_some(())
    });
    carries(&mut open);

    // A companion that retires is replaced, and still finishes its connections.
    std::fs::remove_file(&socket).unwrap();
    eventually("another companion runs", || socket.exists().then_some(()));
    carries(&mut connect());
    carries(&mut open);
    drop(open);

    node.detach(&web);
    node.overlay().set_view(overlay::View::default());
    eventually("the companion has ended", || {
        (!socket.exists()).then_some(())
    });
    assert!(inside(&host, || get_from((Ipv6Addr::LOCALHOST, 8080).into())).is_err());
}
