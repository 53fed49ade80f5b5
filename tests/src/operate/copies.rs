//! Actions that run a copy of the stack. The usual checks then show that the source has noticed nothing.

use anyhow::{Result, ensure};

use super::{
    checks::{Check, writes::describe_loss},
    clients::now_ms,
    cluster::{Cluster, poll},
    stack::{self, Release, Store},
};

/// Copies the stack, finds each confirmed write there, and drops the copy's table.
pub fn clone(cluster: &mut Cluster<'_>) -> Result<()> {
    let line = stack::next_release(cluster, Release::Good)?;
    cluster.insist(&line)?;
    let confirmed = cluster
        .clients
        .record(&Store::Db.name())
        .acknowledged
        .clone();
    // The ledger mounts a folder of its node.
    cluster.insist("stack clone --without ledger shop trial")?;
    let sql = |statement| {
        cluster.entry().run_ok([
            "clusterctl",
            "exec",
            "trial_db",
            "psql",
            "-U",
            "postgres",
            "-Atc",
            statement,
        ])
    };
    let ids = Check::Serving.require(poll("the copy serves", || sql("select id from writes")))?;
    if let Some(loss) = describe_loss(
        &confirmed,
        &ids.lines().flat_map(str::parse).collect(),
        None,
    ) {
        return Check::Writes.fail(format!("the copy {loss}"));
    }
    sql("drop table writes")?;
    cluster.insist("stack rm trial").map(drop)
}

/// Asks for rehearsals, and waits until one has found the clients' last write in the repository.
pub fn rehearse(cluster: &mut Cluster<'_>) -> Result<()> {
    let (name, start_ms) = (Store::Db.name(), now_ms());
    let last = cluster
        .clients
        .record(&name)
        .acknowledged
        .keys()
        .last()
        .copied()
        .unwrap_or(0);
    let line = stack::edited_release(cluster, Release::Good, |file| {
        let backup = &mut file["volumes"]["db"]["x-backup"];
        backup["rehearse"] = "@yearly".into();
        backup["check"] =
            format!("psql -U postgres -c 'select 1 / count(*) from writes where id = {last}'")
                .into();
    })?;
    cluster.insist(&line)?;
    Check::Snapshots.require(poll("the backup is proven", || {
        let rows: serde_json::Value = cluster.json(&format!("volume ls -f name={name}"))?;
        let copies = rows[0]["nodes"].as_array().into_iter().flatten();
        let proven_ms = copies
            .filter_map(|copy| copy["backup"]["rehearsal"]["proof"]["at"].as_i64())
            .max();
        ensure!(proven_ms > Some(start_ms), "{rows}");
        Ok(())
    }))?;
    // A later restore may remove that write.
    let line = stack::next_release(cluster, Release::Good)?;
    cluster.insist(&line).map(drop)
}
