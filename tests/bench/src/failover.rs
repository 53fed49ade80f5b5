//! Row `failover`: the time from a node's power loss until its service answers from a standby copy, with default settings.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use serde_json::json;

use super::{IMAGE, docker::seconds, figure::Figure};
use cluster_tests::failovers::volume::{LIMIT, wait_for_standby};
use cluster_tests::{Lab, Node, paths, wait_for};

/// Names of this module's measurements.
pub const ROWS: [&str; 1] = ["failover"];

const REPEATS: usize = 3;
/// Serves a page that only the first start writes.
const SERVICE: &str = "[ -f /data/index.html ] || cat /proc/sys/kernel/random/uuid >/data/index.html; exec httpd -f -h /data";

/// Measures several failovers between two workers. The client is on the manager.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = Lab::builder().nodes(3).bin_dir(bin_dir.to_owned()).up()?;
    let manager = lab.node(1);
    let image = paths::image("busybox")?;
    manager.run_ok([
        "clusterctl",
        "image",
        "load",
        "-i",
        &image.to_string_lossy(),
    ])?;
    let stack = json!({
        "services": {"web": {
            "image": IMAGE,
            "command": ["sh", "-ec", SERVICE],
            "ports": ["8080:80"],
            "volumes": ["data:/data"],
            "deploy": {"placement": {"constraints": ["node.role==worker"]}},
        }},
        // The interval only shortens the wait between two runs.
        "volumes": {"data": {"x-standby": {"every": "5s", "failover": "automatic"}}},
    });
    let file = lab.record().dir()?.join("stack.yml");
    fs::write(&file, stack.to_string())?;
    manager.run_ok(["clusterctl", "deploy", "-c", &file.to_string_lossy(), "s"])?;
    let first = page(manager)?;
    ensure!(!first.is_empty(), "the service has written no data");
    let mut runs = Vec::new();
    for _ in 0..REPEATS {
        let home = Node::find(lab.record(), &wait_for_standby(manager, "s_data")?)?;
        runs.push(seconds(|| {
            home.power_off()?;
            ensure!(page(manager)? == first, "the service has lost its data");
            Ok(())
        })?);
        home.reboot()?;
        lab.wait_ready()?;
    }
    Ok(Vec::from_iter(Figure::of("failover", "ours", "s", &runs)))
}

/// Waits until the service answers, and returns its page.
fn page(client: Node<'_>) -> Result<String> {
    let mut page = String::new();
    wait_for("the service answers", LIMIT, || {
        page = client
            .run_ok("curl -fsS --noproxy * --max-time 0.3 http://127.0.0.1:8080".split(' '))?;
        Ok(true)
    })?;
    Ok(page)
}
