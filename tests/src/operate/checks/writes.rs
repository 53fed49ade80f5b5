//! An acknowledged write is missing only after the loss of a node or a restore, and only if it is later than the instant
//! that the cluster has stated.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::Check;
use crate::operate::{
    clients,
    cluster::{Cluster, poll},
    stack::Store,
};

/// Compares each store with its client's record, from which it then drops the writes that were allowed to be lost.
pub fn check(cluster: &mut Cluster<'_>) -> Result<()> {
    for store in Store::ALL {
        let name = store.name();
        let acknowledged = cluster.clients.record(&name).acknowledged.clone();
        let address = (cluster.entry().address(), store.port()).into();
        let found = poll(&format!("{name} serves"), || clients::read(store, address));
        let found = Check::Serving.require(found)?;
        note_promotion(cluster)?;
        let stated_ms = cluster.stated_ms.remove(&store);
        if let Some(loss) = describe_loss(&acknowledged, &found, stated_ms) {
            return Check::Writes.fail(format!("{name} {loss}"));
        }
        let is_kept = |id: &u64| found.contains(id) || !acknowledged.contains_key(id);
        let mut record = cluster.clients.record(&name);
        record.acknowledged.retain(|id, _| is_kept(id));
    }
    cluster.stated_ms.clear();
    cluster.may_fail_over = false;
    Ok(())
}

/// Allows the loss that a new promotion states, unless the step was orderly.
pub fn note_promotion(cluster: &mut Cluster<'_>) -> Result<()> {
    let Some(promotion) = cluster.copy(Store::Db)?.promotion else {
        return Ok(());
    };
    let instant_ms = promotion.taken_at_ms;
    if cluster.promoted_ms.replace(instant_ms) != Some(instant_ms) {
        let (from, instant) = (promotion.from, time(instant_ms));
        (cluster.print)(&format!("   failover from {from} to the copy of {instant}"));
        if cluster.may_fail_over {
            cluster.allow_loss(Store::Db, instant_ms);
        }
    }
    Ok(())
}

/// Describes the missing writes that were acknowledged before `stated_ms`, or at any time without one.
pub fn describe_loss(
    acknowledged: &BTreeMap<u64, i64>,
    found: &BTreeSet<u64>,
    stated_ms: Option<i64>,
) -> Option<String> {
    let is_due = |at_ms: i64| stated_ms.is_none_or(|stated_ms| at_ms < stated_ms);
    let lost: Vec<i64> = (acknowledged.iter())
        .filter(|(id, at_ms)| !found.contains(id) && is_due(**at_ms))
        .map(|(_, at_ms)| *at_ms)
        .collect();
    let (first, last) = (time(*lost.first()?), time(*lost.last()?));
    let reason = match stated_ms {
        Some(stated_ms) => format!("before the stated instant {}", time(stated_ms)),
        None => "although no node was lost and nothing was restored".into(),
    };
    Some(format!(
        "lacks {} writes that were acknowledged from {first} to {last}, {reason}",
        lost.len()
    ))
}

fn time(ms: i64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(ms).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_from_the_stated_instant_on_may_be_missing() {
        let (acknowledged, found) = (BTreeMap::from([(1, 10), (2, 20)]), BTreeSet::from([1, 3]));
        let is_loss = |stated_ms| describe_loss(&acknowledged, &found, stated_ms).is_some();
        assert_eq!([None, Some(21), Some(20)].map(is_loss), [true, true, false]);
    }
}
