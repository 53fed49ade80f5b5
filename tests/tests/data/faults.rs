//! MariaDB moves while a client writes, with a fault at each step. Every acknowledged row is there afterwards.

use super::{LIMIT, Shell, on_own_disks};
use anyhow::{Context, Result, ensure};
use cluster_tests::lab::links::Cut;
use cluster_tests::{paths, wait_for};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// `slow` prolongs the stop, and leaves enough changes to prolong the last round.
const STACK: &str = "services:
  db:
    image: mariadb:11.4
    environment: {MYSQL_ROOT_PASSWORD: root, MYSQL_DATABASE: shop}
    ports: ['3306:3306']
    volumes: ['data:/var/lib/mysql']
  slow:
    image: busybox:1
    command: sh -c 'trap \"head -c 20000000 /dev/urandom >/data/$$(hostname).last; sleep 1; exit\" TERM; rm -f /data/*.last; sleep 1000 & wait'
    volumes: ['data:/data']
    healthcheck: {test: sleep 1, interval: 1s}
volumes: {data: {}}";
const SQL: &str = "timeout 5 mariadb -h 127.0.0.1 -proot -N shop -e";
/// Beginnings of the lines with which `volume move` reports its steps.
const STEPS: [&str; 4] = [
    "copying s_data",
    "stopping",
    "copying the last changes",
    "switched",
];
const VOLUMES: &str = "/var/lib/clusterd/volumes";

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    KillSource,
    KillTarget,
    KillLeader,
    CutLink,
    FillDisk,
    Interrupt,
}

/// Runs a move with the fault at each step. The volume moves between the last two nodes.
fn scenario(nodes: &[Shell<'_>], fault: Fault) -> Result<()> {
    let (managers, &[mut source, mut target]) = nodes.split_last_chunk().context("two workers")?;
    let client = managers[0];
    client.ok(&format!(
        "c image load -i '{}'",
        paths::image("mariadb")?.display()
    ))?;
    for node in [source, target] {
        node.ok("docker run --rm --entrypoint true mariadb:11.4; tc qdisc add dev eth0 root tbf rate 160mbit burst 256k latency 50ms")?;
        if fault == Fault::FillDisk {
            node.ok(&format!(
                "mkdir -p {VOLUMES}; mount -t tmpfs -o size=150m none {VOLUMES}"
            ))?;
        }
    }
    client.ok(&format!(
        "c volume create --node {} s_data",
        source.0.name()
    ))?;
    client.deploy(STACK)?;
    client.ok(&format!(
        "docker run -d --name client --network host -v /srv:/srv --entrypoint sh mariadb:11.4 -c 'for n in $(seq 100000); do \
         {SQL} \"create table if not exists t (n int); insert into t values ($n)\" && echo $n >>/srv/acknowledged; sleep 0.1; done'"
    ))?;
    check_rows(client)?;
    for step in STEPS {
        let has_moved = move_with(managers, [source, target], fault, step)
            .with_context(|| format!("at {step:?}"))?;
        if has_moved {
            (source, target) = (target, source);
        }
        client.runs_on("s_db", source.0.name())?;
        client.runs_on("s_slow", source.0.name())?;
        client.prints_soon(
            "c volume inspect s_data | jq -c '[.[].nodes[].hostname]'",
            &format!("[{:?}]", source.0.name()),
        )?;
        target.prints_soon(&format!("echo \"[$(find {VOLUMES} -type f)]\""), "[]")?;
        check_rows(client).with_context(|| format!("after a fault at {step:?}"))?;
    }
    Ok(())
}

/// Returns true if the volume has moved, and false if the move was undone.
fn move_with(
    managers: &[Shell<'_>],
    [source, target]: [Shell<'_>; 2],
    fault: Fault,
    step: &str,
) -> Result<bool> {
    let name = managers[0]
        .ok("c node ls --format json | jq -r '.[] | select(.leader).description.hostname'")?;
    let is_leader = |node: &&Shell<'_>| name.ends_with(node.0.name());
    let leader = managers.iter().find(is_leader).context("no leader")?;
    let user = managers
        .iter()
        .find(|node| !is_leader(node))
        .unwrap_or(leader);
    // Waits until the copy of an earlier attempt is deleted. The second command follows the move.
    user.prints_soon(
        &format!("c volume move -d s_data {}", target.0.name()),
        "is moving",
    )?;
    let mut command = user.0.command([
        "timeout",
        "120",
        "clusterctl",
        "volume",
        "move",
        "s_data",
        target.0.name(),
    ])?;
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let lines = BufReader::new(child.stderr.take().context("stderr")?).lines();
    let mut lines = lines
        .map_while(Result::ok)
        .inspect(|line| eprintln!("{line}"));
    ensure!(
        lines.any(|line| line.starts_with(step)),
        "the move has not reached this step"
    );
    let restart = |node: Shell<'_>| node.0.kill().and_then(|()| node.0.start());
    match fault {
        Fault::KillSource => restart(source)?,
        Fault::KillTarget => restart(target)?,
        Fault::KillLeader => restart(*leader)?,
        Fault::CutLink => {
            target.0.cut(Cut::Silent)?;
            user.prints_soon("c node ls", "Down")?;
            target.0.heal()?;
        }
        Fault::FillDisk => {
            target.fails(&format!("cat /dev/zero >{VOLUMES}/.filler"), "No space")?;
            if step != "switched" {
                ensure!(lines.any(|line| line.contains("was undone")
                    && (line.contains("No space") || line.contains("almost full"))));
            }
            target.ok(&format!("rm {VOLUMES}/.filler"))?;
        }
        Fault::Interrupt => drop(user.ok(&format!("kill -INT {}", child.id()))?),
    }
    let rest: String = lines.collect();
    let has_succeeded = child.wait()?.success();
    Ok(has_succeeded || rest.contains("is on node") || rest.contains("the data has moved"))
}

/// Waits for a further acknowledged row, and checks that the database has all of them.
fn check_rows(client: Shell<'_>) -> Result<()> {
    let numbers = |script: &str| {
        client
            .ok(script)
            .map(|text| text.lines().map(str::to_owned).collect::<BTreeSet<_>>())
    };
    let acknowledged = || numbers("touch acknowledged; cat acknowledged");
    let before = acknowledged()?.len();
    wait_for("the database accepts rows", LIMIT, || {
        Ok(acknowledged()?.len() > before)
    })?;
    let acknowledged = acknowledged()?;
    wait_for("the database has each acknowledged row", LIMIT, || {
        Ok(acknowledged.is_subset(&numbers(&format!(
            "docker exec client {SQL} 'select n from t'"
        ))?))
    })
}

#[test]
#[ignore = "long: make test-long"]
fn the_target_is_killed() {
    on_own_disks::<3>(1, |nodes| scenario(&nodes, Fault::KillTarget));
}

#[test]
#[ignore = "long: make test-long"]
fn the_user_presses_ctrl_c() {
    on_own_disks::<3>(1, |nodes| scenario(&nodes, Fault::Interrupt));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn the_source_is_killed() {
        on_own_disks::<3>(1, |nodes| scenario(&nodes, Fault::KillSource));
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn the_leader_is_killed() {
        on_own_disks::<5>(3, |nodes| scenario(&nodes, Fault::KillLeader));
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn the_link_is_cut() {
        on_own_disks::<3>(1, |nodes| scenario(&nodes, Fault::CutLink));
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn the_targets_disk_fills() {
        on_own_disks::<3>(1, |nodes| scenario(&nodes, Fault::FillDisk));
    }
}
