//! Measures the dashboard of a cluster with simulated nodes, through `clusterctl dashboard`.
//!
//! The simulated nodes start no containers, so their tasks stay assigned. The time of a change ends when the live stream
//! has delivered the new page, and doesn't include the browser.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

use super::{figure::Figure, scale::Agents};
use cluster_tests::{Lab, Node, wait_for};

/// Measurements of this project only.
pub const ROWS: [&str; 1] = ["dashboard"];

const NODES: usize = 50;
const REPLICAS: usize = 20;
const TASKS: [usize; 2] = [200, 2_000];
const RUNS: usize = 15;
const LIMIT: Duration = Duration::from_secs(120);
const PAGES: [(&str, &str); 5] = [
    ("overview", ""),
    ("services", "services"),
    ("stack", "stack?name=s"),
    ("service", "service?name=s_web0"),
    ("node", "node?name=node1"),
];

/// A running `clusterctl dashboard`, killed on drop.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A client that has opened the link.
#[derive(Default)]
struct Visitor {
    addr: String,
    folder: String,
    cookie: String,
}

impl Visitor {
    fn open(link: &str) -> Result<Self> {
        let (addr, path) = link
            .trim()
            .trim_start_matches("http://")
            .split_once('/')
            .context("no link")?;
        let mut visitor = Self {
            addr: addr.into(),
            folder: "/".into(),
            ..Self::default()
        };
        let reply = visitor.get(path)?;
        let header = |name| {
            reply
                .lines()
                .find_map(|line| line.strip_prefix(name)?.split(';').next())
        };
        visitor.folder = header("location: ").context("no redirect")?.into();
        visitor.cookie = header("set-cookie: ").context("no cookie")?.into();
        Ok(visitor)
    }

    fn request(&self, path: &str) -> Result<TcpStream> {
        let Self {
            addr,
            folder,
            cookie,
        } = self;
        let mut stream = TcpStream::connect(addr)?;
        stream.set_read_timeout(Some(LIMIT))?;
        // HTTP/1.0 has no chunks.
        let request =
            format!("GET {folder}{path} HTTP/1.0\r\nHost: {addr}\r\nCookie: {cookie}\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        Ok(stream)
    }

    fn get(&self, path: &str) -> Result<String> {
        let mut reply = String::new();
        self.request(path)?.read_to_string(&mut reply)?;
        Ok(reply)
    }

    /// Returns the milliseconds until a page has arrived.
    fn time_page(&self, path: &str) -> Result<f64> {
        let start = Instant::now();
        let reply = self.get(path)?;
        ensure!(reply.split(' ').nth(1) == Some("200"), "{path}: {reply}");
        Ok(start.elapsed().as_secs_f64() * 1000.0)
    }

    /// Returns the milliseconds from the start of each `service scale` until the overview has the new number of tasks.
    fn time_changes(&self, manager: Node<'_>, tasks: usize) -> Result<Vec<f64>> {
        let mut lines = BufReader::new(self.request("live")?).lines();
        let mut wait = |tasks: usize| {
            let (total, start) = (format!("<small> / {tasks}</small>"), Instant::now());
            for line in lines.by_ref() {
                if line?.contains(&total) {
                    return Ok(());
                }
                ensure!(
                    start.elapsed() < LIMIT,
                    "the overview doesn't show {tasks} tasks"
                );
            }
            bail!("the live stream has ended")
        };
        wait(tasks)?;
        let time = |run: usize| {
            // The changes meet the stream at different points of its interval.
            thread::sleep(Duration::from_millis(137) * u32::try_from(run % 6)?);
            let (more, start) = ((run + 1) % 2, Instant::now());
            let scale = format!("s_web0={}", REPLICAS + more);
            manager.run_ok(["clusterctl", "service", "scale", "--detach", &scale])?;
            wait(tasks + more)?;
            Ok(start.elapsed().as_secs_f64() * 1000.0)
        };
        (0..RUNS + RUNS % 2).map(time).collect()
    }
}

/// Deploys services with this number of tasks in total, and waits until all have a node.
fn deploy(manager: Node<'_>, tasks: usize) -> Result<()> {
    let service = |number| {
        format!(
            "  web{number}: {{image: 'busybox:1', network_mode: none, deploy: {{replicas: {REPLICAS}}}}}\n"
        )
    };
    let file = format!(
        "services:\n{}",
        (0..tasks / REPLICAS).map(service).collect::<String>()
    );
    manager.run_ok([
        "sh",
        "-c",
        r#"printf %s "$1" | clusterctl deploy --detach -c - s"#,
        "sh",
        &file,
    ])?;
    wait_for("all tasks have a node", LIMIT, || {
        let rows = manager.run_json(["clusterctl", "stack", "ps", "--format", "json", "s"])?;
        let is_assigned = |row: &&serde_json::Value| {
            row["status"]["state"] == "assigned" && row["desired"] == "running"
        };
        Ok(rows
            .as_array()
            .into_iter()
            .flatten()
            .filter(is_assigned)
            .count()
            >= tasks)
    })
}

/// Measures the pages and the changes at each number of tasks.
///
/// # Errors
/// If a page fails, or a change doesn't arrive.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = Lab::builder().nodes(1).bin_dir(bin_dir.to_owned()).up()?;
    let manager = lab.node(1);
    manager.run_ok([
        "clusterctl",
        "node",
        "update",
        "--availability",
        "drain",
        "node1",
    ])?;
    let image = cluster_tests::paths::image("busybox")?
        .display()
        .to_string();
    manager.run_ok(["clusterctl", "image", "load", "-i", &image])?;
    let agents = Agents::start(&lab, NODES)?;
    agents.wait("all agents have joined", |open| open == NODES)?;
    let mut command = Command::new(bin_dir.join("clusterctl"));
    command.arg("-H").arg(manager.socket()?).arg("dashboard");
    let mut process = Process(
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?,
    );
    let mut link = String::new();
    BufReader::new(process.0.stdout.take().context("no output")?).read_line(&mut link)?;
    let visitor = Visitor::open(&link)?;
    let nodes = manager.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    let mut names = nodes
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|node| node["description"]["hostname"].as_str());
    let worker = names.find(|name| *name != "node1").context("no worker")?;
    let mut figures = Vec::new();
    for tasks in TASKS {
        deploy(manager, tasks)?;
        for (name, path) in PAGES {
            let path = path.replace("node1", worker);
            let runs = (0..RUNS)
                .map(|_| visitor.time_page(&path))
                .collect::<Result<Vec<_>>>()?;
            figures.extend(Figure::of(
                &format!("dashboard-{name}-{tasks}"),
                "ours",
                "ms",
                &runs,
            ));
        }
        let runs = visitor.time_changes(manager, tasks)?;
        figures.extend(Figure::of(
            &format!("dashboard-change-{tasks}"),
            "ours",
            "ms",
            &runs,
        ));
    }
    Ok(figures)
}
