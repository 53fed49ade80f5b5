//! Packets between containers, nodes and neighbours, with and without the daemon.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, procfs, wait_for};
use overlay::linux::Ns;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const STACK: &str = "
services:
  echo:
    image: busybox:1
    command: nc -ll -p 80 -e cat
    stop_signal: SIGKILL
    ports: ['8080:80']
    networks: [demo]
networks: {demo: {external: true}}
";
/// Prints the node's companions.
const COMPANIONS: &str = "pgrep -x clusterd-net -r R,S,D --ns $$ --nslist net || true";

fn sh(node: &Node<'_>, script: &str) -> Result<String> {
    Ok(node.run_ok(["bash", "-ec", script])?.trim().to_owned())
}

/// Runs `f` in the network namespace of a process.
fn beside<T: Send>(pid: &str, f: impl FnOnce() -> std::io::Result<T> + Send) -> Result<T> {
    let ns = Ns::open(Path::new(&format!("/proc/{pid}/ns/net")))?;
    Ok(ns.run(|| Ok(f()))??)
}

/// Client of a container's resolver. It never repeats a question.
struct Resolver(UdpSocket);

impl Resolver {
    fn of(pid: &str) -> Result<Self> {
        let socket = beside(pid, || UdpSocket::bind("0.0.0.0:0"))?;
        socket.connect("127.0.0.11:53")?;
        socket.set_read_timeout(Some(LIMIT))?;
        Ok(Self(socket))
    }

    /// Returns the address of a name of one label.
    fn resolve(&self, name: &str) -> Result<Ipv4Addr> {
        let header = [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, name.len().try_into()?];
        self.0
            .send(&[&header, name.as_bytes(), &[0, 0, 1, 0, 1]].concat())?;
        let mut answer = [0; 512];
        let n = self
            .0
            .recv(&mut answer)
            .with_context(|| format!("no answer for {name}"))?;
        ensure!(answer[7] == 1, "{name} has no address");
        Ok(<[u8; 4]>::try_from(&answer[n - 4..n])?.into())
    }
}

fn connect(node: &Node<'_>, port: u16) -> Result<TcpStream> {
    let connect = || TcpStream::connect((Ipv6Addr::LOCALHOST, port));
    let stream = beside(&node.holder_pid()?.to_string(), connect)?;
    stream.set_read_timeout(Some(LIMIT))?;
    echo(&stream)?;
    Ok(stream)
}

fn echo(mut stream: &TcpStream) -> Result<()> {
    stream.write_all(b"x")?;
    Ok(stream.read_exact(&mut [0])?)
}

/// Waits until the node has one companion, which is not `old`. Returns its pid.
fn next_companion(node: &Node<'_>, old: &str) -> Result<String> {
    let mut pid = String::new();
    wait_for("the node has one new companion", LIMIT, || {
        pid = sh(node, COMPANIONS)?;
        Ok(pid.lines().count() == 1 && pid != old)
    })?;
    Ok(pid)
}

fn is_member(node: &Node<'_>) -> Result<()> {
    wait_for("the manager answers", LIMIT, || {
        Ok(node.run(["clusterctl", "node", "ls"])?.success())
    })
}

fn start(node: &Node<'_>) -> Result<()> {
    node.start()?;
    is_member(node)
}

/// Waits until all threads have stopped. One that still runs could take a question and keep it.
fn is_frozen(pid: i32) -> Result<()> {
    wait_for("the daemon is frozen", LIMIT, || {
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
            let id = thread?.file_name().to_string_lossy().parse()?;
            if procfs::process(id)?.state != 'T' {
                return Ok(false);
            }
        }
        Ok(true)
    })
}

fn no_companion(node: &Node<'_>) -> Result<()> {
    wait_for("the companion has ended", LIMIT, || {
        Ok(sh(node, COMPANIONS)?.is_empty())
    })
}

#[test]
fn names_and_ipv6_ports_work_through_crashes_and_upgrades() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    lab.passes(without_a_daemon(&lab.node(1)));
}

fn without_a_daemon(node: &Node<'_>) -> Result<()> {
    let archive = paths::image("busybox")?.display().to_string();
    node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    ensure!(
        sh(node, COMPANIONS)?.is_empty(),
        "an idle node has a companion"
    );
    sh(
        node,
        "clusterctl network create -d overlay --attachable demo",
    )?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    node.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    let run = "docker run -d --stop-signal KILL";
    let guest = sh(
        node,
        &format!(
            "{run} --name single -p 8081:80 busybox:1 nc -ll -p 80 -e cat >/dev/null
            {run} --name guest busybox:1 sleep 100000 >/dev/null
            docker network connect demo guest
            docker inspect -f {{{{.State.Pid}}}} guest"
        ),
    )?;
    let tasks = node.run_json(["clusterctl", "service", "ps", "s_echo", "--format", "json"])?;
    let task = tasks
        .pointer("/0/status/pid")
        .context("no pid")?
        .to_string();
    let (task, guest) = (Resolver::of(&task)?, Resolver::of(&guest)?);
    let names = || -> Result<_> {
        Ok([
            task.resolve("echo")?,
            task.resolve("guest")?,
            guest.resolve("echo")?,
            guest.resolve("single")?,
        ])
    };
    let both_ports = || -> Result<_> { Ok([connect(node, 8080)?, connect(node, 8081)?]) };
    wait_for("the servers listen", LIMIT, || both_ports().map(|_| true))?;
    let (expected, open) = (names()?, both_ports()?);
    let resolves = || {
        ensure!(names()? == expected, "the names have changed");
        Ok(())
    };
    let first = next_companion(node, "")?;
    wait_for("the names are saved", LIMIT, || {
        // The next daemon answers from its saved assignments until it has a session.
        sh(
            node,
            "grep -q guest /run/clusterd/names.json; grep -q guest /var/lib/clusterd/agent/assignments",
        )?;
        Ok(true)
    })?;

    let daemon = node.clusterd()?.context("no daemon")?;
    daemon.signal(libc::SIGSTOP)?;
    let while_frozen = is_frozen(daemon.pid).and_then(|()| resolves());
    daemon.signal(libc::SIGCONT)?;
    while_frozen?;
    for end in [Node::kill, Node::stop] {
        end(node)?;
        resolves()?;
        both_ports()?;
        start(node)?;
        resolves()?;
        open.iter().try_for_each(echo)?;
    }
    ensure!(
        sh(node, COMPANIONS)? == first,
        "a restart has replaced the companion"
    );

    // A copy of the program counts as another build.
    node.stop()?;
    sh(node, "cp $(command -v clusterd) /var/lib/clusterd/upgraded")?;
    let done = AtomicBool::new(false);
    let second = std::thread::scope(|scope| {
        let asking = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                resolves()?;
                both_ports()?;
            }
            anyhow::Ok(())
        });
        let second = upgrade(node, &first, open);
        done.store(true, Ordering::Relaxed);
        asking.join().expect("no panic").and(second)
    })?;
    start(node)?;
    let third = next_companion(node, &second)?;

    sh(node, &format!("kill -KILL {third}"))?;
    next_companion(node, &third)?;
    both_ports()?;
    node.stop()?;
    resolves()?;

    sh(node, "clusterd stop-containers")?;
    no_companion(node)?;
    start(node)?;
    next_companion(node, "")?;
    sh(node, "docker rm -f single guest; clusterctl leave --force")?;
    no_companion(node)
}

/// Runs the upgraded daemon until its companion has replaced `old`, which first finishes the connections `open`. Returns
/// the new companion.
fn upgrade(node: &Node<'_>, old: &str, open: [TcpStream; 2]) -> Result<String> {
    let mut command = node.command(["/var/lib/clusterd/upgraded"])?;
    let mut daemon = command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let replaced = || {
        wait_for("two companions run", LIMIT, || {
            Ok(sh(node, COMPANIONS)?.lines().count() == 2)
        })?;
        is_member(node)?;
        open.iter().try_for_each(echo)?;
        drop(open);
        next_companion(node, old)
    };
    let new = replaced();
    node.run(["kill", &daemon.id().to_string()])?;
    daemon.wait()?;
    new
}
