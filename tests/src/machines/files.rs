//! Files that the machines need, each built at its first use and kept.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{paths, run};

/// The programs of a release never change, so they outlast `target`.
const RELEASES: &str = "/var/cache/clusterd-test-releases";

/// Returns the path of a script in `tests/machines`.
pub(super) fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("machines")
        .join(name)
}

fn cache() -> Result<PathBuf> {
    Ok(paths::bin_dir()?.with_file_name("machines"))
}

/// Runs a command without a time limit, and with the caller's output.
fn build(command: &mut Command) -> Result<()> {
    let text = run::shown(command);
    let status = command
        .status()
        .with_context(|| format!("cannot run `{text}`"))?;
    ensure!(status.success(), "`{text}` failed ({status})");
    Ok(())
}

/// Returns the root file system of a fresh machine.
pub fn root() -> Result<PathBuf> {
    let folder = cache()?.join("debian");
    build(Command::new(script("build-root")).arg(&folder))?;
    Ok(folder.join("root"))
}

/// Returns a folder with `clusterd`, `clusterctl` and the systemd units of an earlier commit.
pub fn release(commit: &str) -> Result<PathBuf> {
    build_release(commit, Path::new(RELEASES).join(commit), "dev", false)
}

/// Does the same as [`release`], with the programs as that commit's `make build` optimises them, or as this one's does.
pub fn optimised_release(commit: &str, same_build: bool) -> Result<PathBuf> {
    let kind = if same_build { "same-build" } else { "release" };
    let folder = cache()?.join(format!("{commit}-{kind}"));
    build_release(commit, folder, "release", same_build)
}

fn build_release(
    commit: &str,
    folder: PathBuf,
    profile: &str,
    same_build: bool,
) -> Result<PathBuf> {
    let mut command = Command::new(script("build-release"));
    command.env("SAME_BUILD", if same_build { "1" } else { "" });
    build(command.arg(commit).arg(&folder).arg(profile))?;
    Ok(folder)
}

/// Returns a folder with stripped copies of the built `clusterd` and `clusterctl`. Debug builds are several times as large.
pub fn binaries() -> Result<PathBuf> {
    let built = paths::bin_dir()?;
    let folder = built.join("stripped");
    fs::create_dir_all(&folder)?;
    let lock = File::create(built.join("stripped.lock"))?;
    lock.lock()?;
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    for name in ["clusterd", "clusterctl"] {
        let (source, copy) = (paths::binary(&built, name)?, folder.join(name));
        if modified(&copy) != modified(&source) {
            // Another test may be running the previous copy.
            let partial = built.join("stripped.partial");
            build(Command::new("strip").arg("-o").arg(&partial).arg(&source))?;
            File::open(&partial)?.set_modified(fs::metadata(&source)?.modified()?)?;
            fs::rename(partial, copy)?;
        }
    }
    Ok(folder)
}
