//! Gives each clusterd its own wall clock. The machine's clock is not changed.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

use super::record::Record;
use crate::paths;

/// Returns the path of the library that changes a process's wall clock. It is next to the binaries.
pub fn library(bin_dir: &Path) -> Result<PathBuf> {
    let name = "libfalse_clock.so";
    paths::binary(bin_dir, name).with_context(|| {
        format!("false clocks need {name}: build it with `cargo build -p false-clock`")
    })
}

fn file(record: &Record, node: &str) -> Result<PathBuf> {
    Ok(record.node_dir(&record.node(node)?.name)?.join("clock"))
}

/// Prepares the command that starts a clusterd: loads the clock library if the lab has false clocks.
pub fn apply(record: &Record, node: &str, command: &mut Command) -> Result<()> {
    let Some(library) = &record.false_clock else {
        return Ok(());
    };
    let file = file(record, node)?;
    if !file.exists() {
        fs::write(&file, 0i64.to_ne_bytes())
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    command.env("LD_PRELOAD", library).env("FALSE_CLOCK", file);
    Ok(())
}

/// Sets the offset of a node's clock. Writes in place, because clusterd has mapped the file.
pub fn set(record: &Record, node: &str, offset_ms: i64) -> Result<()> {
    if record.false_clock.is_none() {
        bail!("lab {} was created without false clocks", record.name);
    }
    let path = file(record, node)?;
    fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .and_then(|file| file.write_all_at(&offset_ms.to_ne_bytes(), 0))
        .with_context(|| format!("cannot set {}", path.display()))
}
