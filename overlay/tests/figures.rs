//! Measurements without assertions. Run them with `cargo test --release -p overlay figures:: -- --ignored
//! --nocapture --test-threads 1`.

use crate::lab::{Cluster, Lab, eventually, node_addr, run_in};
use overlay::linux::Ns;
use std::{
    os::fd::{AsFd, AsRawFd},
    time::{Duration, Instant},
};

fn cpu() -> Duration {
    let usage = nix::sys::resource::getrusage(nix::sys::resource::UsageWho::RUSAGE_SELF).unwrap();
    let of = |t: nix::sys::time::TimeVal| {
        Duration::new(
            t.tv_sec().try_into().unwrap(),
            u32::try_from(t.tv_usec()).unwrap() * 1000,
        )
    };
    of(usage.user_time()) + of(usage.system_time())
}

#[test]
#[ignore = "a measurement"]
fn cost_of_100_tasks() {
    let lab = Lab::new(1);
    let node = &lab.nodes[0];
    let mut cluster = Cluster::with_network(crate::lab::cluster::NET, "demo", 4097, "10.0.0.0/20");
    for service in 0..20_u8 {
        cluster.service(&format!("s{service}"), Some(&format!("10.0.1.{service}")));
    }
    let tasks: Vec<_> = (0..100_u8)
        .map(|n| cluster.task(&format!("s{}", n % 20), n, 0, &format!("10.0.2.{n}")))
        .collect();
    for task in &tasks {
        cluster.set_ready(task, false);
    }
    node.overlay().set_view(cluster.view.clone());
    let overlay = node.overlay();
    let (ids, calls) = (tasks.clone(), tasks.clone());
    let (start, used) = (Instant::now(), cpu());
    node.run(async move {
        let calls = calls.into_iter().map(|task| overlay.attach(task));
        for attached in futures_util::future::join_all(calls).await {
            attached.unwrap();
        }
    });
    println!(
        "attach 100: {:?} wall, {:?} cpu each",
        start.elapsed(),
        (cpu() - used) / 100
    );
    let first = Ns::open(&node.netns_dir().join(format!("t-{}", tasks[1].id))).unwrap();
    let (start, used) = (Instant::now(), cpu());
    for task in &tasks {
        cluster.set_ready(task, true);
        node.overlay().set_view(cluster.view.clone());
    }
    node.resync();
    println!(
        "100 views and a resync: {:?} wall, {:?} cpu",
        start.elapsed(),
        cpu() - used
    );
    cluster.set_ready(&tasks[0], false);
    let name = "tasks.s0.";
    let question = crate::lab::dns::question(name, 1);
    let (start, used) = (Instant::now(), cpu());
    node.overlay().set_view(cluster.view.clone());
    // Names are updated after the rules of all namespaces.
    crate::lab::inside(&first, || {
        while crate::lab::dns::addresses(
            &crate::lab::ask_udp([127, 0, 0, 11].into(), 53, &question).unwrap(),
        )
        .contains(&tasks[0].networks[0].addr)
        {}
    });
    println!(
        "one service changes in 100 namespaces, then its name: {:?} wall, {:?} cpu",
        start.elapsed(),
        cpu() - used
    );
    let used = cpu();
    node.resync();
    println!("a resync that finds nothing: {:?} cpu", cpu() - used);
    drop(first);
    let overlay = node.overlay();
    let (start, used) = (Instant::now(), cpu());
    node.run(async move {
        let calls = ids.iter().map(|task| overlay.detach(&task.id));
        for detached in futures_util::future::join_all(calls).await {
            detached.unwrap();
        }
    });
    println!(
        "detach 100: {:?} wall, {:?} cpu each",
        start.elapsed(),
        (cpu() - used) / 100
    );
}

#[test]
#[ignore = "a measurement"]
fn throughput_compared_with_a_manual_vxlan() {
    let lab = Lab::new(2);
    let mut cluster = Cluster::new();
    cluster.service("web", Some("10.0.9.100"));
    let tasks = [
        cluster.task("web", 1, 0, "10.0.9.2"),
        cluster.task("web", 2, 1, "10.0.9.3"),
    ];
    cluster.set_ready(&tasks[0], false);
    lab.set_view(&cluster.view);
    let ours = [
        lab.nodes[0].attach(&tasks[0]),
        lab.nodes[1].attach(&tasks[1]),
    ];
    let by_hand: Vec<_> = (0..2_u8)
        .map(|n| {
            let (task, node) = (Ns::anonymous().unwrap(), &lab.nodes[usize::from(n)].ns);
            let there = node_addr(1 - n);
            run_in(node, &format!(
                "ip link add vxh type vxlan id 99 dstport 4790 local {} remote {there} dev und0 && ip link add brh type bridge && ip link set vxh master brh up mtu 1450 && ip link set brh up && ip link add hh mtu 1450 master brh up type veth peer name eth0 mtu 1450 netns /proc/{}/fd/{}",
                node_addr(n), std::process::id(), task.as_fd().as_raw_fd()
            ));
            run_in(&task, &format!("ip link set lo up; ip addr add 10.7.0.{}/24 dev eth0; ip link set eth0 up", n + 1));
            task
        })
        .collect();
    for _ in 0..3 {
        println!("by hand: {}", measure(&by_hand[1], &by_hand[0], "10.7.0.2"));
        println!("overlay: {}", measure(&ours[1].ns, &ours[0].ns, "10.0.9.3"));
        println!(
            "by vip:  {}",
            measure(&ours[1].ns, &ours[0].ns, "10.0.9.100")
        );
    }
}

/// Returns the throughput of one TCP stream in Mbit/s.
fn measure(server: &Ns, client: &Ns, addr: &str) -> f64 {
    let mut command = std::process::Command::new("iperf3");
    command
        .args(["-s", "-1"])
        .stdout(std::process::Stdio::null());
    let mut child = server.run(|| Ok(command.spawn())).unwrap().unwrap();
    eventually("iperf3 listens", || {
        let listening = run_in(server, "ss -ltnH sport = :5201");
        (!listening.is_empty()).then_some(())
    });
    let text = run_in(
        client,
        &format!("iperf3 -J -t 4 -c {addr} | jq .end.sum_received.bits_per_second"),
    );
    child.wait().unwrap();
    text.trim().parse::<f64>().unwrap() / 1e6
}

mod vm {
    use super::*;
    use crate::lab::inside;
    use std::io::{Read, Write};
    use std::net::{Ipv4Addr, TcpListener, TcpStream};
    use std::thread;

    const STREAM_MB: u32 = 4;
    /// Prints the mean size of the next large packets on the tunnel's device, as the driver gets or delivers them.
    const PACKET_SIZES: &str = r#"
import socket
tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
tap.bind(("wg0", 3))
tap.settimeout(60)
sizes = []
while sum(sizes) < 1e6:
    size = len(tap.recv(70000))
    if size > 1000:
        sizes.append(size)
print(sum(sizes) // len(sizes))"#;

    /// The ends of a TCP stream, and the namespace of the sender's tunnel.
    struct Path<'a> {
        name: &'a str,
        client: &'a Ns,
        server: &'a Ns,
        address: Ipv4Addr,
        tunnel: &'a Ns,
    }

    impl Path<'_> {
        fn send(&self) {
            let listener = inside(self.server, || {
                TcpListener::bind((self.address, 0)).unwrap()
            });
            let mut sender = inside(self.client, || {
                TcpStream::connect(listener.local_addr().unwrap()).unwrap()
            });
            let mut receiver = listener.accept().unwrap().0;
            let sending = thread::spawn(move || {
                let megabyte = vec![0; 1_000_000];
                (0..STREAM_MB).for_each(|_| sender.write_all(&megabyte).unwrap());
            });
            let mut megabyte = vec![0; 1_000_000];
            (0..STREAM_MB).for_each(|_| receiver.read_exact(&mut megabyte).unwrap());
            sending.join().unwrap();
        }

        /// Returns the packets that the tunnel has carried in both directions.
        fn packets(&self) -> u32 {
            let script = "ip -j -s link show wg0 | jq '.[0].stats64 | .rx.packets + .tx.packets'";
            run_in(self.tunnel, script).trim().parse().unwrap()
        }

        /// Prints the costs of one stream, and returns its Mbit/s.
        fn measure(&self) -> f64 {
            let packets_before = self.packets();
            let busy_before = busy_ms();
            let start = Instant::now();
            self.send();
            let mbit = f64::from(8 * STREAM_MB) / start.elapsed().as_secs_f64();
            println!(
                "figure: {}: {mbit:.0} Mbit/s; for each of {STREAM_MB} MB, {:.1} ms of CPU time and {} packets",
                self.name,
                (busy_ms() - busy_before) / f64::from(STREAM_MB),
                (self.packets() - packets_before) / STREAM_MB,
            );
            mbit
        }

        /// Returns the mean bytes of a packet at one end of the tunnel. With offload, they exceed the MTU.
        fn packet_bytes(&self, end: &Ns) -> u32 {
            thread::scope(|scope| {
                let tap = scope.spawn(|| run_in(end, &format!("python3 -c '{PACKET_SIZES}'")));
                while !tap.is_finished() {
                    self.send();
                }
                tap.join().unwrap().trim().parse().unwrap()
            })
        }
    }

    /// Returns the CPU time of the whole machine, which includes WireGuard's kernel threads.
    fn busy_ms() -> f64 {
        let stat = std::fs::read_to_string("/proc/stat").unwrap();
        let fields = stat.split_whitespace().skip(1).take(7);
        let ticks: Vec<f64> = fields.map(|field| field.parse().unwrap()).collect();
        let [user, nice, system, _idle, _iowait, irq, softirq] = ticks[..] else {
            panic!("unknown format: {stat}");
        };
        10.0 * (user + nice + system + irq + softirq)
    }

    #[test]
    #[ignore = "a measurement with the kernel's WireGuard: COUNT_INSTRUCTIONS=1 make test-vm FILTER=figures"]
    fn throughput_compared_with_plain_wireguard() {
        let mut pair = crate::encryption::Pair::new();
        pair.encrypt(true);
        let ends = [0, 1].map(|n| Ns::open(&pair.lab.nodes[n].config().tunnel_path()).unwrap());
        let plain = Path {
            name: "plain WireGuard",
            client: &ends[1],
            server: &ends[0],
            address: node_addr(0),
            tunnel: &ends[1],
        };
        let ours = Path {
            name: "between tasks",
            client: &pair.tasks[1].ns,
            server: &pair.tasks[0].ns,
            address: Ipv4Addr::new(10, 0, 9, 2),
            tunnel: &ends[1],
        };
        for path in [&plain, &ours] {
            println!(
                "figure: {}: packets enter WireGuard with {} bytes, and leave it with {}",
                path.name,
                path.packet_bytes(&ends[1]),
                path.packet_bytes(&ends[0]),
            );
        }
        for _ in 0..5 {
            println!(
                "figure: {:.0} % of plain WireGuard",
                ours.measure() / plain.measure() * 100.0
            );
        }
    }
}
