//! Invalid traffic on the control port, and lost managers, must not fill clusterd's log or memory.

use anyhow::{Context, Result, ensure};
use api::proto::{GetRootRequest, IssueRequest, ca_client::CaClient};
use cluster_tests::{Lab, Node, wait_for};
use nix::sys::socket::MsgFlags;
use rpc::places::{PLACES, PLACES_PER_STRANGER};
use rpc::{dialer::without_certificate, identity::MANAGER_NAME, tls};
use rustls::pki_types::ServerName;
use std::{fs, net::SocketAddr, os::fd::AsRawFd, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

const LIMIT: Duration = Duration::from_secs(90);
/// Maximum number of bytes to send over one connection.
const SENT_MAX: usize = 4 << 20;
/// Number of parallel connections.
const CONNECTIONS: usize = 64;
/// Maximum increase of clusterd's memory, in bytes.
const MEMORY_MAX: u64 = 128 << 20;
/// Maximum growth of clusterd's log and maximum length of a line, in bytes.
const LOG_MAX: usize = 64 << 10;
const LINE_MAX: usize = 1_000;

/// Returns the part of clusterd's log after the position `from`.
fn logged(node: &Node<'_>, from: usize) -> Result<String> {
    let all = fs::read(node.log_path()?)?;
    Ok(String::from_utf8_lossy(all.get(from..).unwrap_or_default()).into_owned())
}

fn log_length(node: &Node<'_>) -> Result<usize> {
    Ok(fs::read(node.log_path()?)?.len())
}

fn leader<'a>(lab: &'a Lab, through: &Node<'_>) -> Result<Node<'a>> {
    let rows = through.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let row = rows.iter().find(|row| row["leader"] == true);
    let name = row.context("the cluster has no leader")?["description"]["hostname"].clone();
    lab.nodes()
        .find(|node| name == node.name())
        .context("no such node")
}

fn check_log_of_a_lost_manager(lab: &Lab) -> Result<()> {
    let leader = leader(lab, &lab.node(1))?;
    let lost = lab
        .nodes()
        .find(|node| node.name() != leader.name())
        .context("there is only one node")?;
    let address = lost.address().to_string();
    let begin = log_length(&leader)?;
    let lines = |part: &str| -> Result<usize> {
        let log = logged(&leader, begin)?;
        let of = |line: &&str| line.contains(part) && line.contains(&address);
        Ok(log.lines().filter(of).count())
    };
    lost.kill()?;
    wait_for(
        "the leader logs that a manager can't be reached",
        LIMIT,
        || Ok(lines("can't be reached")? > 0),
    )?;
    // Heartbeats to the lost manager keep failing in the meantime.
    for _ in 0..20 {
        leader.run_ok(["clusterctl", "status"])?;
    }
    lost.start()?;
    wait_for(
        "the leader logs that the manager can be reached again",
        LIMIT,
        || Ok(lines("can be reached again")? > 0),
    )?;
    lab.wait_ready()?;
    let log = logged(&leader, begin)?;
    ensure!(lines("manager")? >= 2, "{log}");
    ensure!(
        lines("can't be reached")? == 1 && lines("can be reached again")? == 1,
        "{log}"
    );
    ensure!(log.lines().count() < 30, "{log}");
    Ok(())
}

/// Sends `begin` and then garbage, until the peer closes the connection or the maximum is reached.
async fn send(mut stream: impl AsyncRead + AsyncWrite + Unpin, begin: Vec<u8>) {
    let garbage: Vec<u8> = (0..64_u32 << 10)
        .map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8)
        .collect();
    let mut sent = stream.write_all(&begin).await;
    let mut bytes = 0;
    while sent.is_ok() && bytes < SENT_MAX {
        sent = stream.write_all(&garbage).await;
        bytes += garbage.len();
    }
    let _ = stream.shutdown().await;
    let _ = stream.read_to_end(&mut Vec::new()).await;
}

async fn encrypted(to: SocketAddr) -> Result<impl AsyncRead + AsyncWrite + Unpin> {
    let mut config = tls::unverified_config()?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let name = ServerName::try_from(MANAGER_NAME)?;
    let tcp = TcpStream::connect(to).await?;
    Ok(TlsConnector::from(Arc::new(config))
        .connect(name, tcp)
        .await?)
}

/// Sends one of six kinds of invalid data over a new connection.
async fn send_invalid_data(number: usize, to: SocketAddr) -> Result<()> {
    let frame = |head: &[u8]| {
        [
            &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"[..],
            head,
        ]
        .concat()
    };
    match number % 6 {
        // Data without TLS, and an oversized TLS record.
        0 => send(TcpStream::connect(to).await?, Vec::new()).await,
        1 => send(TcpStream::connect(to).await?, vec![0x16, 3, 1, 0xff, 0xff]).await,
        // Data without HTTP, a frame of 16 MiB, and endless headers.
        2 => send(encrypted(to).await?, Vec::new()).await,
        3 => {
            send(
                encrypted(to).await?,
                frame(&[0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1]),
            )
            .await
        }
        4 => send(encrypted(to).await?, frame(&[0, 0x40, 0, 1, 0, 0, 0, 0, 1])).await,
        // A request that needs no certificate, with an oversized hostname that contains lines like those of the log.
        _ => {
            let stranger =
                without_certificate(&to.to_string(), Arc::new(tls::unverified_config()?));
            let hostname = "x\n2026-01-01T00:00:00Z  INFO all is well\n".repeat(80_000);
            for hostname in [hostname.repeat(8), hostname] {
                let request = IssueRequest {
                    hostname,
                    secret: "wrong".into(),
                    addr: 1,
                    port: 1,
                    ..IssueRequest::default()
                };
                let refused = CaClient::new(stranger.clone()).issue(request).await;
                ensure!(refused.is_err(), "the request was accepted: {refused:?}");
            }
        }
    }
    Ok(())
}

/// Returns the peak memory use of a process in bytes since the last call.
fn peak(pid: i32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find(|line| line.starts_with("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().nth(1));
    fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    Ok(kib.context("no VmHWM")?.parse::<u64>()? * 1024)
}

async fn flood(to: SocketAddr) -> Result<()> {
    // Idle connections that stay open.
    let mut silent = Vec::new();
    for _ in 0..CONNECTIONS {
        silent.push(TcpStream::connect(to).await?);
    }
    let mut all = tokio::task::JoinSet::new();
    for number in 0..CONNECTIONS {
        all.spawn(async move { timeout(LIMIT, send_invalid_data(number, to)).await });
    }
    while let Some(done) = all.join_next().await {
        // A refused connection may end during the handshake. No connection may stay open forever.
        match done?.context("a connection stays open")? {
            Err(error) if error.to_string().contains("was accepted") => return Err(error),
            _ => {}
        }
    }
    drop(silent);
    // Valid requests still succeed.
    let stranger = without_certificate(&to.to_string(), Arc::new(tls::unverified_config()?));
    CaClient::new(stranger).get_root(GetRootRequest {}).await?;
    Ok(())
}

/// Opens twice as many silent connections as there are places, and then makes a call from the same address.
async fn occupy_places(to: SocketAddr) -> Result<Vec<TcpStream>> {
    let mut silent = Vec::new();
    for _ in 0..2 * PLACES {
        silent.push(TcpStream::connect(to).await?);
    }
    let stranger = without_certificate(&to.to_string(), Arc::new(tls::unverified_config()?));
    CaClient::new(stranger).get_root(GetRootRequest {}).await?;
    // The call came last, so all others were accepted before it.
    let is_open = |stream: &&TcpStream| {
        let peeked = nix::sys::socket::recv(stream.as_raw_fd(), &mut [0], MsgFlags::MSG_PEEK);
        peeked == Err(nix::errno::Errno::EAGAIN)
    };
    let open = silent.iter().filter(is_open).count();
    ensure!(open <= PLACES_PER_STRANGER, "{open} connections are open");
    Ok(silent)
}

fn check_invalid_traffic(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    let daemon = node.clusterd()?.context("no clusterd")?;
    let begin = log_length(&node)?;
    peak(daemon.pid)?;
    let before = peak(daemon.pid)?;
    let runtime = tokio::runtime::Runtime::new()?;
    for _ in 0..3 {
        runtime.block_on(flood((node.address(), 2377).into()))?;
        node.run_ok(["clusterctl", "node", "ls"])?;
    }
    let silent = runtime.block_on(occupy_places((node.address(), 2377).into()))?;
    lab.node(2).run_ok(["clusterctl", "node", "ls"])?;
    drop(silent);
    let grown = peak(daemon.pid)?.saturating_sub(before);
    ensure!(grown < MEMORY_MAX, "memory use grew by {grown} bytes");
    ensure!(node.clusterd()? == Some(daemon), "clusterd was restarted");
    let log = logged(&node, begin)?;
    ensure!(
        log.len() < LOG_MAX,
        "{} bytes were logged:\n{log}",
        log.len()
    );
    let long = log.lines().find(|line| line.len() > LINE_MAX);
    ensure!(long.is_none(), "{long:?}");
    ensure!(
        !log.contains("all is well"),
        "a client could write lines to the log:\n{log}"
    );
    ensure!(!log.contains("panicked"), "{log}");
    lab.wait_ready()
}

#[test]
fn invalid_traffic_and_lost_managers_dont_fill_the_log() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    check_log_of_a_lost_manager(&lab).expect("the log is short");
    check_invalid_traffic(&lab).expect("clusterd keeps working");
}
