//! Row `fifty`: 50 real nodes, of which only the first has the image.

use super::checks::{checked_tasks, strict_shell};
use super::docker::seconds;
use super::releases::shell;
use super::{COMMAND, IMAGE, figure::Figure};
use anyhow::Result;
use cluster_tests::{Lab, paths, wait_for};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

pub const ROWS: [&str; 1] = ["fifty"];
const NODES: usize = 50;
const SERVICES: usize = 11;
const LOST: usize = 10;
const LIMIT: Duration = Duration::from_secs(600);

/// Measures a first deploy of 550 tasks, and their return after the leader and ten workers have lost power.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = Lab::builder()
        .nodes(NODES)
        .managers(3)
        .bin_dir(bin_dir.into())
        .up()?;
    let service = json!({"image": IMAGE, "command": COMMAND, "deploy": {"replicas": NODES}});
    let file = json!({"services": Value::from_iter((0..SERVICES).map(|it| (format!("s{it}"), service.clone())))});
    shell(
        &lab,
        &format!(
            "clusterctl image load -i '{}'; cat >compose.yml <<'END'\n{file}\nEND",
            paths::image("busybox")?.display()
        ),
    )?
    .checked()?;
    let deploy = seconds(|| shell(&lab, "clusterctl deploy app")?.checked())?;
    let tasks = checked_tasks(lab.node(2), "app", SERVICES * NODES)?;
    let count = |filter: &str| {
        let script =
            format!("clusterctl stack ps --format json app | jq 'map(select({filter})) | length'");
        anyhow::Ok(
            lab.node(2)
                .run_ok(strict_shell(&script))?
                .trim()
                .parse::<u32>()?,
        )
    };
    let rejected = count(r#".status.state == "rejected""#)?;
    let lost = Vec::from_iter((NODES - LOST + 1..=NODES).chain([1]).map(|it| lab.node(it)));
    let is_elsewhere = format!(
        r#".status.state == "running" and (.hostname | IN({:?}[]) | not)"#,
        Vec::from_iter(lost.iter().map(|it| it.name()))
    );
    let recovery = seconds(|| {
        lost.iter().try_for_each(|it| it.power_off())?;
        wait_for("all tasks run on the other nodes", LIMIT, || {
            // Listing 550 tasks would take the processors from the nodes.
            std::thread::sleep(Duration::from_secs(1));
            Ok(count(&is_elsewhere)? as usize >= SERVICES * NODES)
        })
    })?;
    let figures = [
        ("fifty-deploy", "s", deploy),
        ("fifty-tasks", "tasks", tasks),
        ("fifty-rejected", "tasks", rejected.into()),
        ("fifty-loss", "s", recovery),
    ];
    Ok(figures
        .into_iter()
        .filter_map(|(row, unit, value)| Figure::of(row, "ours", unit, &[value]))
        .collect())
}
