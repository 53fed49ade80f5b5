//! Connections that a node refuses: to ports with `x-allow`, to closed subnets, and over IPv6 from tasks.

use anyhow::{Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::{Lab, paths, wait_for};

fn in_lab(scenario: impl FnOnce([Shell<'_>; 3]) -> Result<()>) {
    let lab = Lab::builder()
        .nodes(2)
        .managers(1)
        .neighbour()
        .up()
        .expect("a lab");
    let run = || {
        let shells = [lab.node(1), lab.node(2), lab.neighbour()?].map(Shell);
        shells[0].ok(&format!(
            "c image load -i '{}'",
            paths::image("busybox")?.display()
        ))?;
        scenario(shells)
    };
    lab.passes(run());
}

/// Returns the command that prints `open` if a server answers, and else `closed`.
fn probe(url: &str) -> String {
    format!("curl -sg --noproxy '*' -m 2 -o /dev/null {url} && echo open || echo closed")
}

#[test]
fn a_port_with_x_allow_admits_only_its_clients_on_each_node_and_in_both_families() {
    in_lab(|[one, two, friend]| {
        for (host, number) in [(one, 1), (two, 2), (friend, 3)] {
            let link = format!(
                "$(ip -o addr | awk '$4 ~ \"^{}/\" {{print $2}}')",
                host.0.address()
            );
            host.ok(&format!(
                "ip addr add fd00:68::{number}/64 dev {link} nodad"
            ))?;
        }
        let file = |allow: &str| {
            format!(
                "services:
  db:
    <<: *idle
    command: httpd -f -p 5432
    ports: [{{target: 5432, published: 7001, {allow}}}, {{target: 5432, published: 7002, mode: host, {allow}}}]
    deploy: {{placement: {{constraints: [node.hostname==node2]}}}}"
            )
        };
        let said = one.deploy(&file(&format!(
            "x-allow: [{}, 'fd00:68::3']",
            friend.0.address()
        )))?;
        ensure!(!said.contains("to everyone"), "{said}");
        let [first, second] = [one, two].map(|it| it.0.address());
        // Each with a node that is a stranger to it.
        let urls = [
            (format!("{first}:7001"), two),
            (format!("{second}:7001"), one),
            (format!("{second}:7002"), one),
            ("[fd00:68::1]:7001".into(), two),
            ("[fd00:68::2]:7002".into(), one),
        ];
        let is_limited = || {
            for (url, stranger) in &urls {
                friend.prints_soon(&probe(url), "open")?;
                stranger.prints(&probe(url), "closed")?;
            }
            anyhow::Ok(())
        };
        is_limited()?;
        one.prints(
            "c service ls",
            &format!(
                "*:7001->5432/tcp (only {}/32, fd00:68::3/128)",
                friend.0.address()
            ),
        )?;
        // Docker's client knows no x-allow, and other programs flush rules.
        one.ok("docker service update -d --label-add a=b s_db")?;
        one.ok("nft flush ruleset")?;
        two.0.stop()?;
        two.0.start()?;
        is_limited()?;
        // The port of another service's task is its own, and a task that stops keeps its limit.
        let single = |name: &str, replicas: u32, node: &str, allow: &str| {
            format!(
                "printf %s 'services: {{web: {{image: \"busybox:1\", command: httpd -f -p 80, stop_grace_period: 60s,
                ports: [{{target: 80, published: 7003, mode: host, {allow}}}],
                deploy: {{replicas: {replicas}, placement: {{constraints: [node.hostname=={node}]}}}}}}}}' | c deploy -c - {name}"
            )
        };
        let (limit, url) = (
            format!("x-allow: [{}]", friend.0.address()),
            format!("{second}:7003"),
        );
        one.ok(&single("idle", 0, "node1", "x-allow: [192.0.2.1]"))?;
        one.ok(&single("busy", 1, "node2", &limit))?;
        friend.prints_soon(&probe(&url), "open")?;
        one.ok("docker service rm busy_web")?;
        one.prints(&probe(&url), "closed")?;
        one.prints(&probe(&url), "closed")?;
        friend.prints(&probe(&url), "open")?;

        one.write(&file("x-allow: [192.0.2.1]"))?;
        one.prints("c deploy --plan s", "ports.5432/tcp.x-allow")?;
        one.write(&file("x-alow: [192.0.2.1]"))?;
        one.fails("c deploy s", "did you mean x-allow?")?;
        contains(
            &one.deploy_with_consent(&file("name: db"), "open:7001/tcp")?,
            &["port 7001/tcp loses its x-allow"],
        )?;
        urls.iter()
            .try_for_each(|(url, stranger)| stranger.prints_soon(&probe(url), "open"))
    });
}

#[test]
fn containers_reach_no_closed_subnet_and_their_links_take_no_ipv6() {
    in_lab(|[one, two, server]| {
        for node in [one, two] {
            node.prints_soon(
                "nft list table ip clusterd_guards",
                "ip daddr 169.254.0.0/16 reject",
            )?;
        }
        let (address, mut command) = (
            server.0.address(),
            "busybox httpd -f -p 8000 -h /srv".split(' '),
        );
        server.ok("echo answer >index.html")?;
        let log = one.0.log_path()?.with_file_name("httpd.log");
        let _server = cluster_tests::server::Server::start(server.0.command(&mut command)?, &log)?;
        one.deploy("services: {web: {<<: *idle, deploy: {placement: {constraints: [node.hostname==node1]}}}}")?;
        one.ok(&format!(
            "printf 'FROM busybox:1\\nRUN wget -O /dev/null {address}:8000\\n' >Dockerfile"
        ))?;
        let clients = [
            format!("c exec s_web wget -O /dev/null {address}:8000"),
            format!("docker run --rm busybox:1 wget -O /dev/null {address}:8000"),
            "c build --no-cache -t closed .".into(),
        ];
        let all_get = |is_open| {
            clients
                .iter()
                .try_for_each(|it| wait_for(it, LIMIT, || Ok(one.run(it)?.success() == is_open)))
        };
        all_get(true)?;
        let said = one.consents(
            &format!("c cluster update --closed-subnet {address}"),
            "open:169.254.0.0/16",
        )? + &one.ok("c cluster inspect")?;
        contains(
            &said,
            &[
                "may reach 169.254.0.0/16 again",
                &format!("may not reach {address}/32"),
            ],
        )?;

        all_get(false)?;
        one.prints(&probe(&format!("{address}:8000")), "open")?;
        let cure = one.ok("c doctor | grep -o 'clusterctl cluster update --closed[^`]*'")?;
        one.ok(&cure)?;
        one.prints_soon("nft list table ip clusterd_guards", "169.254.0.0/16")?;
        one.ok("c cluster update --closed-subnet none")?;
        all_get(true)?;

        // An earlier release leaves IPv6 on.
        let setting = "/proc/sys/net/ipv6/conf/$(ip -o link show type veth | grep -o 'clg[0-9a-z]\\+' | head -1)/disable_ipv6";
        one.prints(&format!("cat {setting}"), "1")?;
        one.0.stop()?;
        one.ok(&format!("echo 0 >{setting}"))?;
        one.0.start()?;
        one.prints_soon(&format!("cat {setting}"), "1")
    });
}
