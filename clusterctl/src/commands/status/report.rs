//! The report of `clusterctl status`, built from clusterd's replies.

use super::troubles::{NodeProblem, ServiceShortage};
use crate::commands::backup::ls;
use anyhow::Result;
use api::convert;
use api::model::{Finding, Health as ServiceHealth};
use api::proto::{ClusterStatus, DaemonInfo, ManagerStatus};
use serde::Serialize;
use std::fmt;

/// The report as `--format json` prints it.
#[derive(Serialize)]
pub struct Report {
    pub cluster: String,
    /// Name that the user has given the cluster.
    pub name: Option<String>,
    pub node: String,
    pub hostname: String,
    pub role: String,
    pub addr: String,
    pub version: String,
    pub leader: Option<String>,
    pub quorum: Quorum,
    pub revision: u64,
    /// Feature level of the cluster; 0 while a manager runs a release without levels.
    pub level: u32,
    pub managers: Vec<Manager>,
    pub nodes: u32,
    pub nodes_ready: u32,
    /// The first nodes that are not ready, have a wrong clock, or whose disk is almost full.
    pub troubles: Vec<NodeProblem>,
    pub services: u32,
    /// Names of the services that a user has stopped.
    pub services_stopped: Vec<String>,
    pub tasks_running: u32,
    pub tasks_wanted: u32,
    /// Tasks that ended successfully and will not run again.
    pub tasks_completed: u32,
    /// The first services that run fewer tasks than they should.
    pub services_short: Vec<ServiceShortage>,
    /// Number of all services that run fewer tasks than they should.
    pub services_short_count: u32,
    /// Time and place of the last backup, and the time of the next one.
    pub last_backup: Option<String>,
    #[serde(skip)]
    pub last_backup_at: Option<i64>,
    /// Empty if the leader runs an earlier release.
    #[serde(skip)]
    pub healths: Vec<ServiceHealth>,
    /// The state is that of one manager and may be out of date.
    pub stale: bool,
    /// Hostname of the manager that answered.
    pub answered_by: String,
    /// The faults and warnings among the findings, as text.
    pub warnings: Vec<String>,
    /// Faults first, then warnings and notes.
    pub findings: Vec<Finding>,
}

/// The managers that vote, as the manager that answered can reach them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Quorum {
    pub voters: usize,
    pub reachable: usize,
    pub needed: usize,
    /// Number of managers that may still fail; `None` without a quorum.
    pub spare: Option<usize>,
}

impl Quorum {
    fn of(managers: &[Manager]) -> Self {
        let voters = managers.iter().filter(|m| m.voter).count();
        let reachable = managers.iter().filter(|m| m.voter && m.reachable).count();
        let needed = voters / 2 + 1;
        Self {
            voters,
            reachable,
            needed,
            spare: reachable.checked_sub(needed),
        }
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            voters,
            reachable,
            needed,
            spare,
        } = self;
        let managers = if *voters == 1 { "manager" } else { "managers" };
        write!(
            f,
            "{reachable} of {voters} {managers} reachable, {needed} needed; "
        )?;
        match spare {
            None => f.write_str("quorum lost: no changes are possible"),
            Some(0) => f.write_str("none may fail"),
            Some(spare) => write!(f, "{spare} may fail"),
        }
    }
}

/// A manager and its health.
#[derive(Debug, Serialize)]
pub struct Manager {
    pub id: String,
    pub hostname: String,
    pub addr: String,
    pub leader: bool,
    pub voter: bool,
    pub reachable: bool,
    /// Number of log entries that the manager is behind the leader.
    pub lag: u64,
    pub health: Option<Health>,
    /// Reason why the manager can't be reached.
    pub trouble: Option<String>,
}

/// Figures about a manager's store.
#[derive(Debug, Serialize)]
pub struct Health {
    pub applied: u64,
    /// Index of the last log entry in the newest snapshot; 0 without a snapshot.
    pub snapshot: u64,
    /// Creation time of the snapshot, in milliseconds since the epoch.
    pub snapshot_at: i64,
    /// Number of disk syncs in the last minute.
    pub syncs: u64,
    pub sync_p50_us: u64,
    pub sync_p99_us: u64,
    pub sync_max_us: u64,
}

impl TryFrom<&ManagerStatus> for Manager {
    type Error = anyhow::Error;

    fn try_from(m: &ManagerStatus) -> Result<Self> {
        let health = m.health.as_ref().map(|health| Health {
            applied: health.applied,
            snapshot: health.snapshot,
            snapshot_at: health.snapshot_at,
            syncs: health.syncs,
            sync_p50_us: health.sync_p50_us,
            sync_p99_us: health.sync_p99_us,
            sync_max_us: health.sync_max_us,
        });
        Ok(Self {
            id: convert::node_id(&m.node_id)?.to_string(),
            hostname: m.hostname.clone(),
            addr: m.addr.clone(),
            leader: m.leader,
            voter: m.voter,
            reachable: m.reachable,
            lag: m.lag,
            health,
            trouble: Some(m.trouble.clone()).filter(|text| !text.is_empty()),
        })
    }
}

impl Report {
    /// Combines the reply of this node's clusterd with that of a manager.
    ///
    /// # Errors
    /// If a reply contains an invalid id.
    pub fn new(info: DaemonInfo, cluster: ClusterStatus, findings: Vec<Finding>) -> Result<Self> {
        let managers = cluster
            .managers
            .iter()
            .map(Manager::try_from)
            .collect::<Result<Vec<_>>>()?;
        let answered_by = convert::node_id(&cluster.answered_by)
            .ok()
            .map(|id| id.to_string())
            .map(|id| match managers.iter().find(|m| m.id == id) {
                Some(manager) if !manager.hostname.is_empty() => manager.hostname.clone(),
                _ => id,
            })
            .unwrap_or_default();
        let quorum = Quorum::of(&managers);
        let troubles = cluster
            .troubles
            .into_iter()
            .map(NodeProblem::try_from)
            .collect::<Result<Vec<_>>>()?;
        let leader = managers.iter().find(|m| m.leader && m.reachable);
        let leader = leader.map(|m| m.hostname.clone());
        let services_short: Vec<ServiceShortage> = cluster
            .services_short
            .into_iter()
            .map(ServiceShortage::from)
            .collect();
        let backups = cluster.backups.clone().unwrap_or_default();
        Ok(Self {
            cluster: convert::cluster_id(&cluster.cluster_id)?.to_string(),
            node: convert::node_id(&info.node_id)?.to_string(),
            hostname: info.hostname,
            role: info.role,
            addr: info.advertise_addr,
            version: info.version,
            leader,
            quorum,
            revision: cluster.revision,
            level: cluster.level,
            last_backup: ls::summary(&backups),
            last_backup_at: backups
                .rows
                .first()
                .and_then(|row| Some(row.note.as_ref()?.at)),
            healths: cluster
                .healths
                .iter()
                .filter_map(|it| ServiceHealth::of(*it))
                .collect(),
            name: cluster.spec.map(|it| it.name).filter(|it| !it.is_empty()),
            warnings: findings
                .iter()
                .filter(|it| it.needs_attention())
                .map(Finding::text)
                .collect(),
            findings,
            managers,
            nodes: cluster.nodes,
            nodes_ready: cluster.nodes_ready,
            troubles,
            services: cluster.services,
            services_stopped: cluster.services_stopped,
            tasks_running: cluster.tasks_running,
            tasks_wanted: cluster.tasks_wanted,
            tasks_completed: cluster.tasks_completed,
            services_short,
            services_short_count: cluster.services_short_count,
            stale: cluster.stale,
            answered_by,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn managers(reachable: &[bool]) -> Vec<Manager> {
        let manager = |reachable: &bool| Manager {
            id: String::new(),
            hostname: "node".into(),
            addr: "10.0.0.1:2377".into(),
            leader: false,
            voter: true,
            reachable: *reachable,
            lag: 0,
            health: None,
            trouble: (!reachable).then(|| "10.0.0.1:2377 can't be reached: no answer".into()),
        };
        reachable.iter().map(manager).collect()
    }

    #[test]
    fn the_quorum_fits_on_one_line() {
        let text = |reachable: &[bool]| Quorum::of(&managers(reachable)).to_string();
        assert_eq!(
            text(&[true]),
            "1 of 1 manager reachable, 1 needed; none may fail"
        );
        assert_eq!(
            text(&[true, true, true]),
            "3 of 3 managers reachable, 2 needed; 1 may fail"
        );
        assert_eq!(
            text(&[true, false, false]),
            "1 of 3 managers reachable, 2 needed; quorum lost: no changes are possible"
        );
    }
}
