//! Files that vanish from the repository or from a volume.

use std::fs;

use anyhow::{Context, Result};

use super::{
    actions::backup,
    checks::{cures, snapshots},
    cluster::Cluster,
    stack::Store,
    step::Place,
};

/// Deletes the largest pack. The next backups have to be complete, and the cure of the check has to remove the others.
pub fn lose_pack(cluster: &mut Cluster<'_>) -> Result<()> {
    let back_up = |cluster: &mut Cluster<'_>| {
        (Store::ALL.into_iter()).try_for_each(|store| cluster.insist(&backup(store)).map(drop))
    };
    back_up(cluster)?;
    snapshots::check(cluster)?;
    let folders = fs::read_dir(cluster.repository_folder.join("data"))?.flatten();
    let packs =
        folders.flat_map(|folder| fs::read_dir(folder.path()).into_iter().flatten().flatten());
    let largest = packs.max_by_key(|pack| pack.metadata().map_or(0, |it| it.len()));
    fs::remove_file(largest.context("the repository has no pack")?.path())?;
    back_up(cluster)?;
    snapshots::check(cluster)?;
    cluster.attempt("repository check offsite")?;
    cures::check(cluster)?;
    cluster.verified.clear();
    cluster.insist("repository check offsite").map(drop)
}

/// Deletes the database's files, and kills its task. It may continue only with a copy.
pub fn empty_volume(cluster: &mut Cluster<'_>) -> Result<()> {
    cluster.node(Place::Standby)?;
    let (node, name) = (cluster.node(Place::Home(Store::Db))?, Store::Db.name());
    cluster.may_fail_over = true;
    let script = format!(
        "id=$(clusterctl ps -q -f name={name}); clusterctl pause $id
        rm -r /var/lib/clusterd/volumes/{name}/_data/*; clusterctl kill $id"
    );
    node.run_ok(["sh", "-c", &script]).map(drop)
}
