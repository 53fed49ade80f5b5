//! Replaces the machine of Patroni's primary with the commands of `docs/guides/replicated-databases.md`.
//!
//! Afterwards another machine fails. The database then commits only if the new members of etcd and PostgreSQL work.

use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::{
    MANAGERS,
    patroni::{EXAMPLE, poll},
};
use crate::machines::{Client, Machines};
use crate::paths;
use crate::s3::{ACCESS_KEY, S3Server, SECRET_KEY};

const GUIDE: &str = include_str!("../../../docs/guides/replicated-databases.md");
const HEADING: &str = "Replace a machine";

/// Runs the scenario, and passes a line about each step to `print`.
pub fn run(print: &dyn Fn(&str)) -> Result<()> {
    let machines = Machines::up(MANAGERS + 1)?;
    let client = machines.client();
    replace(&machines, print).with_context(|| {
        let script = "clusterctl stack ps shop; clusterctl stack logs --tail 20 shop 2>&1";
        client.ok(script).unwrap_or_default()
    })
}

fn replace(machines: &Machines, print: &dyn Fn(&str)) -> Result<()> {
    let client = machines.client();
    let bucket = S3Server::start(machines.lab())?;
    deploy(client, &bucket)?;
    let slot = wait_for_members(client)?;
    query(client, slot, "create table kept as select 1")?;
    // With a dump, `machine replace` doesn't let the volume start empty.
    poll("the volume has a dump", || {
        let backup = format!("clusterctl volume backup shop_db_{slot}");
        client.ok(&backup).map(drop)
    })?;
    let lost = power_off(machines, slot)?;

    let started = Instant::now();
    follow_guide(client, &lost, slot)?;
    let primary = wait_for_members(client)?;
    print(&format!(
        "{lost} is replaced: etcd and PostgreSQL have three healthy members after {:.0} s",
        started.elapsed().as_secs_f64()
    ));

    let lost = power_off(machines, primary)?;
    poll("another member commits", || {
        let mut others = (1..=MANAGERS).filter(|other| *other != primary);
        let has_committed =
            others.any(|other| query(client, other, "insert into kept values (2)").is_ok());
        ensure!(has_committed, "no member accepts writes");
        let first = query(client, slot, "select min(n) from kept as rows (n)")?;
        ensure!(first == "1", "the new member's first row is {first:?}");
        Ok(())
    })?;
    print(&format!("the database commits without {lost}, too"));
    Ok(())
}

fn deploy(client: Client<'_>, bucket: &S3Server) -> Result<()> {
    let image = paths::image("patroni").context("run tests/images/build-patroni")?;
    let script = format!(
        "clusterctl machine init node1 node2 node3
        clusterctl image load -i '{}'
        printf 'AWS_ACCESS_KEY_ID={ACCESS_KEY}\\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\\n' >keys
        CLUSTERCTL_PASSPHRASE=password-of-the-lab clusterctl repository create --keys-file keys offsite {}
        export POSTGRES_PASSWORD=lab REPLICATION_PASSWORD=lab PATRONI_PASSWORD=lab
        clusterctl deploy --no-build -c '{EXAMPLE}' shop",
        image.display(),
        bucket.location("shop")
    );
    client.ok(&script).map(drop)
}

/// Runs the commands of the guide's section for a lost node, which has the `db` task of `slot`.
fn follow_guide(client: Client<'_>, lost: &str, slot: usize) -> Result<()> {
    let section = GUIDE.split("\n### ").find(|text| text.starts_with(HEADING));
    let section = section.with_context(|| format!("the guide has no section {HEADING:?}"))?;
    for command in section
        .lines()
        .filter_map(|line| line.strip_prefix("    $ "))
    {
        let command = command
            .replace("node1", lost)
            .replace("root@203.0.113.14", "node4")
            .replace("shop_db_1", &format!("shop_db_{slot}"));
        client.ok(&format!("echo y | {command}"))?;
    }
    Ok(())
}

/// Cuts the power of the machine with the `db` task of `slot`, and returns its name once the cluster lists it as down.
fn power_off(machines: &Machines, slot: usize) -> Result<String> {
    let client = machines.client();
    let name = client.ok(&format!(
        r#"clusterctl service ps --format json shop_db | jq -r '.[] | select(.slot == {slot} and .desired == "running").hostname'"#
    ))?;
    let machine = machines.all().find(|machine| machine.name() == name);
    machine
        .with_context(|| format!("db-{slot} runs on {name:?}"))?
        .power_off()?;
    poll(&format!("{name} is down"), || {
        client.ok("clusterctl node ls | grep Down").map(drop)
    })?;
    Ok(name)
}

fn query(client: Client<'_>, slot: usize, sql: &str) -> Result<String> {
    // A commit waits for as long as there is no replica.
    client.ok(&format!(
        "timeout 30 clusterctl exec shop_db.{slot} psql -Atc \"{sql}\""
    ))
}

/// Waits until etcd has three members, all healthy, and two replicas follow the primary. Returns the primary's slot.
fn wait_for_members(client: Client<'_>) -> Result<usize> {
    poll("etcd has three healthy members", || {
        let etcdctl = "clusterctl exec shop_etcd.1 etcdctl";
        let members = client.ok(&format!("{etcdctl} member list"))?;
        let health = client.ok(&format!("{etcdctl} endpoint health --cluster 2>&1"))?;
        ensure!(
            members.lines().count() == MANAGERS
                && health.matches(" is healthy").count() == MANAGERS,
            "{members}\n{health}"
        );
        Ok(())
    })?;
    let replicas = "select string_agg(sync_state, ' ' order by sync_state) from pg_stat_replication where state = 'streaming'";
    let is_primary =
        |slot: &usize| query(client, *slot, replicas).is_ok_and(|states| states == "async sync");
    let mut primary = 0;
    poll("both replicas follow the primary", || {
        primary = (1..=MANAGERS)
            .find(is_primary)
            .context("no member has both")?;
        Ok(())
    })?;
    Ok(primary)
}
