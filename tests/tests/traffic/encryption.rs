//! One setting encrypts all traffic between nodes, and a closed port neither takes the site down nor ends the encryption.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains};
use cluster_tests::{Lab, capture::Capture, paths, wait_for};

const STACK: &str = "services:
  web:
    <<: *idle
    command: [sh, -c, 'echo top-secret >/tmp/index.html; exec httpd -f -h /tmp']
    ports: ['8080:80']
    x-routes: ['http://shop.test -> 80']
    deploy: {placement: {constraints: [node.hostname==node2]}}";
const ON: &str = "c cluster update --encrypt=true";
const OFF: &str = "c cluster update --encrypt=false";

fn close_only(node: Shell<'_>, port: u16) -> Result<()> {
    let chain = format!("chain c {{ type filter hook input priority 0; udp dport {port} drop; }}");
    node.ok(&format!(
        "nft 'table ip wall; delete table ip wall; table ip wall {{ {chain}; }}'"
    ))
    .map(drop)
}

/// Requests the page through the route and through the published port.
fn visit(node: Shell<'_>) -> Result<()> {
    node.prints_soon("curl -sS -m 5 -H 'Host: shop.test' 127.0.0.1", "top-secret")?;
    node.prints_soon("curl -sS -m 5 127.0.0.1:8080", "top-secret")
}

fn with_site(scenario: fn(&Lab, Shell<'_>, Shell<'_>) -> Result<()>) -> Result<()> {
    let lab = Lab::builder().nodes(2).up()?;
    let (first, second) = (Shell(lab.node(1)), Shell(lab.node(2)));
    first.ok(&format!(
        "c image load -i '{}'",
        paths::image("busybox")?.display()
    ))?;
    first.deploy(STACK)?;
    lab.passes(scenario(&lab, first, second));
    Ok(())
}

#[test]
fn a_running_site_is_encrypted_and_plain_again_with_the_same_task() -> Result<()> {
    with_site(|lab, first, second| {
        let tasks = first.ok("c service ps -q s_web")?;
        first.prints(ON, "Traffic between nodes is encrypted.")?;
        let capture = Capture::start(lab, &["top-secret"])?;
        visit(first)?;
        second.0.kill()?;
        second.0.start()?;
        visit(first)?;
        second.prints_soon("ss -lunH sport = :4789 | wc -l", "0")?;
        let counts = capture.take();
        ensure!(counts.all > 0 && counts.marked == 0, "{counts:?}");

        first.prints(OFF, "Traffic between nodes is not encrypted.")?;
        visit(first)?;
        wait_for(
            "the capture sees the page",
            cluster_tests::shell::LIMIT,
            || Ok(capture.take().marked > 0),
        )?;
        second.prints_soon("ss -lunH sport = :4790 | wc -l", "0")?;
        ensure!(first.ok("c service ps -q s_web")? == tasks);
        Ok(())
    })
}

#[test]
#[ignore = "long: make test-long"]
fn a_closed_port_prevents_a_switch_and_is_a_fault_afterwards() -> Result<()> {
    with_site(|lab, first, second| {
        close_only(second, 4790)?;
        first.fails(ON, "still not encrypted, because test packets on 4790/udp")?;
        visit(first)?;

        close_only(second, 4789)?;
        first.ok(ON)?;
        let capture = Capture::start(lab, &["shop.test", "top-secret"])?;
        first.ok("c doctor")?;
        first.fails(OFF, "still encrypted, because test packets on 4789/udp")?;
        second.0.reboot()?;
        visit(first)?;

        close_only(second, 4790)?;
        let fault = "on 4790/udp, so networks and published ports fail";
        first.prints_soon("c status || true", fault)?;
        first.fails("c doctor", fault)?;
        first.fails("curl -sS -m 2 127.0.0.1:8080", "timed out")?;
        ensure!(capture.take().marked == 0);
        contains(&first.ok(OFF)?, &["not encrypted"])?;
        visit(first)
    })
}

#[test]
fn the_default_cluster_on_public_addresses_is_encrypted_and_has_strict_workers() -> Result<()> {
    let lab = Lab::builder().nodes(2).init(false).up()?;
    let (first, second) = (Shell(lab.node(1)), Shell(lab.node(2)));
    let scenario = || {
        first.ok("ip addr add 198.51.100.1/24 dev eth0; c init --advertise-addr 198.51.100.1")?;
        let token = first.ok("c join-token -q worker")?;
        let join = format!("c join --token {token} 198.51.100.1");
        second.ok("ip addr add 198.51.100.2/24 dev eth0")?;
        close_only(second, 4790)?;
        second.fails(&join, "open 4790/udp")?;
        ensure!(first.ok("c node ls -q | wc -l")? == "1");

        close_only(second, 4789)?;
        second.ok(&join)?;
        first.prints("c cluster inspect", "on, through 4790/udp")?;
        second.fails("c status", "sees only its own tasks")?;
        let load = format!("image load -i {}", paths::image("busybox")?.display());
        second.prints(&format!("c {load}"), &format!("clusterctl {load}"))?;

        second.ok("nft delete table ip wall")?;
        first.ok(OFF)?;
        first.prints_soon("c status", "clusterctl cluster update --encrypt=true")
    };
    lab.passes(scenario());
    Ok(())
}
