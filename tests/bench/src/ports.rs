//! Measures published ports, beside paths made by hand between the same nodes.

use std::{
    fs,
    io::{ErrorKind, Read},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use nix::{
    sched::{CloneFlags, setns},
    sys::socket::{setsockopt, sockopt},
};

use super::{
    IMAGE, System,
    figure::Figure,
    net::{self, ManualVxlan},
    ours::Ours,
};
use cluster_tests::{Lab, run};

/// Measurements of this project only, in this order.
pub const ROWS: [&str; 3] = ["published", "encrypted", "port-change"];

const LIMIT: Duration = Duration::from_secs(300);
const REPEATS: usize = 5;
/// Port of the connections, beside that of [`net::throughput_gbit`].
const PORT: u16 = 5202;
/// Port of the mesh made by hand.
const MANUAL_PORT: u16 = 5203;
/// Duration of one measurement of connections.
const PERIOD: Duration = Duration::from_secs(3);
/// Number of parallel clients.
const CLIENTS: usize = 8;

pub(super) fn deploy(lab: &Lab, stack: &str, file: &str) -> Result<()> {
    let words = ["clusterctl", "deploy", "-c", "-", stack];
    let mut command = lab.node(1).command(words)?;
    let done = run::with_timeout(&mut command, file.as_bytes(), LIMIT)?;
    done.checked().map(drop)
}

/// Measures streams and connections to a task on node2: from node3 through node1, from node1 itself, and to node2 itself.
///
/// # Errors
/// If the cluster doesn't start or a connection fails.
pub fn published(bin_dir: &Path) -> Result<Vec<Figure>> {
    let system = Ours::up(bin_dir.to_owned())?;
    let lab = system.lab();
    let file = format!(
        "services: {{t: {{image: '{IMAGE}', command: sleep 1000000, ports: ['5201:5201', '{PORT}:{PORT}'], \
         deploy: {{placement: {{constraints: [node.hostname==node2]}}}}}}}}"
    );
    deploy(lab, "port", &file)?;
    let task = system.tasks("port")?.pop().context("no task runs")?;
    let (entry, owner) = (lab.node(1).address(), lab.node(2).address());
    let client = lab.node(3).holder_pid()?;
    let manual = ManualVxlan::create(lab)?;
    let mut streams: [Vec<f64>; 4] = Default::default();
    for _ in 0..REPEATS {
        let throughput = |from, to: Ipv4Addr| net::throughput_gbit(from, task.pid, &to.to_string());
        streams[0].push(throughput(client, entry)?);
        streams[1].push(throughput(lab.node(1).holder_pid()?, entry)?);
        streams[2].push(throughput(client, owner)?);
        streams[3].push(manual.throughput_gbit()?);
    }
    // Swarm's way without its load balancer: node1 sends the connection through another namespace, which replaces the
    // client's address, and over the VXLAN.
    let entry_node = lab.node(1);
    entry_node.run_ok(["sh", "-c", &manual_mesh()])?;
    let mut rates: [Vec<f64>; 3] = Default::default();
    let mut counts = Vec::new();
    for _ in 0..REPEATS {
        let published = connections(client, task.pid, entry, PORT)?;
        counts.push(published.count);
        rates[0].push(published.per_second);
        rates[2].push(
            connections(client, entry_node.holder_pid()?, entry, MANUAL_PORT + 1)?.per_second,
        );
        rates[1].push(connections(client, manual.server_pid(), entry, MANUAL_PORT)?.per_second);
    }
    drop(manual);
    let percent = |of: &[f64], to: &[f64]| -> Vec<f64> {
        of.iter().zip(to).map(|(of, to)| of / to * 100.0).collect()
    };
    let [through, entering, own, vxlan] = &streams;
    let [mesh, by_hand, direct] = &rates;
    let figures = [
        ("published-other-node", "Gbit/s", through.clone()),
        ("published-own-node", "Gbit/s", own.clone()),
        ("published-vxlan-by-hand", "Gbit/s", vxlan.clone()),
        (
            "published-other-node-of-vxlan",
            "%",
            percent(through, vxlan),
        ),
        (
            "published-from-entry-node-of-vxlan",
            "%",
            percent(entering, vxlan),
        ),
        ("published-own-node-of-vxlan", "%", percent(own, vxlan)),
        ("published-connections-direct", "/s", direct.clone()),
        ("published-connections", "/s", mesh.clone()),
        ("published-connections-succeeded", "requests", counts),
        ("published-connections-by-hand", "/s", by_hand.clone()),
        (
            "published-connections-of-by-hand",
            "%",
            percent(mesh, by_hand),
        ),
    ];
    let figures = figures.map(|(row, unit, runs)| Figure::of(row, "ours", unit, &runs));
    figures
        .into_iter()
        .collect::<Option<_>>()
        .context("no figure")
}

/// Returns the commands that lead a port of node1 to the server of [`ManualVxlan`].
fn manual_mesh() -> String {
    let server = ManualVxlan::SERVER;
    format!(
        "set -e
        ip link add mesh type veth peer name host netns hand
        ip addr add 10.251.0.1/30 dev mesh; ip link set mesh up
        ip -n hand addr add 10.251.0.2/30 dev host; ip -n hand link set host up
        ip -n hand route add default via 10.251.0.1
        ip route add {server}/32 via 10.251.0.2
        ip netns exec hand sysctl -qw net.ipv4.ip_forward=1
        ip netns exec hand nft 'table ip mesh {{ chain out {{ type nat hook postrouting priority 100; oifname eth0 masquerade; }}; }}'
        nft 'table ip mesh {{ chain in {{ type nat hook prerouting priority -100; tcp dport {MANUAL_PORT} dnat to {server}; }}; }}'"
    )
}

/// Makes the calling thread enter the network namespace of a process.
fn enter(pid: i32) -> Result<()> {
    let namespace = fs::File::open(format!("/proc/{pid}/ns/net"))?;
    Ok(setns(namespace, CloneFlags::CLONE_NEWNET)?)
}

/// Successful connections of one measurement.
struct Connections {
    count: f64,
    per_second: f64,
}

/// Measures new connections from the network of one process to a server in that of another.
fn connections(client: i32, server: i32, to: Ipv4Addr, port: u16) -> Result<Connections> {
    let listener = thread::spawn(move || -> Result<TcpListener> {
        enter(server)?;
        Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?)
    });
    let listener = listener
        .join()
        .map_err(|_| anyhow::anyhow!("the server panicked"))??;
    listener.set_nonblocking(true)?;
    let ended = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicU64::new(0));
    let is_over = ended.clone();
    let accepting = thread::spawn(move || {
        while !is_over.load(Ordering::Relaxed) {
            match listener.accept() {
                Ok((stream, _)) => drop(stream),
                Err(e) if e.kind() == ErrorKind::WouldBlock => thread::yield_now(),
                Err(_) => {}
            }
        }
    });
    let connecting: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let (ended, count) = (ended.clone(), count.clone());
            thread::spawn(move || -> Result<()> {
                enter(client)?;
                let to = SocketAddr::from((to, port));
                while !ended.load(Ordering::Relaxed) {
                    let connected = TcpStream::connect_timeout(&to, Duration::from_secs(10));
                    let mut stream = match connected {
                        // The server may have ended meanwhile.
                        Err(_) if ended.load(Ordering::Relaxed) => break,
                        connected => connected?,
                    };
                    // The server closes first.
                    let closed = stream.read(&mut [0; 1]);
                    if ended.load(Ordering::Relaxed) {
                        break;
                    }
                    closed.with_context(|| format!("a connection to {to} has failed"))?;
                    // Without a reset, the port would stay occupied for a minute.
                    let reset = libc::linger {
                        l_onoff: 1,
                        l_linger: 0,
                    };
                    setsockopt(&stream, sockopt::Linger, &reset)?;
                    count.fetch_add(1, Ordering::Relaxed);
                }
                Ok(())
            })
        })
        .collect();
    let start = Instant::now();
    thread::sleep(PERIOD);
    ended.store(true, Ordering::Relaxed);
    let seconds = start.elapsed().as_secs_f64();
    for client in connecting {
        client
            .join()
            .map_err(|_| anyhow::anyhow!("a client panicked"))??;
    }
    accepting
        .join()
        .map_err(|_| anyhow::anyhow!("the server panicked"))?;
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    let count = count.load(Ordering::Relaxed) as f64;
    ensure!(count > 0.0, "no connection to {to}:{port} has succeeded");
    Ok(Connections {
        count,
        per_second: count / seconds,
    })
}
