//! Metrics for Prometheus, the history of the nodes, and `logs --grep`.

mod grep;
mod history;
mod port;
mod prometheus;

use anyhow::{Context, Result};
use cluster_tests::shell::{Shell, contains};
use cluster_tests::{Builder, Lab, paths};

const PORT: u16 = 9324;

/// Returns a lab whose nodes serve metrics.
fn builder(nodes: usize) -> Builder {
    let option = format!("--metrics-addr=0.0.0.0:{PORT}");
    Lab::builder().nodes(nodes).clusterd_arg(option)
}

fn load_busybox(node: Shell<'_>) -> Result<()> {
    let image = paths::image("busybox")?;
    node.ok(&format!("c image load -i '{}'", image.display()))
        .map(drop)
}

/// Returns a command that prints the metrics of the node on which it runs.
fn scrape() -> String {
    format!("curl --noproxy '*' -fsS http://127.0.0.1:{PORT}/metrics")
}

/// Returns a node's metrics, after promtool has checked them.
fn checked_metrics(node: Shell<'_>) -> Result<String> {
    node.ok(&format!(
        "{} >metrics; promtool check metrics <metrics; cat metrics",
        scrape()
    ))
}

/// Returns a file of `docs/`.
fn doc(name: &str) -> Result<String> {
    let path = format!("{}/../docs/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).with_context(|| format!("can't read {path}"))
}
