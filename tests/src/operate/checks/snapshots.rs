//! Each snapshot that is listed can be restored, opens, and has the writes that were acknowledged before its instant.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use serde_json::json;

use super::{Check, writes::describe_loss};
use crate::operate::{
    clients,
    cluster::{Cluster, Snapshot, clusterctl, poll},
    stack::{self, Store},
};

/// Published port of the service that opens a restored snapshot.
const PORT: u16 = 9000;

/// Verifies the snapshots that no earlier call has verified.
pub fn check(cluster: &mut Cluster<'_>) -> Result<()> {
    for store in Store::ALL {
        for snapshot in cluster.snapshots(store)? {
            if !cluster.verified.insert(snapshot.id.clone()) {
                continue;
            }
            let title = format!("snapshot {:.8} of {}", snapshot.id, store.name());
            let verified = verify(cluster, store, &snapshot).context(title.clone());
            // `keep` may have removed it meanwhile.
            if (cluster.snapshots(store)?.iter()).any(|listed| listed.id == snapshot.id) {
                Check::Snapshots.require(verified)?;
                (cluster.print)(&format!("   {title} opens"));
            }
        }
    }
    Ok(())
}

/// Restores a store as a new volume, and returns its writes. `choice` is an option of `volume restore`.
pub fn open(cluster: &Cluster<'_>, store: Store, choice: &str) -> Result<BTreeSet<u64>> {
    // An election makes any command fail for a moment.
    let ok = |line: &str| {
        poll("it succeeds", || {
            clusterctl(cluster.entry(), line)?.checked()
        })
    };
    let name = store.name();
    ok(&format!("volume restore {choice} --as probe {name}"))?;
    let probe = json!({
        "services": {"store": cluster.service(store, PORT)},
        "volumes": {store.key(): {"external": true, "name": "probe"}},
    });
    let file = stack::write(cluster, "probe.yml", &probe.to_string())?;
    ok(&format!("deploy -d -c {} probe", file.display()))?;
    let address = (cluster.entry().address(), PORT).into();
    let found = poll("it opens", || clients::read(store, address))?;
    ok("stack rm probe")?;
    ok("volume rm probe")?;
    Ok(found)
}

fn verify(cluster: &Cluster<'_>, store: Store, snapshot: &Snapshot) -> Result<()> {
    let (found, name) = (
        open(cluster, store, &format!("--snapshot {}", snapshot.id))?,
        store.name(),
    );
    let acknowledged = &cluster.clients.record(&name).acknowledged;
    match describe_loss(acknowledged, &found, Some(snapshot.taken_at)) {
        Some(loss) => bail!("it {loss}"),
        None => Ok(()),
    }
}
