//! A WireGuard tunnel between node1 and node2 without a cluster, as the reference for encrypted networks.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc,
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, Result};
use gotatun::{
    device::{DeviceBuilder, Peer},
    tun::tun_async_device::TunDevice,
    udp::socket::UdpSocketFactory,
};
use overlay::linux::{Backend, KeyPair, Ns, Rtnl, Tunnel, TunnelSettings, find_backend};
use tempfile::TempDir;

use super::net;
use cluster_tests::{Lab, procfs, wait_for};

const PORT: u16 = 51_820;
/// MTU of the link between the nodes, without the headers of WireGuard.
const MTU: u32 = 1_440;

/// The tunnel. Its ends are in namespaces of their own, each with a process by which it is known.
pub struct ManualTunnel {
    ends: Vec<End>,
    server: Ipv4Addr,
}

struct End {
    holder: Child,
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<Result<()>>>,
    _dir: TempDir,
}

impl ManualTunnel {
    /// Creates the tunnel.
    ///
    /// # Errors
    /// If the machine has neither WireGuard nor TUN devices.
    pub fn create(lab: &Lab) -> Result<Self> {
        let addresses = [1, 2].map(|number| lab.node(number).address());
        let keys = addresses.map(private_key).map(KeyPair::from_private);
        let mut ends = Vec::new();
        for (own, other) in [(0, 1), (1, 0)] {
            let settings = TunnelSettings {
                keys: keys[own].clone(),
                port: PORT,
                peers: BTreeMap::from([(addresses[other], keys[other].public)]),
            };
            let node = lab.node(own + 1).holder_pid()?;
            ends.push(End::open(node, addresses[own], settings)?);
        }
        Ok(Self {
            ends,
            server: addresses[1],
        })
    }

    /// Returns the throughput of one TCP stream through the tunnel in Gbit/s.
    ///
    /// # Errors
    /// If the measurement fails.
    pub fn throughput_gbit(&self) -> Result<f64> {
        let pid = |end: &End| i32::try_from(end.holder.id());
        let [client, server] = self.ends.as_slice() else {
            anyhow::bail!("the tunnel has no two ends");
        };
        net::throughput_gbit(pid(client)?, pid(server)?, &self.server.to_string())
    }
}

impl End {
    fn open(node: i32, own: Ipv4Addr, settings: TunnelSettings) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("netns");
        let (stop, stopped) = mpsc::channel::<()>();
        let (ready, is_ready) = mpsc::channel();
        let at = path.clone();
        let thread = thread::spawn(move || -> Result<()> {
            let host = Ns::open(Path::new(&format!("/proc/{node}/ns/net")))?;
            host.enter()?;
            let inside = host.clone();
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .on_thread_start(move || inside.enter().expect("a namespace of a running process"))
                .enable_all()
                .build()?;
            runtime.block_on(async {
                let rtnl = Rtnl::open(&host)?;
                let backend = find_backend(&rtnl).await?;
                let serve = async {
                    let _ = ready.send(());
                    let _ = tokio::task::spawn_blocking(move || stopped.recv()).await;
                };
                if backend == Backend::UserSpace {
                    return plain_gotatun(&at, own, &settings, serve).await;
                }
                let mut tunnel = Tunnel::open(&rtnl, &at, backend, own, PORT, MTU).await?;
                tunnel.set(&settings).await?;
                serve.await;
                tunnel.remove(&at).await?;
                Ok(())
            })
        });
        if is_ready.recv().is_err() {
            let ended = thread
                .join()
                .map_err(|_| anyhow::anyhow!("the tunnel panicked"))?;
            ended.context("cannot open the tunnel")?;
            anyhow::bail!("the tunnel ended at once");
        }
        let mut holder = Command::new("nsenter");
        holder
            .arg(format!("--net={}", path.display()))
            .args(["sleep", "1000000"]);
        let holder = holder.stdin(Stdio::null()).spawn()?;
        let pid = i32::try_from(holder.id())?;
        let own = procfs::namespace(i32::try_from(std::process::id())?, "net");
        wait_for("nsenter is inside", Duration::from_secs(10), || {
            let now = procfs::namespace(pid, "net");
            Ok(now.is_some() && now != own)
        })?;
        Ok(Self {
            holder,
            stop: Some(stop),
            thread: Some(thread),
            _dir: dir,
        })
    }
}

/// Returns the key of a node's end. The tunnel carries nothing secret.
fn private_key(node: Ipv4Addr) -> [u8; 32] {
    [node.octets()[3]; 32]
}

/// Runs gotatun with its own socket in a new namespace at `path`, until `serve` ends. The buffers equal clusterd's.
async fn plain_gotatun(
    path: &Path,
    own: Ipv4Addr,
    settings: &TunnelSettings,
    serve: impl Future<Output = ()>,
) -> Result<()> {
    let runtime = tokio::runtime::Handle::current();
    let script = format!(
        "ip link set wg0 mtu {MTU} up && ip addr add {own} dev wg0 && ip route add default dev wg0"
    );
    let (_ns, (tun, configured)) = Ns::create(path, || {
        let _runtime = runtime.enter();
        Ok((
            TunDevice::from_name("wg0"),
            Command::new("sh").args(["-c", &script]).status(),
        ))
    })?;
    anyhow::ensure!(configured?.success(), "{script} failed");
    let peers = settings.peers.iter().map(|(addr, key)| {
        Peer::new((*key).into())
            .with_endpoint((*addr, PORT).into())
            .with_allowed_ip(IpAddr::from(*addr).into())
    });
    let device = DeviceBuilder::new()
        .with_udp(UdpSocketFactory {
            recv_buffer_size: Some(4 << 20),
            send_buffer_size: Some(4 << 20),
        })
        .with_listen_port(PORT)
        .with_ip(tun?)
        .with_private_key(private_key(own).into())
        .with_peers(peers)
        .build()
        .await?;
    serve.await;
    device.stop().await;
    Ok(Ns::unmount(path)?)
}

impl Drop for End {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
