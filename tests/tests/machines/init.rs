//! `clusterctl machine init`

use crate::shared::{
    LIMIT, column, contains, fails, interrupt, load_image, nodes, same, wait_clean, write,
};
use anyhow::{Result, ensure};
use cluster_tests::machines::Machines;
use cluster_tests::{Lab, wait_for};
use std::time::Instant;

const FLASK_REDIS: &str = include_str!("../../../vagrant/examples/flask-redis.yml");

#[test]
fn flask_redis_counts_across_two_fresh_machines() {
    let machines = Machines::up(2).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        let printed = client.ok("clusterctl machine init root@node1 root@node2")?;
        contains(&printed, &["The context node1 leads to this cluster"])?;
        same(nodes(client, "/spec/role")?, "manager worker")?;
        contains(
            &client.ok("clusterctl cluster inspect")?,
            &["strict", "on, through 4790/udp"],
        )?;
        load_image(client, "flask-redis")?;
        load_image(client, "redis")?;
        write(client, "shop.yml", FLASK_REDIS)?;
        client
            .ok("clusterctl network create -d overlay demo; clusterctl deploy -c shop.yml shop")?;
        let visit = || client.ok("curl -fsS --max-time 20 http://node1:5000/");
        wait_for("Flask listens", LIMIT, || visit().map(|_| true))?;
        let count = |page: String| page.split(' ').find_map(|word| word.parse::<u32>().ok());
        let (first, second) = (count(visit()?), count(visit()?));
        ensure!(
            first.is_some() && second == first.map(|n| n + 1),
            "{first:?} {second:?}"
        );
        wait_clean(&machines)
    };
    machines.passes(scenario());
}

#[test]
fn a_closed_port_or_a_refusal_leaves_the_traffic_plain() {
    let machines = Machines::up(2).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        let is_encrypted = || {
            client
                .json("clusterctl cluster inspect --format json")
                .map(|cluster| cluster["encrypted"] == true)
        };
        client.ok("clusterctl machine init --no-encrypt node1; clusterctl machine add node2")?;
        ensure!(!is_encrypted()?);
        for machine in machines.all() {
            machine.ok("clusterctl leave --force")?;
        }
        let second = machines.machine(2);
        second.ok("nft 'table ip wall { chain c { type filter hook input priority 0; udp dport 4790 drop; }; }'")?;
        let cure = "clusterctl cluster update --encrypt=true";
        let printed = client.ok("clusterctl machine init node1 node2 2>&1")?;
        contains(&printed, &["still not encrypted", "open 4790/udp", cure])?;
        ensure!(!is_encrypted()?);
        second.ok("nft delete table ip wall")?;
        client.ok(cure)?;
        ensure!(is_encrypted()?);
        Ok(())
    };
    machines.passes(scenario());
}

#[test]
fn a_sudo_user_gets_three_managers_on_the_private_network() {
    let machines = Machines::on(Lab::builder().nodes(3).second_interface()).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        let init =
            "clusterctl machine init --name shop --format json admin@node1 admin@node2 admin@node3";
        let report = client.json(init)?;
        same(column(&report["nodes"], "/role"), "manager manager manager")?;
        same(
            column(&report["nodes"], "/addr"),
            "10.0.1.10 10.0.1.11 10.0.1.12",
        )?;
        same(column(&report["nodes"], "/change"), "added added added")?;
        ensure!(
            report["context"] == "shop" && !report["doctor"].is_null(),
            "{report}"
        );
        same(
            client.ok("clusterctl status | sed -n 's/^Name: *//p'")?,
            "shop",
        )?;
        // The context works without sudo.
        same(nodes(client, "/status/state")?, "ready ready ready")?;
        // sudo logs each command line.
        for machine in machines.all() {
            let journal = machine.ok("journalctl --no-pager --all")?;
            ensure!(
                journal.contains("dial-stdio") && !journal.contains("CLSTR-"),
                "{journal}"
            );
        }

        let daemons = || -> Result<Vec<String>> {
            machines
                .all()
                .map(|machine| machine.ok("systemctl show -p MainPID clusterd"))
                .collect()
        };
        let before = daemons()?;
        same(
            column(&client.json(init)?["nodes"], "/change"),
            "unchanged unchanged unchanged",
        )?;
        ensure!(daemons()? == before, "a second run has restarted a daemon");
        fails(
            client,
            &format!("{init} --workers open"),
            &["another --workers"],
        )?;
        fails(
            client,
            "clusterctl machine init node2",
            &["already belongs to a cluster", "machine add"],
        )
        .map(drop)
    };
    machines.passes(scenario());
}

#[test]
fn a_second_run_completes_an_interrupted_one() {
    let machines = Machines::up(3).expect("machines");
    let scenario = || -> Result<()> {
        let (client, init) = (
            machines.client(),
            "clusterctl machine init node1 node2 node3",
        );
        let (code, messages) = interrupt(client, init, "sending clusterd", "INT")?;
        same(code, "130")?;
        contains(&messages, &["run the same command again"])?;
        same(client.ok("ls | grep clusterctl- || true")?, "")?;
        wait_clean(&machines)?;
        interrupt(client, init, "installing clusterd", "INT")?;
        interrupt(client, init, "node2: joining", "TERM")?;
        client.ok(init)?;
        same(nodes(client, "/spec/role")?, "manager manager manager")?;
        same(
            nodes(client, "/spec/labels/clusterd.ssh")?,
            "node1 node2 node3",
        )?;
        same(
            column(
                &client.json("clusterctl context ls --format json")?,
                "/name",
            ),
            "default node1",
        )?;
        wait_clean(&machines)
    };
    machines.passes(scenario());
}

#[test]
fn no_machine_changes_while_one_fails_a_check() {
    let machines = Machines::up(2).expect("machines");
    let scenario = || -> Result<()> {
        let (client, second) = (machines.client(), machines.machine(2));
        let refused = |words: &str, parts: &[&str]| {
            fails(client, &format!("clusterctl machine init {words}"), parts)
        };
        refused(
            &format!("node1 admin@{}", machines.machine(1).address()),
            &["the same machine"],
        )?;
        refused(
            "node1 node2:23",
            &["can't log in to node2:23", "Connection refused"],
        )?;
        refused(
            "node1 node2 --advertise-addr eth7",
            &["no interface \"eth7\""],
        )?;
        client.ok("mkdir arm; touch arm/clusterd_0.2.0_arm64.deb")?;
        refused(
            "node1 node2 --packages arm",
            &["node2 has the architecture"],
        )?;
        second.ok("rm /etc/sudoers.d/admin; hostname node1")?;
        refused(
            "node1 admin@node2",
            &["admin can't become root", "NOPASSWD"],
        )?;
        refused("node1 node2", &["both have the host name node1"])?;

        // ssh asks for an unknown host key and for a password once, and only where it can.
        second.ok("echo admin:secret | chpasswd; rm /etc/ssh/authorized_keys")?;
        client.ok("sed -i /^node2/d known_hosts")?;
        refused(
            "node1 admin@node2",
            &["Host key verification failed", "at a terminal"],
        )?;
        let answers = "#!/bin/sh\ncase $1 in *assword*) a=secret ;; *) a=yes ;; esac\necho $a | tee -a ~/answers\n";
        write(client, "ask", answers)?;
        let asking = "chmod +x ask; SSH_ASKPASS=~/ask SSH_ASKPASS_REQUIRE=force clusterctl machine init node1 admin@node2";
        fails(client, asking, &["admin can't become root"])?;
        same(client.ok("cat answers")?, "yes\nsecret")?;
        same(
            machines
                .machine(1)
                .ok("ls /usr/local/bin /var/lib | grep cluster || true")?,
            "",
        )
    };
    machines.passes(scenario());
}

/// With `--release` and `--nocapture`, this is a measurement.
#[test]
#[ignore = "prints a time, which means something only with release builds on an idle machine"]
fn time_from_three_bare_machines_to_a_ready_cluster() {
    let machines = Machines::up(3).expect("machines");
    let scenario = || -> Result<()> {
        let (client, begin) = (machines.client(), Instant::now());
        client.ok("clusterctl machine init node1 node2 node3")?;
        println!(
            "three machines to a ready cluster: {:.1} s",
            begin.elapsed().as_secs_f64()
        );
        same(nodes(client, "/status/state")?, "ready ready ready")
    };
    machines.passes(scenario());
}
