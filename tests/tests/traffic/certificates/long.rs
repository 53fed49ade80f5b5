//! Renewals, lost leaders and restores.

use super::*;
use cluster_tests::web::Load;
use nix::sys::signal::Signal;
use serde_json::json;
use std::time::Duration;

fn next_order_at(manager: Shell<'_>) -> Result<jiff::Timestamp> {
    Ok(row(manager, SHOP)?["next_order_at"]
        .as_str()
        .context("no order is planned")?
        .parse()?)
}

#[test]
#[ignore = "long: make test-long"]
fn a_renewal_follows_the_advice_of_the_ca_and_fails_no_request() {
    with_ca(2, 1, 240, |lab, pebble| {
        let manager = Shell(lab.node(1));
        pebble.point_to_nodes(SHOP)?;
        pebble.turn_on(manager)?;
        deploy(manager, &[SHOP])?;
        let clients = clients(lab, &pebble.root()?)?;
        let issued_at = || -> Result<jiff::Timestamp> {
            let row = row(manager, SHOP)?;
            let end: jiff::Timestamp = row["not_after"].as_str().context("no end")?.parse()?;
            Ok(end - Duration::from_secs(240))
        };
        // The CA's first advice gives each certificate a random time of renewal. New advice is read after a minute, so it
        // only affects a certificate whose time is later. In its first seconds, a certificate may have no advice yet.
        wait_for("a certificate has a late renewal", 10 * LIMIT, || {
            let (planned, issued_at) = (next_order_at(manager)?, issued_at()?);
            Ok(jiff::Timestamp::now() > issued_at + Duration::from_secs(5)
                && planned > issued_at + Duration::from_secs(80))
        })?;
        let orders = pebble.orders()?;
        let mut first = Vec::new();
        for client in &clients {
            first = client.wait_for(SHOP_URL, 200)?.certificate;
        }
        let load = Load::start(clients.clone(), "GET", SHOP_URL, Duration::from_millis(50));
        let planned = next_order_at(manager)?;
        let served = manager.ok(&format!(
            "openssl s_client -connect {}:443 -servername {SHOP} </dev/null 2>/dev/null | openssl x509",
            manager.0.address()
        ))?;
        pebble.suggest_renewal(
            &served,
            &json!({"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}),
        )?;
        for client in &clients {
            wait_for("the node has a new certificate", 2 * LIMIT, || {
                Ok(client.get(SHOP_URL)?.certificate != first)
            })?;
        }
        let issued_at = issued_at()?;
        ensure!(
            issued_at + Duration::from_secs(5) < planned,
            "issued at {issued_at}, planned for {planned}"
        );
        load.advance(20)?;
        load.stop().check()?;
        assert_eq!(pebble.orders()?, orders + 1);
        assert_eq!(pebble.count("is a replacement of")?, orders);
        Ok(())
    });
}

/// Returns the leader, and another manager.
fn leader_and_follower(lab: &Lab) -> Result<(Shell<'_>, Shell<'_>)> {
    let name = Shell(lab.node(1)).ok("c status --format json | jq -r .leader")?;
    let leader = lab.nodes().find(|node| node.name() == name);
    let follower = lab.nodes().find(|node| node.name() != name);
    Ok((
        Shell(leader.context(name)?),
        Shell(follower.context("no follower")?),
    ))
}

#[test]
#[ignore = "long: make test-long"]
fn the_next_leader_continues_an_order_and_keeps_a_backoff() {
    with_ca(3, 3, DAYS_90_S, |lab, pebble| {
        let (leader, follower) = leader_and_follower(lab)?;
        // The nodes see both names correctly. For the CA, the second one points elsewhere.
        let broken = "broken.example.com";
        for host in [SHOP, broken] {
            pebble.split_dns(host, follower.0.address())?;
        }
        pebble.set_dns(SHOP, &[follower.0.address()])?;
        pebble.set_dns(broken, &[pebble.address()])?;
        deploy(follower, &[broken])?;
        pebble.turn_on(follower)?;
        problem(
            follower,
            broken,
            &["the CA can't validate the name", "route retry"],
        )?;
        follower.ok("c route retry broken.example.com")?;
        let waiting = problem(follower, broken, &["the CA can't validate the name"])?;
        assert_eq!(pebble.orders()?, 2);

        // The CA's validation waits for its DNS server.
        pebble.signal_dns(Signal::SIGSTOP)?;
        follower.ok("c service update -d --route-add 'https://shop.example.com -> 5000' s_web")?;
        wait_for("the CA validates", LIMIT, || {
            Ok(pebble.count("Pulled a task")? == 3)
        })?;
        leader.0.kill()?;
        assert_eq!(pebble.count("Issued certificate")?, 0);
        pebble.signal_dns(Signal::SIGCONT)?;
        let client = Client::new(follower.0.address()).trusting(&pebble.root()?)?;
        client.wait_for(SHOP_URL, 200)?;
        assert_eq!(row(follower, broken)?, waiting);
        assert_eq!(pebble.orders()?, 3);
        Ok(())
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_name_that_the_leader_cannot_reach_gets_a_certificate_and_a_restore_keeps_it() {
    with_ca(1, 1, DAYS_90_S, |lab, pebble| {
        let manager = Shell(lab.node(1));
        pebble.point_to_nodes(SHOP)?;
        let unreachable = "127.0.0.2";
        manager.ok(&format!(
            "nft add table ip hairpin
            nft add chain ip hairpin out '{{ type filter hook output priority -300; }}'
            nft add rule ip hairpin out ip daddr {unreachable} drop"
        ))?;
        pebble.split_dns(SHOP, unreachable.parse()?)?;
        pebble.turn_on(manager)?;
        deploy(manager, &[SHOP])?;
        problem(manager, SHOP, &["gets no answer on port 80"])?;
        let client = clients(lab, &pebble.root()?)?.remove(0);
        let certificate = client.wait_for(SHOP_URL, 200)?.certificate;

        let root = manager.ok("c route ca")?;
        let passphrase = "export CLUSTERCTL_PASSPHRASE='correct horse'";
        manager.ok(&format!("{passphrase}; c backup /srv/state.backup"))?;
        // The reboot ends the proxy, which has the key in its memory.
        manager.0.kill()?;
        manager.ok("cd /var/lib/clusterd; rm -rf raft identity agent")?;
        manager.0.reboot()?;
        manager.ok(&format!("{passphrase}; c restore /srv/state.backup"))?;
        ensure!(
            client.wait_for(SHOP_URL, 200)?.certificate == certificate,
            "the certificate is another one"
        );
        assert_eq!(manager.ok("c route ca")?, root);

        // The account is the same, too.
        pebble.point_to_nodes("new.example.com")?;
        manager.ok("c cluster update --acme-email new@example.com")?;
        deploy(manager, &[SHOP, "new.example.com"])?;
        client.wait_for("https://new.example.com/", 200)?;
        assert_eq!(
            (pebble.orders()?, pebble.count("accounts in memory")?),
            (2, 1)
        );

        // Another directory stands for the change from a staging CA to production.
        let directory = format!("https://{}:14000/dir?production", pebble.address());
        manager.ok(&format!("c cluster update --acme-directory '{directory}'"))?;
        wait_for("the certificate is replaced", LIMIT, || {
            Ok(client.get(SHOP_URL)?.certificate != certificate)
        })?;
        assert_eq!(pebble.count("accounts in memory")?, 2);
        Ok(())
    });
}
