//! A machine burns, is replaced or reboots: contexts, `machine replace` and `machine reboot`.

use crate::shared::{LIMIT, column, contains, fails, interrupt, load_image, nodes, same, write};
use anyhow::{Result, ensure};
use cluster_tests::machines::{Client, Machine, Machines};
use cluster_tests::operate::{Clients, Store, read};
use cluster_tests::{server::Server, wait_for, web};
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

const STORES: &str = "
x-store: &store {image: 'busybox:1', command: sleep 100000, stop_signal: SIGKILL}
services:
  copied: {<<: *store, volumes: ['copied:/data']}
  saved: {<<: *store, volumes: ['saved:/data']}
  plain: {<<: *store, volumes: ['plain:/data'], deploy: {placement: {constraints: [node.labels.disk==ssd]}}}
volumes:
  copied: {x-standby: {every: 10s}}
  saved:
  plain:
";
const PAUSE: Duration = Duration::from_millis(50);

/// Deploys the stack `s` on node1, with a file in each volume.
fn deploy_stores(client: Client<'_>, others: &str) -> Result<String> {
    load_image(client, "busybox")?;
    write(client, "stores.yml", STORES)?;
    client.ok(&format!(
        "all() {{ for node in {others}; do clusterctl node update --availability $1 $node; done; }}
        clusterctl node update --label-add disk=ssd node1
        all pause; clusterctl deploy -c stores.yml s 2>&1; all active
        for name in copied saved plain; do clusterctl exec s_$name sh -c 'echo kept >/data/file'; done"
    ))
}

/// Returns the content of the three volumes.
fn files(client: Client<'_>) -> Result<String> {
    client.ok("for name in copied saved plain; do clusterctl exec s_$name sh -c 'cat /data/file || echo none'; done | xargs")
}

fn timed(client: Client<'_>, script: &str) -> Result<(Duration, String)> {
    let begin = Instant::now();
    let output = client.run(script)?.checked()?;
    Ok((begin.elapsed(), output.stderr))
}

#[test]
fn the_machine_of_the_context_burns_and_is_replaced() {
    let machines = Machines::up(4).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        client.ok("clusterctl machine init admin@node1 admin@node2 admin@node3")?;
        contains(
            &client.ok("clusterctl context ls")?,
            &["admin@node2", "admin@node3"],
        )?;
        contains(
            &deploy_stores(client, "node2 node3")?,
            &["if a machine is lost, so is its data in s_plain, s_saved"],
        )?;
        client.ok("echo 'correct horse battery' >pass
            clusterctl repository create --passphrase-file pass --node node2 near /var/lib/backups
            clusterctl volume backup --to near s_saved
            clusterctl service create --name ticks --constraint node.hostname==node3 --stop-signal SIGKILL busybox:1 \\
                sh -c 'while sleep 1; do echo tick; done'
            clusterctl service logs -f ticks >ticks 2>&1 & echo $! >follower")?;
        wait_for("the standby has the file", LIMIT, || {
            client.ok("clusterctl volume sync s_copied").map(|_| true)
        })?;
        contains(
            &client.ok("clusterctl doctor")?,
            &[
                "node1: if this machine is lost, services s_copied, s_plain, s_saved stop",
                "s_copied loses about 10s of changes",
                "s_plain loses all data",
                "s_saved loses the changes since the backup",
            ],
        )?;

        let list = "clusterctl service ls";
        let (usual, _) = timed(client, list)?;
        machines.machine(1).power_off()?;
        wait_for("node1 is down", LIMIT, || {
            Ok(client
                .ok("clusterctl -H ssh://admin@node2 node ls")?
                .contains("Down"))
        })?;
        fails(
            client,
            "export CLUSTERCTL_SSH_COMMAND='ssh -oUserKnownHostsFile=/dev/null -oConnectTimeout=3'; clusterctl node ls",
            &[
                "no manager of the context node1 answers",
                "admin@node3 with ssh",
                "check its host key",
            ],
        )?;
        let ((first, notice), (next, silence)) = (timed(client, list)?, timed(client, list)?);
        println!(
            "`service ls` takes {usual:.2?}; without the first manager {first:.2?}, and then {next:.2?}"
        );
        contains(&notice, &["node1", "; using ssh://admin@node"])?;
        ensure!(!silence.contains("using"), "{silence}");
        contains(&client.ok("clusterctl status")?, &["node1", "went down"])?;
        contains(
            &client.ok("clusterctl --stale node inspect self")?,
            &["node1"],
        )?;
        fails(
            client,
            "clusterctl leave --force",
            &["can't connect to admin@node1"],
        )?;
        let count = || client.ok("grep -c 'tick$' ticks");
        let before = count()?;
        wait_for("the log continues", LIMIT, || Ok(count()? != before))?;
        client.ok("kill $(cat follower)")?;

        let replace = "clusterctl machine replace node1 admin@node4";
        fails(
            client,
            &format!("echo n | {replace}"),
            &[
                "volume s_copied continues from its standby copy on node",
                "volume s_saved continues from its backup in near",
                "volume s_plain has neither a standby copy nor a backup",
                "nothing was changed",
            ],
        )?;
        same(nodes(client, "/description/hostname")?, "node1 node2 node3")?;
        let (code, _) = interrupt(client, &format!("{replace} --yes"), "node4: ready", "INT")?;
        same(code, "130")?;
        contains(&client.ok(&format!("echo y | {replace}"))?, &["no faults"])?;
        same(nodes(client, "/description/hostname")?, "node2 node3 node4")?;
        same(nodes(client, "/cert/role")?, "manager manager manager")?;
        same(nodes(client, "/spec/labels/disk")?, "? ? ssd")?;
        same(files(client)?, "kept kept none")?;
        let known =
            client.ok("clusterctl context ls --format json; clusterctl node ls --format json")?;
        contains(&known, &["ssh://admin@node4"])?;
        ensure!(
            !known.contains("@node1") && !known.contains("clusterd.replace"),
            "{known}"
        );
        Ok(())
    };
    machines.passes(scenario());
}

#[test]
fn a_machine_that_works_hands_everything_to_its_replacement() {
    let machines = Machines::up(2).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        client.ok("clusterctl machine init node1")?;
        deploy_stores(client, "")?;
        fails(
            client,
            "clusterctl machine replace node1 node1",
            &["is node node1 itself"],
        )?;
        let report = client.json("clusterctl machine replace --format json node1 node2")?;
        same(column(&report["nodes"], "/change"), "removed added")?;
        same(nodes(client, "/spec/labels/disk")?, "ssd")?;
        same(files(client)?, "kept kept kept")?;

        let reboot = "clusterctl machine reboot --format json --if-required";
        same(
            column(&client.json(reboot)?["nodes"], "/change"),
            "unchanged",
        )?;
        fails(
            client,
            &format!("{reboot} --run 'echo no; false'"),
            &["stopped at node node2", "--run has failed"],
        )?;
        let report = with_firmware(&machines, || {
            client.json(&format!("{reboot} --run 'touch /run/reboot-required'"))
        })?;
        same(column(&report["nodes"], "/change"), "rebooted")?;
        same(files(client)?, "kept kept kept")
    };
    machines.passes(scenario());
}

#[test]
fn a_machine_leaves_its_zone_before_it_goes() {
    let machines = Machines::up(2).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        // AppArmor keeps the machine's `named` out of this folder, but not a copy.
        let server = client.ok(
            r#"PATH=$PATH:/usr/sbin; cp "$(command -v named)" named; tsig-keygen cluster | tee cluster.key >named.conf
            echo 'controls {}; options { pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no; };
                zone shop.test { type primary; file "zone"; allow-update { key cluster; }; };' >>named.conf
            printf '%s\n' '$TTL 3' '@ SOA ns ops 1 1 1 1 1' '@ NS ns' 'ns A 127.0.0.1' '@ A 192.0.2.1' >zone
            clusterctl machine init --workers open node1 >&2; ssh node1 'echo ${SSH_CLIENT%% *}'"#,
        )?;
        let named = client.command(&["./named", "-g", "-4", "-n", "1", "-c", "named.conf"])?;
        let _named = Server::start(named, &client.home()?.join("named.log"))?;
        let leads_to = |addresses: &str| {
            wait_for(format!("the name leads to {addresses}"), LIMIT, || {
                same(
                    client.ok("dig +short @127.0.0.1 shop.test | sort | xargs")?,
                    addresses,
                )
                .map(|()| true)
            })
        };
        leads_to("192.0.2.1")?;
        client.ok(&format!(
            "clusterctl node update --public-addr 192.0.2.1 node1
            clusterctl dns add shop.test --provider rfc2136 --server {server} --credentials cluster.key --follow shop.test"
        ))?;
        let replace = "clusterctl machine replace node1 node2";
        fails(
            client,
            replace,
            &["stays in the cluster", "still lead to node1"],
        )?;
        client.ok(&format!(
            "clusterctl node update --public-addr 192.0.2.2 node2; {replace}"
        ))?;
        same(client.ok("dig +short @127.0.0.1 shop.test")?, "192.0.2.2")?;

        client.ok(
            "clusterctl machine add node1; clusterctl node update --public-addr 192.0.2.3 node1",
        )?;
        leads_to("192.0.2.2 192.0.2.3")?;
        let output = with_firmware(&machines, || {
            client.ok("clusterctl machine reboot node1 2>&1")
        })?;
        contains(&output, &["until resolvers have forgotten its address"])?;
        leads_to("192.0.2.2 192.0.2.3")
    };
    machines.passes(scenario());
}

/// Runs `work`, and meanwhile boots each machine that has shut down.
pub fn with_firmware<T: Send>(
    machines: &Machines,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            for machine in machines.all() {
                if machine.is_off()? {
                    machine.power_on()?;
                }
            }
            thread::sleep(PAUSE * 10);
        }
        work.join().expect("a panic")
    })
}

/// Requests the route from one machine until `is_over`. Returns the number of requests, and the failures while it wasn't rebooting.
fn request(
    machine: Machine<'_>,
    client: Client<'_>,
    is_over: &AtomicBool,
) -> Result<(u32, Vec<String>)> {
    let (log, name) = (client.home()?.join("messages"), machine.name());
    let is_away = || {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        text.contains(&format!("{name}: rebooting"))
            && !text.contains(&format!("{name}: spreading"))
    };
    let (web, mut sent, mut failures) = (web::Client::new(machine.address()), 0, Vec::new());
    while !is_over.load(Relaxed) {
        if !is_away() {
            sent += 1;
            let response = web
                .get("http://shop.test/")
                .and_then(|it| it.with_status(200));
            failures.extend(
                response
                    .err()
                    .filter(|_| !is_away())
                    .map(|error| format!("{name}: {error:#}")),
            );
        }
        thread::sleep(PAUSE);
    }
    Ok((sent, failures))
}

#[test]
fn a_rolling_reboot_loses_no_write_and_no_request() {
    let machines = Machines::up(3).expect("machines");
    let scenario = || -> Result<()> {
        let client = machines.client();
        client.ok("clusterctl machine init --autolock node1 node2 node3")?;
        load_image(client, "busybox")?;
        load_image(client, "postgres")?;
        let stack = json!({
            "services": {
                "db": Store::Db.service(Store::Db.port()),
                "web": {
                    "image": "busybox:1",
                    "command": ["sh", "-c", "mkdir /www; echo up >/www/index.html; exec httpd -f -h /www"],
                    "init": true,
                    "healthcheck": {"test": "wget -qO- 127.0.0.1", "interval": "2s"},
                    "x-routes": ["http://shop.test -> 80"],
                    "deploy": {"replicas": 2},
                },
            },
            "volumes": {"db": {"x-standby": {"every": "10s"}}},
        });
        write(client, "shop.yml", &stack.to_string())?;
        client.ok("clusterctl deploy -c shop.yml shop")?;
        wait_for("the standby is ready", LIMIT, || {
            client.ok("clusterctl volume sync shop_db").map(|_| true)
        })?;
        contains(
            &client.ok("clusterctl machine reboot --plan")?,
            &[
                "shop_db switches to its standby",
                "other nodes run its tasks",
            ],
        )?;
        client.ok("clusterctl service create --name cache --mount type=volume,target=/cache --init busybox:1 sleep 100000")?;
        fails(
            client,
            "clusterctl machine reboot",
            &["cache.1: /cache", "--force"],
        )?;
        client.ok("clusterctl service rm cache")?;
        let boots =
            || client.ok("for n in 1 2 3; do ssh node$n cat /proc/sys/kernel/random/boot_id; done");
        let (before, addresses) = (
            boots()?,
            Vec::from_iter(machines.all().map(Machine::address)),
        );
        let (writers, is_over) = (Clients::start(&addresses), AtomicBool::new(false));
        let written = || writers.record("shop_db").acknowledged.clone();
        wait_for("the database takes writes", LIMIT, || {
            Ok(!written().is_empty())
        })?;

        let reboot = "TERM=xterm script -fqec \"stty cols 80; clusterctl machine reboot --run 'touch /etc/was-run'\" /dev/null >messages </dev/null \
            || { cat messages >&2; false; }";
        let (rebooted, requests) = thread::scope(|scope| {
            let is_over = &is_over;
            let threads = Vec::from_iter(
                machines
                    .all()
                    .map(|it| scope.spawn(move || request(it, client, is_over))),
            );
            let rebooted = with_firmware(&machines, || client.ok(reboot));
            is_over.store(true, Relaxed);
            (
                rebooted,
                Vec::from_iter(threads.into_iter().map(|it| it.join().expect("a panic"))),
            )
        });
        let screen = rebooted.and_then(|_| client.ok("cat messages"))?;
        // The status of a machine is erased before anything else is printed.
        let lines = screen
            .lines()
            .filter_map(|it| it.rsplit("\x1b[2K").next())
            .map(str::trim);
        let is_status = |line: &str| {
            line.starts_with("node") && line.get(5..6) == Some(":") || line.contains('\x1b')
        };
        let stay = Vec::from_iter(lines.filter(|it| !it.is_empty() && !is_status(it)));
        println!("{}", stay.join("\n"));
        ensure!(stay.len() <= 15 && stay.iter().filter(|it| it.ends_with("rebooted")).count() == 3);
        for outcome in requests {
            let (sent, failures) = outcome?;
            println!("{} of {sent} requests have failed", failures.len());
            ensure!(sent > 0 && failures.is_empty(), "{failures:?}");
        }
        let count = written().len();
        wait_for("the database takes writes again", LIMIT, || {
            Ok(written().len() > count)
        })?;
        let written = written();
        let times = Vec::from_iter(written.values());
        let gaps = times
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .filter(|ms| *ms > 1_500);
        println!(
            "{} writes, with pauses of {:?} ms",
            written.len(),
            Vec::from_iter(gaps)
        );
        let stored = read(Store::Db, (addresses[0], Store::Db.port()).into())?;
        let lost = Vec::from_iter(written.keys().filter(|id| !stored.contains(id)));
        ensure!(lost.is_empty(), "these writes are lost: {lost:?}");
        ensure!(boots()?.lines().all(|boot| !before.contains(boot)));
        client.ok("for n in 1 2 3; do ssh node$n test -e /etc/was-run; done")?;
        same(nodes(client, "/spec/availability")?, "active active active")
    };
    machines.passes(scenario());
}
