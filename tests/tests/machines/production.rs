//! Follows docs/guides/production.md from its first section to its last.

use crate::reader::{CURL, Reader};
use crate::second_week::with_firmware;
use crate::shared::{LIMIT, contains, fails, nodes, same};
use anyhow::{Result, ensure};
use cluster_tests::machines::Machines;
use cluster_tests::wait_for;

#[test]
fn the_guide_to_production_works_as_printed() {
    let machines = Machines::up(5).expect("machines");
    machines.passes(scenario(&machines));
}

fn scenario(machines: &Machines) -> Result<()> {
    let (mut reader, client) = (Reader::new(machines)?, machines.client());
    reader.first_day()?;
    client.ok(&format!(
        "{CURL} -d text=milk; clusterctl exec notes_web test ! -e .env"
    ))?;

    client.ok(r#"sed -i 's/"Notes"/"My notes"/' notes/app.py"#)?;
    reader.follows("Release")?;
    let page = "My notes\nmilk";
    reader.sees(page)?;
    reader.names_a_second()?;
    reader.follows("Roll back")?;
    reader.sees("Notes\nmilk")?;
    client.ok("clusterctl exec notes_db psql -U postgres -c 'drop table notes'")?;
    reader.follows("Undo a mistake")?;
    reader.sees(page)?;

    reader.follows("Grow to three")?;
    same(nodes(client, "/cert/role")?, "manager manager manager")?;
    reader.point_to(&[1, 2, 3])?;
    with_firmware(machines, || reader.follows("Reboot"))?;
    reader.sees(page)?;

    let lost = reader.database_machine()?;
    let left = Vec::from_iter((1..=3).filter(|number| *number != lost));
    reader.awaits("clusterctl volume sync notes_db", "standby copy")?;
    machines.machine(lost).power_off()?;
    reader.point_to(&left)?;
    reader.sees(page)?;
    wait_for("the chat has a message", LIMIT, || {
        let messages = reader.webhook.requests("chat");
        Ok(messages
            .iter()
            .any(|message| message.body.contains("node_down")))
    })?;
    reader.own.push(("node2".into(), format!("node{lost}")));
    reader.follows("Lose a server")?;
    contains(
        &client.ok("clusterctl doctor || true")?,
        &["which was removed"],
    )?;
    reader.point_to(&[4])?;
    reader.sees(page)?;

    // Only the archive has this note, and the state's backup is from the first day.
    reader.awaits("clusterctl volume snapshots notes_db", "to now")?;
    client.ok(&format!("{CURL} -d text=bread"))?;
    let second = reader.names_a_second()?;
    client.ok(&format!(
        "cd notes; clusterctl stack rollback --plan --data --at $(date -ud @{second} +%FT%TZ)"
    ))?;
    fails(
        client,
        "clusterctl machine install node4",
        &["belongs to a cluster"],
    )?;
    for number in left.into_iter().chain([4]) {
        machines.machine(number).power_off()?;
    }
    reader.follows("Restore everything")?;
    reader.point_to(&[5])?;
    reader.awaits(CURL, "otes\nmilk\nbread")?;
    contains(&client.ok("clusterctl alert ls")?, &["chat", "ping"])?;
    ensure!(
        reader.ca.orders()? == 1,
        "the certificate was ordered again"
    );
    ensure!(reader.unread.is_empty(), "a section was not run");
    Ok(())
}
