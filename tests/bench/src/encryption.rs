//! Measures the encryption of all traffic: a stream, a route's latency, and the pause of each switch.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream, UdpSocket},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use overlay::linux::Ns;

use super::{
    IMAGE, System,
    figure::{Figure, median},
    net,
    ours::Ours,
    ports::deploy,
    tunnel::WireguardGo,
};
use cluster_tests::Lab;

const REPEATS: usize = 5;
const REQUESTS: usize = 500;
const TUNNEL: &str = "--net=/run/clusterd/netns/encrypted";
const PORT: u16 = 5204;
const LIMIT: Duration = Duration::from_secs(10);

/// Measures between a task on node1 and one on node2, without and with encryption in turn, and through wireguard-go.
///
/// # Errors
/// If the cluster doesn't start or a connection fails.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let system = Ours::up(bin_dir.to_owned())?;
    let lab = system.lab();
    let on = |node| {
        format!(
            "image: '{IMAGE}', deploy: {{placement: {{constraints: [node.hostname==node{node}]}}}}"
        )
    };
    let file = format!(
        "services: {{client: {{{}, command: sleep 1000000}}, server: {{{}, x-routes: ['http://bench.test -> 80'], \
         command: [sh, -ec, 'echo page >/tmp/index.html; exec httpd -f -h /tmp']}}}}",
        on(1),
        on(2)
    );
    deploy(lab, "enc", &file)?;
    let task = |name| system.tasks_of(name)?.pop().context("no task runs");
    let (client, server) = (task("enc_client")?, task("enc_server")?);
    let peer = WireguardGo::start(lab)?;
    let mut runs = BTreeMap::<_, Vec<f64>>::new();
    let mut add =
        |row: &str, unit, value| runs.entry((row.to_owned(), unit)).or_default().push(value);
    for _ in 0..REPEATS {
        for (encrypt, kind) in [(true, "encrypted"), (false, "plain")] {
            add(
                &format!("{kind}-switch-pause"),
                "ms",
                pause_ms(lab, &client, &server, encrypt)?,
            );
            add(
                &format!("{kind}-route-latency"),
                "ms",
                latency_ms(lab.node(1).address())?,
            );
            add(
                &format!("{kind}-route-requests"),
                "requests",
                REQUESTS as f64,
            );
            let stream = net::throughput_gbit(client.pid, server.pid, &server.address.to_string())?;
            add(&format!("{kind}-network"), "Gbit/s", stream);
            if encrypt {
                add(
                    "encrypted-tunnel-sent",
                    "MB",
                    checked_tunnel_megabytes(lab, stream)?,
                );
                add("encrypted-wireguard-go", "Gbit/s", peer.plain_gbit()?);
                add(
                    "encrypted-wireguard-go-with-vxlan",
                    "Gbit/s",
                    peer.vxlan_gbit()?,
                );
            }
        }
    }
    let figures = runs
        .iter()
        .map(|((row, unit), runs)| Figure::of(row, "ours", unit, runs));
    figures.collect::<Option<_>>().context("no figure")
}

/// Returns the megabytes that node1 has sent through its tunnel. Fails if they are less than a second of the stream.
fn checked_tunnel_megabytes(lab: &Lab, stream_gbit: f64) -> Result<f64> {
    let links = lab
        .node(1)
        .run_json(["nsenter", TUNNEL, "ip", "-j", "-s", "link", "show", "wg0"])?;
    let bytes = links[0]["stats64"]["tx"]["bytes"]
        .as_f64()
        .context("the tunnel has no counters")?;
    ensure!(
        bytes > stream_gbit * 1e9 / 8.0,
        "the stream was not encrypted"
    );
    Ok(bytes / 1e6)
}

/// Switches while one task sends a datagram each millisecond, and returns the longest time in which none has arrived.
fn pause_ms(lab: &Lab, from: &super::Task, to: &super::Task, encrypt: bool) -> Result<f64> {
    let bind = |pid: i32| -> Result<UdpSocket> {
        let namespace = Ns::open(format!("/proc/{pid}/ns/net").as_ref())?;
        Ok(namespace.run(|| Ok(UdpSocket::bind(("0.0.0.0", PORT))))??)
    };
    let (sender, receiver) = (bind(from.pid)?, bind(to.pid)?);
    receiver.set_nonblocking(true)?;
    thread::scope(|scope| {
        let switch = scope.spawn(|| {
            lab.node(1).run_ok([
                "clusterctl",
                "cluster",
                "update",
                &format!("--encrypt={encrypt}"),
            ])
        });
        let (mut last, mut longest, mut is_done) = (Instant::now(), Duration::ZERO, false);
        while !is_done {
            let has_switched = switch.is_finished();
            sender.send_to(b"x", (to.address, PORT))?;
            thread::sleep(Duration::from_millis(1));
            longest = longest.max(last.elapsed());
            ensure!(longest < LIMIT, "no datagram arrives");
            while receiver.recv(&mut [0; 1]).is_ok() {
                (last, is_done) = (Instant::now(), has_switched);
            }
        }
        switch.join().map_err(|_| anyhow!("a thread panicked"))??;
        Ok(longest.as_secs_f64() * 1e3)
    })
}

/// Returns the median time of a request to the route, each on a new connection.
fn latency_ms(node: Ipv4Addr) -> Result<f64> {
    let request = |_| {
        let start = Instant::now();
        let mut stream = TcpStream::connect((node, 80))?;
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: bench.test\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
        Ok(start.elapsed().as_secs_f64() * 1e3)
    };
    median(&(0..REQUESTS).map(request).collect::<Result<Vec<_>>>()?).context("no request")
}
