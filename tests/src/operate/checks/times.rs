//! A random second in the database's windows has exactly the rows that its client had confirmed by then.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::{Check, snapshots};
use crate::{
    blackbox::rng::Rng,
    operate::{clients::now_ms, cluster::Cluster, stack::Store},
};

#[derive(Debug, Default, Deserialize)]
pub struct Window {
    pub from: i64,
    pub until: i64,
    pub growing: bool,
}

/// Returns the window of each base, the oldest first.
pub fn windows(cluster: &Cluster<'_>) -> Result<Vec<Window>> {
    let parts = cluster
        .snapshots(Store::Db)?
        .into_iter()
        .flat_map(|snapshot| snapshot.volumes);
    Ok(parts.filter_map(|part| part.window).collect())
}

pub fn check(cluster: &Cluster<'_>, count: usize) -> Result<()> {
    let (windows, ledger) = (
        windows(cluster)?,
        cluster.clients.record(&Store::Db.name()).ledger.clone(),
    );
    // Seconds between two commits that follow each other, and between which the table was not dropped.
    let steady = ledger.windows(2).filter(|pair| {
        pair[0].id + 1 == pair[1].id && pair[1].reply != format!("1 {}", pair[1].id)
    });
    let seconds = steady.map(|pair| (pair[1].confirmed_ms / 1_000 * 1_000, &pair[0], &pair[1]));
    let mut seconds = Vec::from_iter(seconds.filter(|(at_ms, last, _)| last.confirmed_ms < *at_ms));
    let all = seconds.len();
    seconds.retain(|(at_ms, ..)| {
        windows
            .iter()
            .any(|window| (window.from..=window.until).contains(at_ms))
    });
    (cluster.print)(&format!(
        "   the windows have {} of {all} seconds with commits",
        seconds.len()
    ));
    if seconds.len() < count {
        return Check::Times.fail(format!("the windows are too short: {windows:?}"));
    }
    let mut rng = Rng::new(now_ms().unsigned_abs(), 0);
    for _ in 0..count {
        let (at_ms, last, next) = *rng.choose(&seconds);
        seconds.retain(|(other, ..)| *other != at_ms);
        let time = jiff::Timestamp::from_millisecond(at_ms)?;
        let compared =
            snapshots::open(cluster, Store::Db, &format!("--at {time}")).and_then(|rows| {
                let found = format!("{} {}", rows.len(), rows.iter().sum::<u64>());
                let is_exact =
                    found == last.reply || (next.sent_ms <= at_ms && found == next.reply);
                ensure!(
                    is_exact,
                    "count and sum are {found}, between {last:?} and {next:?}"
                );
                Ok(rows.len())
            });
        let rows = Check::Times.require(compared.context(time))?;
        (cluster.print)(&format!("   {time} has exactly its {rows} rows"));
    }
    Ok(())
}
