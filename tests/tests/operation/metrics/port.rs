//! The port of the metrics, on a machine outside a cluster.

use super::*;
use anyhow::ensure;
use std::net::TcpStream;

fn scenario(node: Shell<'_>) -> Result<()> {
    let metrics = checked_metrics(node)?;
    contains(
        &metrics,
        &[r#"clusterd_node_info{node="node1",node_id="",role="none""#],
    )?;
    ensure!(!metrics.contains("clusterd_raft"), "{metrics}");
    let url = format!("http://127.0.0.1:{PORT}");
    let curl = "curl --noproxy '*' -si";
    node.prints(
        &format!("{curl} {url}/metrics?x=1"),
        "text/plain; version=0.0.4",
    )?;
    node.prints(&format!("{curl} {url}/"), "404 Not Found")?;
    node.prints(
        &format!("{curl} -d x {url}/metrics"),
        "405 Method Not Allowed",
    )?;

    // More silent clients than the port keeps.
    let idle = (0..300).map(|_| TcpStream::connect((node.0.address(), PORT)));
    let idle: Vec<TcpStream> = idle.collect::<Result<_, _>>()?;
    let metrics = checked_metrics(node)?;
    let open = metrics
        .lines()
        .find_map(|line| line.strip_prefix("process_open_fds "));
    ensure!(
        open.context("no descriptors")?.parse::<usize>()? < idle.len(),
        "{metrics}"
    );

    let second = "timeout 60 clusterd --state-dir /srv/second --run-dir /run/second";
    node.fails(
        &format!("CLUSTERD_METRICS_ADDR=127.0.0.1:{PORT} {second}"),
        &format!("can't listen on --metrics-addr 127.0.0.1:{PORT}"),
    )?;

    node.ok("c init")?;
    node.prints_soon(&scrape(), "clusterd_raft_leader 1")?;
    node.ok("c leave --force")?;
    node.prints(&scrape(), r#"role="none""#)
}

#[test]
fn the_port_serves_a_machine_before_and_after_its_membership() -> Result<()> {
    let lab = builder(1).init(false).up()?;
    lab.passes(scenario(Shell(lab.node(1))));
    Ok(())
}
