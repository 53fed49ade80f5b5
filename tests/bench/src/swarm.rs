//! Runs the benchmarks on Docker Swarm: a dockerd on each node of a lab without clusterd, all managers.

use std::{
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::load::{self, Call};
use super::writes::Writes;
use super::{COMMAND, IMAGE, MEMORY_LIMIT, NODES, System, Task, http, memory, node_number};
use cluster_tests::{Lab, Node, lab::daemon, paths, procfs, run, wait_for};

const LIMIT: Duration = Duration::from_secs(60);
const API: &str = "/v1.41";
const CREATE: &str = "/v1.41/services/create";

/// Script that runs dockerd in a node. Its files and cgroups are in clusterd's folders, so that they are removed with
/// the lab. Its arguments are a folder with programs that it prefers to the machine's, and a registry without TLS.
const DOCKERD: &str = "PATH=$1:$PATH
mkdir -p /run/docker /var/lib/clusterd/docker
mount -t tmpfs docker /run/docker
exec dockerd --data-root /var/lib/clusterd/docker --exec-root /run/docker \
    --pidfile /run/docker/dockerd.pid -H unix:///run/docker/docker.sock \
    --userland-proxy-path $(command -v docker-proxy) \
    --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /clusterd.docker --insecure-registry $2";

/// Returns the folder into which `tests/setup/newest-docker` unpacks dockerd.
fn peer_dir() -> Result<PathBuf> {
    Ok(paths::bin_dir()?.with_file_name("peers/docker/bin"))
}

/// Returns the output of `--version` of the dockerd that is measured.
pub fn version() -> Result<String> {
    let mut command = Command::new("sh");
    command
        .args(["-c", "PATH=$1:$PATH:/usr/sbin exec dockerd --version", "sh"])
        .arg(peer_dir()?);
    let output = run::with_timeout(&mut command, b"", LIMIT)?.checked();
    let output = output.context("cannot run dockerd: install it with `tests/setup/deps bench`")?;
    Ok(output.stdout.trim().to_owned())
}

/// A Swarm of three managers.
pub struct Swarm {
    lab: Lab,
    daemons: Vec<Child>,
    network: String,
}

impl Swarm {
    /// Starts the daemons, creates the Swarm and the network, and loads the image on all nodes.
    pub fn up(bin_dir: PathBuf) -> Result<Self> {
        let lab = Lab::builder()
            .nodes(NODES)
            .start(false)
            .neighbour()
            .bin_dir(bin_dir)
            .up()?;
        let mut swarm = Self {
            lab,
            daemons: vec![],
            network: String::new(),
        };
        swarm.start()?;
        Ok(swarm)
    }

    fn start(&mut self) -> Result<()> {
        let peer = peer_dir()?.display().to_string();
        for node in self.lab.nodes() {
            let log = std::fs::File::create(daemon::log_path(self.lab.record(), node.name())?)?;
            let mut command = node.command([
                "setsid",
                "sh",
                "-ec",
                DOCKERD,
                "sh",
                &peer,
                super::release::REGISTRY,
            ])?;
            command
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log);
            self.daemons.push(
                command
                    .spawn()
                    .context("cannot start dockerd: install it with `tests/setup/deps bench`")?,
            );
        }
        let image = std::fs::read(paths::image("busybox")?)?;
        for node in self.lab.nodes() {
            let socket = socket(node)?;
            wait_for(
                format!("dockerd of {} responds", node.name()),
                LIMIT,
                || http::send(&socket, "GET", "/_ping", "text/plain", b"").map(|_| true),
            )
            .with_context(|| node.log_tail(20))?;
            http::send(
                &socket,
                "POST",
                "/v1.41/images/load?quiet=1",
                "application/x-tar",
                &image,
            )?;
        }
        self.join()?;
        let network = json!({"Name": "bench", "Driver": "overlay", "CheckDuplicate": true,
            "IPAM": {"Config": [{"Subnet": "10.77.0.0/16"}]}});
        let made = self.call(1, "POST", "/networks/create", Some(&network))?;
        self.network = made["Id"]
            .as_str()
            .context("the network has no id")?
            .to_owned();
        Ok(())
    }

    fn join(&self) -> Result<()> {
        let first = self.lab.node(1).address().to_string();
        let init = json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": first});
        self.call(1, "POST", "/swarm/init", Some(&init))?;
        let token = self.call(1, "GET", "/swarm", None)?["JoinTokens"]["Manager"].clone();
        for number in 2..=NODES {
            let own = self.lab.node(number).address().to_string();
            let join = json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": own, "JoinToken": token,
                "RemoteAddrs": [format!("{first}:2377")]});
            self.call(number, "POST", "/swarm/join", Some(&join))?;
        }
        self.wait_ready()
    }

    fn call(&self, number: usize, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        http::call(
            &socket(self.lab.node(number))?,
            method,
            &format!("{API}{path}"),
            body,
        )
    }

    fn create_empty(&self, through: usize, service: &str) -> Result<()> {
        self.call(through, "POST", "/services/create", Some(&empty(service)))
            .map(drop)
    }

    fn running_tasks(&self, service: &str) -> Result<Vec<Value>> {
        // {"service":["NAME"],"desired-state":["running"]}
        let filter = format!(
            "%7B%22service%22:%5B%22{service}%22%5D,%22desired-state%22:%5B%22running%22%5D%7D"
        );
        let tasks = self.call(1, "GET", &format!("/tasks?filters={filter}"), None)?;
        let all = tasks.as_array().cloned().unwrap_or_default();
        Ok(all
            .into_iter()
            .filter(|t| t["Status"]["State"] == "running")
            .collect())
    }

    /// Returns the pids of the processes whose command has one of these prefixes, by node.
    fn processes(&self, prefixes: &[&str]) -> Result<Vec<Vec<i32>>> {
        let all = procfs::processes()?;
        let mut found = Vec::new();
        for node in self.lab.nodes() {
            let space = procfs::namespace(node.holder_pid()?, "mnt");
            let inside = all
                .iter()
                .filter(|p| prefixes.iter().any(|b| p.command.starts_with(b)));
            let inside =
                inside.filter(|p| procfs::namespace(p.id.pid, "mnt") == space && p.state != 'Z');
            found.push(inside.map(|p| p.id.pid).collect());
        }
        Ok(found)
    }
}

impl System for Swarm {
    fn name(&self) -> &'static str {
        "swarm"
    }

    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn docker_socket(&self, number: usize) -> Result<PathBuf> {
        socket(self.lab.node(number))
    }

    fn deploy(&self, service: &str, replicas: usize, node: Option<&str>) -> Result<()> {
        let constraints: Vec<String> = node.iter().map(|n| format!("node.hostname=={n}")).collect();
        // Use DNS round robin: Swarm's virtual addresses need the IPVS kernel module, which some machines lack.
        let spec = json!({
            "Name": service,
            "TaskTemplate": {
                "ContainerSpec": {"Image": IMAGE, "Command": COMMAND},
                "Networks": [{"Target": self.network}],
                "Placement": {"Constraints": constraints},
                "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": MEMORY_LIMIT}},
            },
            "Mode": {"Replicated": {"Replicas": replicas}},
            "EndpointSpec": {"Mode": "dnsrr"},
        });
        self.call(1, "POST", "/services/create", Some(&spec))
            .map(drop)
    }

    fn dns_name(&self, service: &str) -> String {
        service.to_owned()
    }

    fn tasks(&self, service: &str) -> Result<Vec<Task>> {
        let nodes = self.call(1, "GET", "/nodes", None)?;
        let mut tasks = Vec::new();
        for row in self.running_tasks(service)? {
            let node = nodes
                .as_array()
                .into_iter()
                .flatten()
                .find(|n| n["ID"] == row["NodeID"]);
            let node = node.and_then(|n| n["Description"]["Hostname"].as_str());
            tasks.push(
                task(&row, node)
                    .with_context(|| format!("missing fields in a running task: {row}"))?,
            );
        }
        Ok(tasks)
    }

    fn update(&self, service: &str) -> Result<()> {
        let mut found = self.call(1, "GET", &format!("/services/{service}"), None)?;
        let version = found["Version"]["Index"].clone();
        found["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["V=2"]);
        let path = format!("/services/{service}/update?version={version}");
        self.call(1, "POST", &path, Some(&found["Spec"])).map(drop)
    }

    fn remove(&self, service: &str) -> Result<()> {
        self.call(1, "DELETE", &format!("/services/{service}"), None)
            .map(drop)
    }

    fn containers(&self) -> Result<usize> {
        let mut count = 0;
        for number in 1..=NODES {
            count += self
                .call(number, "GET", "/containers/json?all=1", None)?
                .as_array()
                .map_or(0, Vec::len);
        }
        Ok(count)
    }

    fn daemons_mib(&self) -> Result<Vec<f64>> {
        let daemons = self.processes(&["dockerd", "containerd"])?;
        let shims = self.shims()?;
        let sum = |pids: Vec<i32>| {
            pids.iter()
                .filter(|p| !shims.contains(p))
                .map(|p| memory::resident_mib(*p))
                .sum()
        };
        daemons.into_iter().map(sum).collect()
    }

    fn leader(&self) -> Result<usize> {
        let nodes = self.call(1, "GET", "/nodes", None)?;
        let leader = nodes
            .as_array()
            .into_iter()
            .flatten()
            .find(|n| n["ManagerStatus"]["Leader"] == true);
        let name = leader.and_then(|n| n["Description"]["Hostname"].as_str());
        node_number(&self.lab, name.context("the Swarm has no leader")?)
    }

    fn write(&self, through: usize, service: &str) -> bool {
        self.create_empty(through, service).is_ok()
    }

    fn writes(&self, prefix: &str, clients: usize, count: usize) -> Result<Writes> {
        let socket = socket(self.lab.node(self.leader()?))?;
        let bodies = (0..count)
            .map(|number| empty(&format!("{prefix}{number}")).to_string().into())
            .collect();
        load::run(&socket, Call::Json(CREATE), clients, bodies)
    }

    fn many_clients(&self) -> usize {
        16
    }

    fn kill(&self, number: usize) -> Result<()> {
        let node = number.checked_sub(1).context("nodes are counted from 1")?;
        for pid in self
            .processes(&["dockerd"])?
            .get(node)
            .into_iter()
            .flatten()
        {
            procfs::ProcessId::of(*pid)?.signal(libc::SIGKILL)?;
        }
        Ok(())
    }

    fn restart(&self, _number: usize) -> Result<bool> {
        // Without dockerd, its containerd and containers are left over: a restart isn't supported, so there is only
        // one run.
        Ok(false)
    }

    fn wait_ready(&self) -> Result<()> {
        wait_for("all nodes of the Swarm are ready", LIMIT, || {
            let nodes = self.call(1, "GET", "/nodes", None)?;
            let ready = nodes
                .as_array()
                .into_iter()
                .flatten()
                .filter(|n| n["Status"]["State"] == "ready");
            Ok(ready.count() == NODES)
        })
    }

    fn shims(&self) -> Result<Vec<i32>> {
        Ok(self.processes(&["containerd-shim"])?.concat())
    }
}

impl Drop for Swarm {
    fn drop(&mut self) {
        // On SIGTERM, dockerd also stops its containers. The lab removes everything else.
        for pids in self.processes(&["dockerd"]).unwrap_or_default() {
            for id in pids
                .into_iter()
                .filter_map(|pid| procfs::ProcessId::of(pid).ok())
            {
                let _ = id.signal(libc::SIGTERM);
            }
        }
        for child in &mut self.daemons {
            let ended = wait_for("dockerd ends", Duration::from_secs(20), || {
                Ok(child.try_wait()?.is_some())
            });
            if ended.is_err() {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        for root in cluster_tests::lab::cgroup_roots() {
            let _ = std::fs::remove_dir(root.join("clusterd.docker"));
        }
    }
}

/// Returns the spec of a service without tasks.
fn empty(name: &str) -> Value {
    json!({"Name": name, "Mode": {"Replicated": {"Replicas": 0}},
        "TaskTemplate": {"ContainerSpec": {"Image": IMAGE, "Command": COMMAND}}})
}

fn socket(node: Node<'_>) -> Result<PathBuf> {
    Ok(format!("/proc/{}/root/run/docker/docker.sock", node.holder_pid()?).into())
}

fn task(row: &Value, node: Option<&str>) -> Option<Task> {
    let addresses = row["NetworksAttachments"].as_array()?.first()?["Addresses"].as_array()?;
    let address = addresses.first()?.as_str()?.split('/').next()?;
    let at: jiff::Timestamp = row["Status"]["Timestamp"].as_str()?.parse().ok()?;
    Some(Task {
        node: node?.to_owned(),
        pid: i32::try_from(row["Status"]["ContainerStatus"]["PID"].as_i64()?).ok()?,
        address: address.parse().ok()?,
        running_since: at.as_duration().as_secs_f64(),
    })
}
