//! The database logs no crash of one of its processes, unless a step has taken its disk space or files. It recovers within
//! the same task, so the other checks may not notice one.

use anyhow::Result;

use super::Check;
use crate::operate::{
    cluster::{Cluster, clusterctl, poll},
    stack::Store,
};

/// PostgreSQL logs this before it ends all sessions. A server that is killed as a whole logs nothing.
const PATTERN: &str = "terminating.any.other.active.server.processes";

pub fn check(cluster: &mut Cluster<'_>) -> Result<()> {
    let command = format!("service logs --grep {PATTERN} {}", Store::Db.name());
    let log = poll("the database's log is read", || {
        let log = clusterctl(cluster.entry(), &command)?;
        if lacks_only_removed_nodes(&log.stderr) {
            return Ok(log);
        }
        log.checked()
    })?;
    let is_excused = std::mem::take(&mut cluster.may_crash);
    for line in log.stdout.lines().chain(log.stderr.lines()) {
        // The padding of the task's name depends on the other tasks.
        let Some((_, logged)) = line.split_once('|') else {
            continue;
        };
        if cluster.crashes.insert(logged.to_owned()) && !is_excused {
            return Check::Crashes.fail(line.to_owned());
        }
    }
    Ok(())
}

/// Returns true if a search has failed only because the logs of removed nodes are gone.
fn lacks_only_removed_nodes(stderr: &str) -> bool {
    let notices: Vec<&str> = stderr
        .lines()
        .filter(|line| line.starts_with("clusterctl: "))
        .collect();
    let Some((error, causes)) = notices.split_last() else {
        return false;
    };
    error.contains("the log is incomplete")
        && causes
            .iter()
            .all(|cause| cause.contains("when it was removed"))
}
