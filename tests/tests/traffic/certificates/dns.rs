//! Zones at a real BIND: certificates by DNS-01, and records that follow the nodes.

use super::{DAYS_90_S, clients, deploy};
use anyhow::{Result, ensure};
use cluster_tests::pebble::{EXTERNAL_ACCOUNT, Pebble};
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::{Lab, paths, server::Server, wait_for};
use std::net::Ipv4Addr;
use std::time::Instant;

const ZONES: &str = "example.test other.example.com cloudflare.test hetzner.test lego.test";

/// Runs a scenario with BIND on the neighbour. Its key is in the first node's `cluster.key`.
fn with_bind(
    nodes: usize,
    needs_account: bool,
    scenario: impl FnOnce(&Lab, &Pebble<'_>) -> Result<()>,
) {
    let lab = Lab::builder()
        .nodes(nodes)
        .managers(nodes)
        .neighbour()
        .up()
        .expect("a lab");
    let run = || {
        let (host, manager) = (Shell(lab.neighbour()?), Shell(lab.node(1)));
        let address = host.0.address();
        // AppArmor keeps the machine's `named` out of /srv, but not a copy.
        let key = host.ok(&format!(
            r#"PATH=$PATH:/usr/sbin; cp "$(command -v named)" named; tsig-keygen cluster | tee cluster.key named.conf
            echo 'controls {{}}; options {{ directory "/srv"; pid-file none; session-keyfile none; allow-recursion {{ any; }}; notify no;
                dnssec-validation no; listen-on {{ {address}; }}; listen-on-v6 {{ none; }}; }};' >>named.conf
            # As pebble's resolver it follows CNAMEs, and with a root zone of its own it asks no other server.
            echo 'zone "." {{ type primary; file "root"; }};' >>named.conf
            printf '%s\n' '$TTL 1' '@ SOA ns ops 1 1 1 1 1' '@ NS ns' 'ns A {address}' >root
            for zone in {ZONES}; do
                printf '%s\n' '$TTL 1' '@ SOA ns ops 1 1 1 1 1' '@ NS ns' 'ns A {address}' >$zone
                echo "zone $zone {{ type primary; file \"$zone\"; allow-update {{ key cluster; }}; }};" >>named.conf
            done
            echo '_acme-challenge.apps CNAME delegated.example.test.' >>other.example.com"#
        ))?;
        let named =
            host.0
                .command(["/srv/named", "-g", "-4", "-n", "1", "-c", "/srv/named.conf"])?;
        let pebble = Pebble::with_dns(&lab, DAYS_90_S, named, needs_account)?;
        resolves(&lab, "A ns.example.test", &[address.to_string()])?;
        let image = paths::image("busybox")?;
        manager.ok(&format!(
            "c image load -i '{}'; echo '{key}' | sed 's/$/\r/' >cluster.key",
            image.display()
        ))?;
        scenario(&lab, &pebble)
    };
    lab.passes(run());
}

/// Waits until a question has exactly these answers.
fn resolves(lab: &Lab, question: &str, expected: &[String]) -> Result<()> {
    let host = Shell(lab.neighbour()?);
    wait_for(format!("{question} is {expected:?}"), LIMIT, || {
        let found = host.ok(&format!(
            "dig +short @{} {question} | sort",
            host.0.address()
        ))?;
        ensure!(found == expected.join("\n"), "{found}");
        Ok(true)
    })
}

fn addresses(lab: &Lab, nodes: &[usize]) -> Vec<String> {
    nodes
        .iter()
        .map(|it| lab.node(*it).address().to_string())
        .collect()
}

fn add_zone(server: Ipv4Addr, options: &str) -> String {
    format!("c dns add example.test --provider rfc2136 --server {server} {options}")
}

#[test]
#[ignore = "long: make test-long"]
fn a_wildcard_gets_its_certificate_and_its_records_follow_the_nodes() {
    with_bind(3, false, |lab, pebble| {
        let (manager, host) = (Shell(lab.node(1)), Shell(lab.neighbour()?));
        let add = |options| add_zone(pebble.address(), options);
        manager.ok("echo cluster:d3Jvbmcta2V5 >wrong.key")?;
        manager.fails(&add("--credentials wrong.key"), "key")?;
        manager.fails(
            &add("--credentials cluster.key --follow a.other.example.com"),
            "is not in it",
        )?;
        manager.ok(&add("--credentials cluster.key --follow '*.example.test'"))?;
        manager.ok("for n in 1 2 3; do c node update --public-addr $(c node inspect node$n | jq -r '.. | .addr? // empty' | head -1) node$n; done")?;
        resolves(lab, "A shop.example.test", &addresses(lab, &[1, 2, 3]))?;
        pebble.turn_on(manager)?;
        deploy(manager, &["*.example.test", "shop.example.test"])?;
        for client in clients(lab, &pebble.root()?)? {
            for name in ["shop", "any"] {
                client.wait_for(&format!("https://{name}.example.test/"), 200)?;
            }
        }
        assert_eq!(pebble.orders()?, 1);
        resolves(lab, "TXT _acme-challenge.example.test", &[])?;
        let secret = host.ok("sed -n 's/.*secret \"\\(.*\\)\";/\\1/p' cluster.key")?;
        ensure!(
            !manager
                .ok("c dns ls --format json; c cluster inspect; timeout 2 clusterctl events --since 1h || true")?
                .contains(&secret)
        );

        // The proxy of node2 answers without its daemon.
        lab.node(2).stop()?;
        manager.prints_soon("c node ls | grep node2", "Down")?;
        lab.node(2).start()?;
        lab.wait_ready()?;
        let start = Instant::now();
        lab.node(3).power_off()?;
        resolves(lab, "A shop.example.test", &addresses(lab, &[1, 2]))?;
        println!(
            "the address has left the zone after {:.1?}",
            start.elapsed()
        );
        let log = std::fs::read_to_string(lab.record().dir()?.join("dns.log"))?;
        assert_eq!(
            log.matches("deleting an RR at *.example.test A").count(),
            1,
            "{log}"
        );
        lab.node(3).reboot()?;
        resolves(lab, "A shop.example.test", &addresses(lab, &[1, 2, 3]))?;

        manager.ok("c node update --public-addr 192.0.2.1 --public-addr 2001:db8::1 node1")?;
        resolves(lab, "AAAA shop.example.test", &["2001:db8::1".into()])?;
        manager.ok("c dns rm example.test")?;
        resolves(
            lab,
            "A shop.example.test",
            &[vec!["192.0.2.1".into()], addresses(lab, &[2, 3])].concat(),
        )
    });
}

#[test]
#[ignore = "long: make test-long"]
fn hosted_providers_a_delegated_challenge_and_an_external_account() {
    with_bind(1, true, |lab, pebble| {
        let (manager, host, address) = (
            Shell(lab.node(1)),
            Shell(lab.neighbour()?),
            pebble.address(),
        );
        let log = lab.record().dir()?.join("providers.log");
        let python = [
            "/usr/bin/python3",
            "-c",
            include_str!("providers.py"),
            &address.to_string(),
        ];
        let _providers = Server::start(host.0.command(python)?, &log)?;
        let add = |zone: &str, provider: &str, options: &str| {
            format!(
                "c dns add {zone}.test --provider {provider} --server http://{address}:8080/{zone} --credentials - {options}"
            )
        };
        manager.prints_soon(
            &format!("echo wrong | {} || true", add("hetzner", "hetzner", "")),
            "403",
        )?;
        manager.ok("c node update --public-addr 192.0.2.1 node1")?;
        for (zone, provider, options) in [
            ("cloudflare", "cloudflare", "--follow cloudflare.test"),
            (
                "hetzner",
                "hetzner",
                "--follow hetzner.test --follow www.hetzner.test",
            ),
            ("lego", "http", ""),
        ] {
            manager.ok(&format!(
                r"printf '\357\273\277user:token\r\n' | {}",
                add(zone, provider, options)
            ))?;
        }
        manager.ok(&add_zone(address, "--credentials cluster.key"))?;
        for public in ["192.0.2.1", "192.0.2.2"] {
            manager.ok(&format!("c node update --public-addr {public} node1"))?;
            for name in ["cloudflare.test", "hetzner.test", "www.hetzner.test"] {
                resolves(lab, &format!("A {name}"), &[public.into()])?;
            }
        }
        let changes = std::fs::read_to_string(&log)?;
        assert_eq!(
            Vec::from_iter(
                changes
                    .lines()
                    .filter(|line| line.contains(" cloudflare.test "))
            ),
            ["add", "add", "delete"]
                .iter()
                .zip([1, 2, 1])
                .map(|(verb, last)| format!("{verb} cloudflare.test A 192.0.2.{last} proxied"))
                .collect::<Vec<_>>()
        );
        manager.prints_soon("c dns ls", "lead to no node: cloudflare.test 198.51.100.9")?;
        manager.prints_soon("c dns ls", "the TTL of the records in zone hetzner.test")?;
        ensure!(!manager.ok("c dns ls")?.contains("429"));

        let refusal = pebble.turn_on(manager).expect_err("no account");
        contains(&format!("{refusal:#}"), &["--acme-eab-id"])?;
        let (id, key) = EXTERNAL_ACCOUNT;
        manager.ok(&format!(
            "echo {key} | c cluster update --acme-email ops@example.com --acme-directory https://{address}:14000/dir \
            --acme-ca acme.pem --acme-eab-id {id} --acme-eab-key -"
        ))?;
        let hosts = [
            "*.cloudflare.test",
            "cloudflare.test",
            "*.hetzner.test",
            "*.lego.test",
        ];
        deploy(manager, &hosts)?;
        let client = clients(lab, &pebble.root()?)?.remove(0);
        for name in hosts {
            client.wait_for(&format!("https://{}/", name.replace('*', "a")), 200)?;
            resolves(
                lab,
                &format!("TXT _acme-challenge.{}", name.trim_start_matches("*.")),
                &[],
            )?;
        }
        deploy(manager, &["*.apps.other.example.com"])?;
        client.wait_for("https://a.apps.other.example.com/", 200)?;
        contains(
            &std::fs::read_to_string(lab.record().dir()?.join("dns.log"))?,
            &["adding an RR at 'delegated.example.test' TXT"],
        )
    });
}
