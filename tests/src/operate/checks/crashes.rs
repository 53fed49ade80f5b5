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
        clusterctl(cluster.entry(), &command)?.checked()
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
