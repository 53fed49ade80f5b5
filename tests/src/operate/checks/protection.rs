//! The volume that the database uses has a recent standby copy and scheduled backups, and no finding about an earlier change of
//! data is left.

use anyhow::{Context, Result, ensure};
use api::model::FindingKind;
use serde::Deserialize;
use serde_json::Value;

use super::Check;
use crate::{
    failovers::volume::OnNode,
    operate::{
        clients::now_ms,
        cluster::{Cluster, poll},
        stack::Store,
    },
};

/// Greatest age of the standby copy: three of its intervals.
const AGE_MAX_MS: i64 = 30_000;

#[derive(Deserialize)]
struct Volume {
    name: String,
    nodes: Vec<Row>,
}

#[derive(Deserialize)]
struct Row {
    #[serde(flatten)]
    copy: OnNode,
    backup: Value,
}

pub fn check(cluster: &Cluster<'_>) -> Result<()> {
    let name = Store::Db.name();
    Check::Protection.require(poll(&format!("volume {name} is protected"), || {
        let volumes: Vec<Volume> = cluster.json("volume ls")?;
        let own = volumes.into_iter().filter(|it| it.name == name);
        let used = own
            .flat_map(|it| it.nodes)
            .find(|it| it.copy.condition.is_none());
        let Row { copy, backup } = used.context("no copy is in use")?;
        let mut ready = copy.standbys.iter().filter(|it| it.state == "ready");
        let is_recent = ready.any(|it| it.taken_at_ms >= Some(now_ms() - AGE_MAX_MS));
        ensure!(is_recent, "it has no recent standby copy: {copy:?}");
        ensure!(
            backup["next_at"].is_i64(),
            "it has no scheduled backup: {backup}"
        );
        let findings = cluster.findings()?;
        let change = findings
            .iter()
            .find(|it| it.kind == FindingKind::DataChange);
        ensure!(change.is_none(), "a finding is left: {change:?}");
        Ok(())
    }))
}
