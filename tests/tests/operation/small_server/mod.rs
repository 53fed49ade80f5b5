//! One server, on which our builds and backups run beside the user's services.

mod background;
mod changes;
mod long;
pub mod memory_limit;

use anyhow::Result;
use cluster_tests::shell::Shell;

/// Mounts a new file system at a path. Its image is the file `/srv/disk`.
fn mount_disk(node: Shell<'_>, megabytes: u64, path: &str) -> Result<()> {
    node.ok(&format!(
        "truncate -s {megabytes}M disk; mkfs.ext4 -q -m 0 -E lazy_journal_init=1 disk
        mkdir -p {path}; mount -o loop,nobarrier,noinit_itable disk {path}; rmdir {path}/lost+found"
    ))?;
    Ok(())
}

/// Puts the volume `old_data` of a removed stack into the bin.
fn fill_bin(node: Shell<'_>) -> Result<()> {
    node.write("services: {db: {<<: *idle, volumes: ['data:/data']}}\nvolumes: {data: }")?;
    node.ok("c deploy old; c exec old_db touch /data/rows; c stack rm old; rm compose.yml")?;
    node.prints_soon("c volume rm old_data", "old_data.in-bin-")
}

fn write_dockerfile(node: Shell<'_>, folder: &str, text: &str) -> Result<()> {
    node.ok(&format!(
        "mkdir -p {folder}; cat >{folder}/Dockerfile <<'END'\n{text}\nEND"
    ))?;
    Ok(())
}
