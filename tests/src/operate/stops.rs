//! Stops of the stack and of its database.

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::{
    actions,
    checks::Check,
    cluster::{Cluster, poll},
    stack::{Release, Store},
    step::{Action, Place, Step},
};

/// The operator's work between a stop and the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhileStopped {
    /// Backs the database's files up while only the database is stopped.
    Backup,
    Drain,
    Reboot,
    Push,
    /// Deploys a release, which takes the place of the start.
    Deploy,
}

impl WhileStopped {
    pub const ALL: [Self; 5] = [
        Self::Backup,
        Self::Drain,
        Self::Reboot,
        Self::Push,
        Self::Deploy,
    ];

    /// Returns the word in a step.
    pub fn key(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Drain => "drain",
            Self::Reboot => "reboot",
            Self::Push => "push",
            Self::Deploy => "deploy",
        }
    }
}

pub fn stop_and_start(cluster: &mut Cluster<'_>, meanwhile: WhileStopped) -> Result<()> {
    let db = Store::Db.name();
    let (stop, start) = match meanwhile {
        WhileStopped::Backup => (format!("stop {db}"), format!("start {db}")),
        _ => (
            "stack stop shop".into(),
            "stack start --timeout 90 shop".into(),
        ),
    };
    cluster.insist(&stop)?;
    check_stopped(cluster, &db)?;
    let action = match meanwhile {
        WhileStopped::Backup => Action::Backup(Store::Db),
        WhileStopped::Drain => Action::Drain(Place::Home(Store::Db)),
        WhileStopped::Reboot => Action::RebootAll,
        WhileStopped::Push => Action::Push(Release::Good),
        WhileStopped::Deploy => Action::Release(Release::Good),
    };
    actions::apply(cluster, Step::Act(action))?;
    if meanwhile != WhileStopped::Deploy {
        check_stopped(cluster, &db)?;
        // The wait fails if an earlier step has left a bad release. The checks after the step judge the result.
        cluster.attempt(&start)?;
    }
    Ok(())
}

fn check_stopped(cluster: &Cluster<'_>, service: &str) -> Result<()> {
    #[derive(Deserialize)]
    struct Row {
        running: u32,
        stop: Option<serde_json::Value>,
    }
    let stays_stopped = poll(&format!("{service} is stopped without a finding"), || {
        let rows: Vec<Row> = cluster.json(&format!("service inspect {service}"))?;
        ensure!(
            rows.iter()
                .all(|row| row.stop.is_some() && row.running == 0),
            "it is started"
        );
        let status: serde_json::Value = cluster.json("status")?;
        let mut findings = status["findings"].as_array().into_iter().flatten();
        let own = findings.find(|finding| {
            finding["object"]["kind"] == "service" && finding["object"]["name"] == service
        });
        ensure!(own.is_none(), "{own:?}");
        Ok(())
    });
    Check::Stops.require(stays_stopped)
}
