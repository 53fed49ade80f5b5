//! Files that vanish from the repository or from a volume.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};

use super::{
    actions::backup,
    checks::{cures, snapshots},
    cluster::Cluster,
    stack::Store,
    step::Place,
};
use crate::s3::{ACCESS_KEY, BUCKET, SECRET_KEY, tool};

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
    let largest = largest.context("the repository has no pack")?.path();
    delete(
        &cluster.repository,
        largest.strip_prefix(&cluster.repository_folder)?,
    )?;
    back_up(cluster)?;
    snapshots::check(cluster)?;
    cluster.attempt("repository check offsite")?;
    cures::check(cluster)?;
    cluster.verified.clear();
    cluster.insist("repository check offsite").map(drop)
}

/// Deletes a file of a repository through its server, which caches the listings of its folders.
fn delete(location: &str, file: &Path) -> Result<()> {
    let parts = location.trim_start_matches("s3:").split_once(BUCKET);
    let (endpoint, prefix) = parts.context("the location has no bucket")?;
    let output = Command::new(tool("rclone")?)
        .env_clear()
        .args(["deletefile", "--config=", "--s3-provider=Other"])
        .args(["--s3-endpoint", endpoint, "--s3-access-key-id", ACCESS_KEY])
        .args(["--s3-secret-access-key", SECRET_KEY])
        .arg(format!(":s3:{BUCKET}{prefix}/{}", file.display()))
        .output()?;
    ensure!(output.status.success(), "rclone failed: {output:?}");
    Ok(())
}

/// Deletes the database's files, and kills its task. It may continue only with a copy.
pub fn empty_volume(cluster: &mut Cluster<'_>) -> Result<()> {
    cluster.node(Place::Standby)?;
    let (node, name) = (cluster.node(Place::Home(Store::Db))?, Store::Db.name());
    cluster.may_fail_over = true;
    // PostgreSQL must not write meanwhile: one file that is left makes the volume a damaged one instead of an empty one.
    let script = format!(
        "set -e; id=$(clusterctl ps -q -f name={name})
        clusterctl kill -s STOP $id; clusterctl exec $id sh -c 'kill -STOP -1'
        find /var/lib/clusterd/volumes/{name}/_data -mindepth 1 -delete; clusterctl kill $id"
    );
    node.run_ok(["sh", "-c", &script]).map(drop)
}
