//! A test network: nodes in network namespaces, joined by a bridge. Each node's overlay runs on its own thread inside
//! the node's namespace.

pub mod cluster;
pub mod dns;

pub use cluster::Cluster;

use overlay::{
    Attached, Config, ContainerLink, ContainerNet, LocalNetworks, NetworkId, Overlay, Protocol,
    PublishedPort, Segment, SegmentKind, TaskId, TaskNet, View, linux::Ns,
};
use std::{
    fmt::Write as _,
    future::Future,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsFd, AsRawFd, OwnedFd},
    path::PathBuf,
    pin::Pin,
    process::Command,
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

type Job = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Time limit for a connection or an answer.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for a condition. In an emulated guest, a repair with several calls of `nft` can take over 10 seconds.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between periodic resyncs. It is longer than any test, so that a resync can't hide a missed change.
pub const RESYNC_INTERVAL: Duration = Duration::from_secs(3600);

/// Waits until `check` returns a value. Panics after [`CONDITION_TIMEOUT`].
pub fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + CONDITION_TIMEOUT;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(Instant::now() < until, "timed out: {what}");
        thread::sleep(Duration::from_millis(5));
    }
}

/// Runs a shell command in a namespace and returns its output. Panics if the command fails.
pub fn run_in(ns: &Ns, command: &str) -> String {
    let (ok, text) = try_in(ns, command);
    assert!(ok, "{command}: {text}");
    text
}

/// Runs a shell command in a namespace. Returns true if it succeeded, and its output.
pub fn try_in(ns: &Ns, command: &str) -> (bool, String) {
    ns.run(|| {
        let output = Command::new("sh").args(["-c", command]).output().unwrap();
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.push_str(&String::from_utf8_lossy(&output.stderr));
        Ok((output.status.success(), text))
    })
    .unwrap()
}

/// Runs `f` in a namespace and returns its result.
pub fn inside<T: Send>(ns: &Ns, f: impl FnOnce() -> T + Send) -> T {
    ns.run(|| Ok(f())).unwrap()
}

/// Connects a new namespace to `ns` by a link named `name` at both ends. `ns` gets the address `near`, and the new one
/// `far`, in one /24, with a default route through `ns`.
pub fn machine_behind(ns: &Ns, name: &str, near: &str, far: &str) -> Ns {
    let machine = Ns::anonymous().unwrap();
    let peer = path_of(&machine);
    run_in(
        ns,
        &format!(
            "ip link add {name} up type veth peer name {name} netns {peer} && ip addr add {near}/24 dev {name}"
        ),
    );
    run_in(
        &machine,
        &format!(
            "ip link set lo up && ip link set {name} up && ip addr add {far}/24 dev {name} && ip route add default via {near}"
        ),
    );
    machine
}

pub fn path_of(ns: &Ns) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), ns.as_fd().as_raw_fd())
}

pub struct Lab {
    pub underlay: Ns,
    pub nodes: Vec<Node>,
}

pub struct Node {
    pub ns: Ns,
    pub addr: Ipv4Addr,
    pub dir: TempDir,
    pub overlay: Option<Arc<Overlay>>,
    jobs: Option<tokio::sync::mpsc::UnboundedSender<Job>>,
    thread: Option<thread::JoinHandle<()>>,
}

/// Returns the underlay address of node `n`.
pub fn node_addr(n: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 205, 10 + n)
}

/// Underlay address of a host outside the cluster.
pub const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 168, 205, 1);

impl Lab {
    /// Creates nodes and starts their overlays.
    pub fn new(nodes: u8) -> Self {
        let mut lab = Self::bare(nodes);
        for node in &mut lab.nodes {
            node.start();
        }
        lab
    }

    /// Creates nodes without overlays.
    pub fn bare(nodes: u8) -> Self {
        let underlay = Ns::anonymous().unwrap();
        run_in(
            &underlay,
            &format!(
                "ip link set lo up; ip link add br0 type bridge && ip link set br0 up && ip addr add {OUTSIDE}/24 dev br0"
            ),
        );
        let nodes = (0..nodes).map(|n| Node::new(&underlay, n)).collect();
        Self { underlay, nodes }
    }

    /// Creates nodes whose links have these MTUs, and starts their overlays.
    pub fn with_mtus(mtus: &[u32]) -> Self {
        let mut lab = Self::bare(mtus.len().try_into().unwrap());
        for (node, mtu) in lab.nodes.iter_mut().zip(mtus) {
            run_in(&node.ns, &format!("ip link set und0 mtu {mtu}"));
            node.start();
        }
        lab
    }

    /// Sets the view, and waits until it is in effect and published ports are open.
    pub fn apply(&self, view: &View) {
        self.set_view(view);
        for node in &self.nodes {
            node.finish_adoption();
        }
    }

    pub fn set_view(&self, view: &View) {
        for node in &self.nodes {
            node.overlay().set_view(view.clone());
        }
    }
}

impl Node {
    fn new(underlay: &Ns, n: u8) -> Self {
        let ns = Ns::anonymous().unwrap();
        let addr = node_addr(n);
        run_in(
            underlay,
            &format!(
                "ip link add n{n} master br0 up type veth peer name und0 netns {}",
                path_of(&ns)
            ),
        );
        run_in(
            &ns,
            &format!(
                "echo 0 > /proc/sys/net/ipv4/ip_forward && ip link set lo up && ip addr add {addr}/24 dev und0 && ip link set und0 up && ip route add default via {OUTSIDE}"
            ),
        );
        let (jobs, mut queue) = tokio::sync::mpsc::unbounded_channel::<Job>();
        let inside = ns.clone();
        let thread = thread::spawn(move || {
            inside.enter().unwrap();
            let rt = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            rt.block_on(async {
                while let Some(job) = queue.recv().await {
                    tokio::spawn(job);
                }
            });
        });
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("resolv.conf"), "").unwrap();
        Self {
            ns,
            addr,
            dir,
            overlay: None,
            jobs: Some(jobs),
            thread: Some(thread),
        }
    }

    /// Runs a future on the node's thread and returns its result.
    pub fn run<T: Send + 'static>(&self, f: impl Future<Output = T> + Send + 'static) -> T {
        let (done, result) = mpsc::channel();
        let job: Job = Box::pin(async move {
            let _ = done.send(f.await);
        });
        assert!(self.jobs.as_ref().unwrap().send(job).is_ok());
        result.recv().expect("the node's thread has ended")
    }

    pub fn config(&self) -> Config {
        Config {
            resolv_conf: self.dir.path().join("resolv.conf"),
            resync_every: RESYNC_INTERVAL,
            ..Config::new(self.dir.path().join("run"), self.addr)
        }
    }

    pub fn netns_dir(&self) -> PathBuf {
        self.dir.path().join("run/netns")
    }

    pub fn start(&mut self) {
        self.start_with(self.config());
    }

    pub fn start_with(&mut self, config: Config) {
        let overlay = self.run(Overlay::start(config)).unwrap();
        self.overlay = Some(Arc::new(overlay));
    }

    /// Opens the networks of the node's own containers.
    pub fn local_networks(&self) -> Arc<LocalNetworks> {
        // Its companion is not that of the node's overlay.
        let run_dir = self.dir.path().join("local");
        Arc::new(
            self.run(async move { LocalNetworks::open(&run_dir).await })
                .unwrap(),
        )
    }

    /// Attaches a container with this address to the bridge 172.17.0.0/16, and returns its namespace.
    pub fn container(&self, local: &Arc<LocalNetworks>, addr: &str, ports: &[PublishedPort]) -> Ns {
        let name = format!("c{}", ip(addr).octets()[3]);
        let mut net = ContainerNet {
            id: TaskId::new(name.clone()).unwrap(),
            hostname: name.clone(),
            links: vec![ContainerLink {
                interface: "eth0".into(),
                network: Segment {
                    id: NetworkId::new("bridge").unwrap(),
                    name: "bridge".into(),
                    kind: SegmentKind::Bridged,
                    gateway: "172.17.0.1/16".parse().unwrap(),
                    internal: false,
                    mtu: None,
                },
                addr: ip(addr),
                names: vec![name.clone()],
                options: Default::default(),
            }],
            name,
            ports: ports.iter().map(|port| (*port).into()).collect(),
            dns_servers: Vec::new(),
        };
        let (path, local) = (local.netns(&net.id), local.clone());
        self.run(async move { local.attach(&mut net).await })
            .unwrap();
        Ns::open(&path).unwrap()
    }

    pub fn overlay(&self) -> Arc<Overlay> {
        self.overlay.clone().unwrap()
    }

    pub fn try_attach(&self, task: TaskNet) -> overlay::Result<Attached> {
        let overlay = self.overlay();
        self.run(async move { overlay.attach(task).await })
    }

    pub fn attach(&self, task: &TaskNet) -> Task {
        Task::new(self.try_attach(task.clone()).unwrap())
    }

    pub fn adopt(&self, task: &TaskNet, fds: Vec<OwnedFd>) -> overlay::Result<Attached> {
        let (overlay, task) = (self.overlay(), task.clone());
        self.run(async move { overlay.adopt(task, fds).await })
    }

    pub fn detach(&self, task: &TaskNet) {
        let (overlay, id) = (self.overlay(), task.id.clone());
        self.run(async move { overlay.detach(&id).await }).unwrap();
    }

    pub fn finish_adoption(&self) {
        let overlay = self.overlay();
        self.run(async move { overlay.finish_adoption().await })
            .unwrap();
    }

    pub fn resync(&self) {
        let overlay = self.overlay();
        self.run(async move { overlay.resync().await }).unwrap();
    }

    pub fn shutdown(&mut self) {
        let overlay = self.overlay.take().unwrap();
        self.run(async move { overlay.shutdown().await });
    }

    pub fn purge(&mut self) -> overlay::Result<()> {
        let overlay = self.overlay.take().unwrap();
        self.run(async move { overlay.purge().await })
    }

    /// Lists all network state that the overlay could leave behind on the node, except for the list of members.
    pub fn listing(&self) -> String {
        let mut text = run_in(
            &self.ns,
            r"ip -o link | cut -d: -f2; ip -4 addr show | grep inet; ip route | sed 's/ linkdown//'
            nft list tables | sort | xargs -rL1 nft list | sed -E '/set (members|vxlan_ports)/,/^\t}/d'",
        );
        if let Ok(folder) = std::fs::read_dir(self.netns_dir()) {
            let mut names: Vec<_> = folder.map(|e| e.unwrap().file_name()).collect();
            names.sort();
            let _ = writeln!(text, "{names:?}");
        }
        text
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.overlay.is_some() {
            let purged = self.purge();
            if !thread::panicking() {
                purged.unwrap();
            }
        }
        self.jobs = None;
        let _ = self.thread.take().unwrap().join();
        // Removes the mounts of containers, and those that a failed test left.
        for folder in [self.netns_dir(), self.dir.path().join("local/sandboxes")] {
            for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
                let _ = Ns::unmount(&entry.path());
            }
        }
    }
}

/// An attached task with its open namespace.
pub struct Task {
    pub ns: Ns,
    pub attached: Attached,
}

impl Task {
    pub fn new(attached: Attached) -> Self {
        Self {
            ns: Ns::open(&attached.netns).unwrap(),
            attached,
        }
    }

    /// Serves TCP on `port` from a new thread. Each connection receives `word` and the client's address.
    pub fn serve(&self, port: u16, word: &str) {
        serve_at(&self.ns, Ipv4Addr::UNSPECIFIED, port, word);
    }

    /// Serves UDP on `port` from a new thread. Each packet is returned with `word` before it.
    pub fn serve_udp(&self, port: u16, word: &str) {
        let socket = inside(&self.ns, || {
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap()
        });
        let word = word.to_owned();
        thread::spawn(move || {
            let mut buffer = [0; 10_000];
            while let Ok((n, from)) = socket.recv_from(&mut buffer) {
                let mut answer = word.clone().into_bytes();
                answer.extend_from_slice(&buffer[..n]);
                let _ = socket.send_to(&answer, from);
            }
        });
    }

    pub fn get(&self, addr: Ipv4Addr, port: u16) -> std::io::Result<String> {
        inside(&self.ns, || get(addr, port))
    }

    pub fn ask_udp(&self, addr: Ipv4Addr, port: u16, text: &[u8]) -> Option<Vec<u8>> {
        inside(&self.ns, || ask_udp(addr, port, text))
    }

    /// Returns the addresses of a name from the task's resolver, over UDP.
    pub fn resolve(&self, name: &str) -> Vec<Ipv4Addr> {
        let answer = self.query(name, 1);
        dns::addresses(&answer)
    }

    /// Returns the resolver's encoded answer over UDP.
    pub fn query(&self, name: &str, kind: u16) -> Vec<u8> {
        let question = dns::question(name, kind);
        self.ask_udp(Ipv4Addr::new(127, 0, 0, 11), 53, &question)
            .expect("the resolver answers")
    }
}

/// Like [`Task::serve`], at one address of any namespace.
pub fn serve_at(ns: &Ns, addr: Ipv4Addr, port: u16, word: &str) {
    let listener = inside(ns, || TcpListener::bind((addr, port)).unwrap());
    let word = word.to_owned();
    thread::spawn(move || {
        use std::io::Write;
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let peer = stream.peer_addr().unwrap().ip();
            let _ = write!(stream, "{word} {peer}");
        }
    });
}

/// Returns all data that a TCP server sends. Connects from the calling thread's namespace.
pub fn get(addr: Ipv4Addr, port: u16) -> std::io::Result<String> {
    get_from((addr, port).into())
}

/// Like [`get`], from any address.
pub fn get_from(to: SocketAddr) -> std::io::Result<String> {
    use std::io::Read;
    let mut stream = TcpStream::connect_timeout(&to, Duration::from_secs(5))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}

/// Sends a UDP packet and returns the answer. Sends it up to four times, because packets may get lost.
pub fn ask_udp(addr: Ipv4Addr, port: u16, text: &[u8]) -> Option<Vec<u8>> {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect(SocketAddrV4::new(addr, port)).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_millis(1500)))
        .unwrap();
    let mut buffer = [0; 4096];
    for _ in 0..4 {
        if socket.send(text).is_ok()
            && let Ok(n) = socket.recv(&mut buffer)
        {
            return Some(buffer[..n].to_vec());
        }
    }
    None
}

/// Sends UDP packets from one socket without a pause, until it is dropped.
pub struct Flow {
    socket: UdpSocket,
    stop: Arc<std::sync::atomic::AtomicBool>,
}

impl Flow {
    /// Starts sending to `to`, from the calling thread's namespace.
    pub fn start(to: &str) -> Self {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let to: SocketAddr = to.parse().unwrap();
        let flow = Self {
            socket: socket.try_clone().unwrap(),
            stop: Arc::default(),
        };
        let stop = flow.stop.clone();
        thread::spawn(move || {
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                // Refused while no task is ready.
                let _ = socket.send_to(b"x", to);
                thread::sleep(Duration::from_millis(1));
            }
        });
        flow
    }

    /// Waits for an answer that starts with `word`.
    pub fn wait_for(&self, word: &str) {
        eventually(&format!("an answer of {word}"), || {
            let mut buffer = [0; 100];
            let n = self.socket.recv(&mut buffer).unwrap_or_default();
            buffer[..n].starts_with(word.as_bytes()).then_some(())
        });
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.stop.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}

pub fn tcp(published: u16, target: u16) -> PublishedPort {
    PublishedPort {
        protocol: Protocol::Tcp,
        published,
        target,
    }
}

pub fn ip(text: &str) -> Ipv4Addr {
    text.parse().unwrap()
}
