//! `clusterctl machine upgrade`

use crate::packages::pack;
use crate::shared::{
    LIMIT, column, contains, fails, interrupt, load_image, nodes, same, wait_clean, write,
};
use anyhow::{Context, Result, ensure};
use cluster_tests::machines::{Client, Machine, Machines, files};
use cluster_tests::{requests, wait_for};

const EARLIER: &str = "8d19223";
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Installs the earlier release and makes a cluster, as its documentation says. Creates a context for node1.
fn earlier_cluster(machines: &Machines, managers: usize, init_options: &str) -> Result<()> {
    let release = files::release(EARLIER)?;
    for machine in machines.all() {
        for name in ["clusterd", "clusterctl"] {
            machine.copy(&release.join(name), "/usr/local/bin")?;
        }
        for name in ["clusterd.service", "clusterd-containers.service"] {
            machine.copy(&release.join(name), "/etc/systemd/system")?;
        }
        machine.ok("systemctl daemon-reload && systemctl enable --now clusterd")?;
    }
    let first = machines.machine(1);
    first.ok(&format!("clusterctl init {init_options}"))?;
    for (index, machine) in machines.all().enumerate().skip(1) {
        let role = if index < managers {
            "manager"
        } else {
            "worker"
        };
        let token = first.ok(&format!("clusterctl join-token -q {role}"))?;
        machine.ok(&format!(
            "clusterctl join --token {token} {}",
            first.address()
        ))?;
    }
    let context = "clusterctl context create old ssh://root@node1; clusterctl context use old";
    machines.client().ok(context).map(drop)
}

/// Returns the release of each node, without the commit.
fn releases(client: Client<'_>) -> Result<String> {
    let versions = nodes(client, "/description/version")?;
    let releases: Vec<_> = versions
        .split(' ')
        .filter_map(|version| version.split('+').next())
        .collect();
    Ok(releases.join(" "))
}

fn dead_after_ms(client: Client<'_>) -> Result<String> {
    Ok(
        client.json("clusterctl cluster inspect --format json")?["spec"]["dead_after_ms"]
            .to_string(),
    )
}

#[test]
fn an_upgrade_under_load_loses_no_request_and_no_task() {
    let machines = Machines::up(4).expect("machines");
    let scenario = || -> Result<()> {
        let (client, first) = (machines.client(), machines.machine(1));
        earlier_cluster(&machines, 3, "--autolock")?;
        load_image(client, "busybox")?;
        write(client, "web.yml", &requests::compose_file("1", 4))?;
        client.ok("ssh node1 'cat >web.yml && clusterctl deploy -c web.yml s' <web.yml")?;
        for machine in machines.all() {
            wait_for("the service answers", LIMIT, || {
                requests::fetch(machine.address()).map(|_| true)
            })?;
        }
        let tasks = || -> Result<String> {
            let rows = client.json("clusterctl service ps --format json s_web")?;
            let servers: Result<Vec<_>> = machines
                .all()
                .map(|machine| machine.ok("pgrep -o -x httpd"))
                .collect();
            Ok(format!(
                "{} {} {:?}",
                column(&rows, "/id"),
                column(&rows, "/status/state"),
                servers?
            ))
        };
        let before = tasks()?;
        // Longer than --dead-after, as on a slow machine.
        let slow = "mkdir /etc/systemd/system/clusterd.service.d; cd $_; printf '[Service]\\nExecStartPre=sleep 6\\n' >slow.conf";
        machines.machine(4).ok(slow)?;
        let leader = client.json("clusterctl node ls --format json")?;
        let leader = leader
            .as_array()
            .into_iter()
            .flatten()
            .find(|row| row["leader"] == true);
        let leader = leader
            .and_then(|row| row["description"]["hostname"].as_str())
            .context("no leader")?;

        let clients = requests::Clients::start(machines.all().map(Machine::address));
        let output = client.run("CLUSTERCTL_PASSPHRASE=passphrase clusterctl machine upgrade --backup before --format json");
        let (sent, failures) = (clients.sent(), clients.stop()?);
        let output = output?.checked()?;
        println!("{sent} requests\n{}", output.stderr);
        ensure!(
            sent > 0 && failures.is_empty(),
            "{} of {sent} requests failed: {failures:?}",
            failures.len()
        );
        same(tasks()?, &before)?;
        same(releases(client)?, &[RELEASE; 4].join(" "))?;
        same(dead_after_ms(client)?, "3000")?;
        let order: Vec<_> = output
            .stderr
            .lines()
            .filter_map(|line| line.strip_suffix(": upgraded"))
            .collect();
        let is_machine = |login: &str, name: &str| {
            let address = machines
                .all()
                .find(|machine| machine.name() == name)
                .map(Machine::address);
            address.is_some_and(|address| {
                login.ends_with(name) || login.ends_with(&address.to_string())
            })
        };
        ensure!(
            order.len() == 4 && is_machine(order[2], leader) && is_machine(order[3], "node4"),
            "{order:?}"
        );
        contains(&client.ok("clusterctl backup inspect before")?, &["0.1.0"])?;

        let again = client.json("clusterctl machine upgrade --format json")?;
        same(
            column(&again["nodes"], "/change"),
            &["unchanged"; 4].join(" "),
        )?;
        ensure!(again["backup"].is_null(), "{again}");
        client.ok("mkdir old; touch old/clusterd_0.1.0_amd64.deb")?;
        fails(
            client,
            "clusterctl machine upgrade --packages old",
            &["going back to 0.1.0"],
        )?;
        first.ok("systemctl is-enabled clusterd")?;
        wait_clean(&machines)
    };
    machines.passes(scenario());
}

#[test]
fn an_upgrade_stops_at_an_unhealthy_node_and_continues_later() {
    let machines = Machines::up(4).expect("machines");
    let scenario = || -> Result<()> {
        let (client, second) = (machines.client(), machines.machine(2));
        earlier_cluster(&machines, 1, "--dead-after 7s")?;
        let upgrade = "clusterctl machine upgrade --backup saved";

        second.ok("systemctl stop clusterd")?;
        fails(client, upgrade, &["node node2 isn't healthy"])?;
        second.ok("systemctl start clusterd")?;
        same(releases(client)?, "0.1.0 0.1.0 0.1.0 0.1.0")?;

        // Ctrl-C lets the current node finish.
        let (code, messages) = interrupt(client, upgrade, "installing clusterd", "INT")?;
        same(code, "130")?;
        contains(&messages, &["Recovery key", "node1: upgraded"])?;
        same(releases(client)?, &format!("{RELEASE} 0.1.0 0.1.0 0.1.0"))?;
        same(dead_after_ms(client)?, "7000")?;

        // Existing connections stay, so the node fails only after its restart.
        second.ok(
            "nft 'add table ip t; add chain ip t out { type filter hook output priority 0; }
            add rule ip t out tcp dport 2377 tcp flags syn reject'",
        )?;
        let parts = [
            "has stopped at node node2",
            "no connection to a manager",
            "not upgraded: node3, node4",
        ];
        fails(client, &format!("{upgrade} --timeout 10"), &parts)?;
        contains(&machines.machine(3).ok("clusterd --version")?, &["0.1.0"])?;
        same(dead_after_ms(client)?, "7000")?;
        second.ok("nft delete table ip t")?;

        interrupt(client, upgrade, "waiting until the cluster", "KILL")?;
        same(dead_after_ms(client)?, "30000")?;
        let report = client.json(&format!(
            "{upgrade} --format json --skip node4 --ssh node3=admin@node3"
        ))?;
        same(
            column(&report["nodes"], "/change"),
            "unchanged unchanged unchanged skipped",
        )?;
        same(column(&report["nodes"], "/ssh"), "? ? admin@node3 ?")?;
        same(
            releases(client)?,
            &format!("{RELEASE} {RELEASE} {RELEASE} 0.1.0"),
        )?;
        same(dead_after_ms(client)?, "7000")?;
        same(client.ok("echo saved*")?, "saved saved.2 saved.3")?;
        wait_clean(&machines)
    };
    machines.passes(scenario());
}

#[test]
fn machines_with_the_package_are_upgraded_with_a_package() {
    let machines = Machines::up(2).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        for (name, formats, version) in [
            ("now", &["deb", "tar"][..], RELEASE),
            ("next", &["deb"], "99.0.0"),
        ] {
            let (folder, output) = pack(formats, &[("VERSION", version)])?;
            output.checked()?;
            client.ok(&format!("cp -r '{}' {name}", folder.path().display()))?;
        }
        // Without apt-get, a machine gets the archive.
        machines.machine(2).ok("mv /usr/bin/apt-get /root")?;
        client.ok("clusterctl machine init --packages now node1 admin@node2")?;
        let programs = || -> Result<String> {
            let paths = machines.all().map(|machine| {
                machine.ok("readlink /proc/$(systemctl show --value -p MainPID clusterd)/exe")
            });
            Ok(paths.collect::<Result<Vec<_>>>()?.join(" "))
        };
        same(programs()?, "/usr/bin/clusterd /usr/local/bin/clusterd")?;

        machines.machine(2).ok("mv /root/apt-get /usr/bin")?;
        // Another person's computer, with its own context.
        let other = "export XDG_CONFIG_HOME=~/other; clusterctl context create c ssh://node1";
        let report = client.json(&format!(
            "{other} >&2; clusterctl --context c machine upgrade --packages next --format json"
        ))?;
        same(column(&report["nodes"], "/change"), "upgraded upgraded")?;
        same(programs()?, "/usr/bin/clusterd /usr/bin/clusterd")?;
        same(
            machines.machine(2).ok("dpkg-query -W clusterd")?,
            "clusterd\t99.0.0",
        )?;
        fails(client, "clusterctl machine upgrade", &["going back"])?;
        wait_clean(&machines)
    };
    machines.passes(scenario());
}
