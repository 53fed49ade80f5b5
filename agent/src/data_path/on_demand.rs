//! Tests all ports between this node and its peers, for as long as a manager's call lasts.
//!
//! Probes are sent and received with a raw socket. It receives a copy of each UDP packet that has passed the firewall,
//! whether a VXLAN link, WireGuard or nothing has the port. So the test needs no network, and opens no port.

use super::packet::RunProbe;
use super::sockets::allow_fragments;
use super::{DataPathEnd, Findings};
use api::model::{DataPath, PROBE_GROUP_MAX};
use api::proto::{PeerResult, ProbeReport, ProbeRequest};
use futures_util::stream::{self, BoxStream};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Status;

/// Time between two rounds of probes.
const ROUND: Duration = Duration::from_millis(200);
/// Number of rounds after which the test ends, even if the caller remains.
const ROUNDS_MAX: usize = 150;
/// Timeout of a TCP connection. The kernel sends a lost first packet again after 1 s.
const CONNECT_BOUND: Duration = Duration::from_millis(2_500);
/// Usual MTUs in bytes. Each round tries one, to find the size that a narrow path carries.
const SIZES: [u16; 7] = [1_500, 1_450, 1_420, 1_400, 1_360, 1_280, 1_000];
/// Size of each buffer of the socket in bytes. It holds one round of the largest group, also with jumbo frames.
const BUFFER_BYTES: usize = 4 << 20;
/// Maximum number of packets that one round reads.
const READS_MAX: usize = 8_192;
/// Number of bytes that are read of each packet: the longest IP header, and a probe without its padding.
const READ_BYTES: usize = 128;

/// Access to this node's end of the data path for `clusterctl doctor`.
#[derive(Clone)]
pub struct PathTester {
    pub end: DataPathEnd,
    pub(crate) findings: watch::Receiver<Findings>,
}

impl PathTester {
    /// Returns true if another program has the port of VXLAN. Known only while this node has peers.
    #[must_use]
    pub fn is_port_taken(&self) -> bool {
        self.findings.borrow().problem.is_some()
    }

    /// Returns a stream that runs one round of probes for each report. Dropping it ends the test.
    ///
    /// # Errors
    /// If the request is invalid, or the socket can't be opened.
    pub fn probe(
        &self,
        request: &ProbeRequest,
    ) -> Result<BoxStream<'static, Result<ProbeReport, Status>>, Status> {
        self.end.probe(request)
    }
}

impl DataPathEnd {
    /// Does the same as [`PathTester::probe`], also on a machine that is no node yet.
    ///
    /// # Errors
    /// If the request is invalid, or the socket can't be opened.
    pub fn probe(
        self,
        request: &ProbeRequest,
    ) -> Result<BoxStream<'static, Result<ProbeReport, Status>>, Status> {
        let test = Test::start(self, request)?;
        let rounds = stream::unfold((test, 0), |(mut test, round)| async move {
            if round == ROUNDS_MAX {
                return None;
            }
            test.send(round);
            tokio::time::sleep(ROUND).await;
            Some((Ok(test.report()), (test, round + 1)))
        });
        Ok(Box::pin(rounds))
    }
}

/// A running test.
struct Test {
    end: DataPathEnd,
    encrypted_port: u16,
    run: u32,
    /// Size of the largest probes, bytes.
    mtu: u16,
    socket: Socket,
    /// Peers that receive probes.
    receivers: Vec<Ipv4Addr>,
    connections: JoinSet<(Ipv4Addr, String)>,
    results: BTreeMap<Ipv4Addr, PeerResult>,
}

impl Test {
    fn start(end: DataPathEnd, request: &ProbeRequest) -> Result<Self, Status> {
        let invalid = || {
            Status::invalid_argument(format!(
                "a test of the network takes up to {PROBE_GROUP_MAX} nodes, with ports up to 65535"
            ))
        };
        if request.peers.len() > PROBE_GROUP_MAX {
            return Err(invalid());
        }
        let socket = open(end.local, request.run)
            .map_err(|error| Status::internal(format!("can't open a raw socket: {error}")))?;
        let path = DataPath {
            port: end.port,
            gateway_pool: None,
        };
        let mut test = Self {
            end,
            encrypted_port: path.encrypted_port(),
            run: request.run,
            mtu: u16::try_from(request.mtu).unwrap_or(u16::MAX),
            socket,
            receivers: Vec::new(),
            connections: JoinSet::new(),
            results: BTreeMap::new(),
        };
        for peer in &request.peers {
            let addr = Ipv4Addr::from(peer.addr);
            let port = u16::try_from(peer.port).map_err(|_| invalid())?;
            let result = PeerResult {
                addr: peer.addr,
                ..PeerResult::default()
            };
            test.results.insert(addr, result);
            test.connections.spawn(connect(addr, port));
            test.receivers.extend(peer.exchanges_probes.then_some(addr));
        }
        Ok(test)
    }

    /// Sends a small probe, a full-size one and one in between to both ports of each peer.
    fn send(&self, round: usize) {
        let between = SIZES[round % SIZES.len()];
        // Firewalls that track connections treat the probes like real packets: VXLAN has any source port, and WireGuard
        // sends from its own port.
        let any = 49_152 + (self.run % 16_384) as u16;
        let ports = [
            (any, self.end.port),
            (self.encrypted_port, self.encrypted_port),
        ];
        for (source_port, port) in ports {
            for bytes in [0, self.mtu, between.min(self.mtu)] {
                let probe = RunProbe {
                    run: self.run,
                    sender: self.end.addr,
                    port,
                    bytes,
                };
                let packet = probe.encode(source_port);
                for peer in &self.receivers {
                    let to = SocketAddrV4::new(*peer, 0).into();
                    // The peer reports the missing probes.
                    let _ = self.socket.send_to(&packet, &to);
                }
            }
        }
    }

    /// Adds the probes and the connections since the last call, and returns all results.
    fn report(&mut self) -> ProbeReport {
        let mut packet = [0; READ_BYTES];
        for _ in 0..READS_MAX {
            let Ok(len) = self.socket.read(&mut packet) else {
                break;
            };
            let probe = packet.get(..len).and_then(RunProbe::decode);
            if let Some(probe) = probe.filter(|probe| probe.run == self.run)
                && let Some(result) = self.results.get_mut(&probe.sender)
            {
                let largest = match probe.port {
                    port if port == self.end.port => &mut result.data_path_bytes,
                    port if port == self.encrypted_port => &mut result.encrypted_bytes,
                    _ => continue,
                };
                *largest = u32::from(probe.bytes).max(*largest);
            }
        }
        while let Some(Ok((addr, error))) = self.connections.try_join_next() {
            if let Some(result) = self.results.get_mut(&addr) {
                result.connect_error = Some(error);
            }
        }
        ProbeReport {
            peers: self.results.values().cloned().collect(),
        }
    }
}

/// Opens a connection and closes it. Returns the address and the error, which is empty after a success.
async fn connect(addr: Ipv4Addr, port: u16) -> (Ipv4Addr, String) {
    let error = match tokio::time::timeout(CONNECT_BOUND, TcpStream::connect((addr, port))).await {
        Ok(Ok(_)) => String::new(),
        Ok(Err(error)) => error.kind().to_string(),
        Err(_) => "no answer".into(),
    };
    (addr, error)
}

/// Opens a raw socket that receives only the probes of this run.
fn open(local: Ipv4Addr, run: u32) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::UDP))?;
    let step = |code: u32, skip: u8, value| SockFilter::new(code as u16, 0, skip, value);
    socket.attach_filter(&[
        // Loads the length of the IP header, then the number of the run.
        step(libc::BPF_LDX | libc::BPF_B | libc::BPF_MSH, 0, 0),
        step(
            libc::BPF_LD | libc::BPF_W | libc::BPF_IND,
            0,
            RunProbe::RUN_OFFSET,
        ),
        step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, run),
        step(libc::BPF_RET | libc::BPF_K, 0, u32::MAX),
        step(libc::BPF_RET | libc::BPF_K, 0, 0),
    ])?;
    socket.bind(&SocketAddrV4::new(local, 0).into())?;
    allow_fragments(&socket)?;
    // In a user namespace, only the system's limits are available.
    if setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES).is_err() {
        socket.set_recv_buffer_size(BUFFER_BYTES)?;
    }
    if setsockopt(&socket, sockopt::SndBufForce, &BUFFER_BYTES).is_err() {
        socket.set_send_buffer_size(BUFFER_BYTES)?;
    }
    Ok(socket)
}
