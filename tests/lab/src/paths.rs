//! Paths of labs, built binaries and test images.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};

/// Environment variable that overrides the folder of all labs.
pub const LABS_VARIABLE: &str = "CLUSTER_LAB_DIR";

/// Returns the folder of all labs: `CLUSTER_LAB_DIR`, or `/var/tmp/cluster-lab` by default.
///
/// The default isn't in `/tmp`, which is often a tmpfs: the folder holds the containers' writable layers.
pub fn labs() -> Result<PathBuf> {
    let dir = match std::env::var_os(LABS_VARIABLE) {
        Some(dir) if !dir.is_empty() => PathBuf::from(dir),
        _ => PathBuf::from("/var/tmp/cluster-lab"),
    };
    if !dir.is_absolute() {
        bail!(
            "{LABS_VARIABLE} is {}, which is not an absolute path",
            dir.display()
        );
    }
    Ok(dir)
}

/// Returns the folder of the binaries that were built together with the running program.
///
/// A test runs in `build/CRATE/HASH/out` below that folder. `lab` and `bench` are in the folder itself.
pub fn bin_dir() -> Result<PathBuf> {
    let exe = std::env::current_exe().context("cannot get the path of this program")?;
    let dir = exe
        .parent()
        .ok_or_else(|| anyhow!("{} has no folder", exe.display()))?;
    if dir.ends_with("out")
        && let Some(build) = dir.ancestors().nth(3)
        && build.ends_with("build")
        && let Some(parent) = build.parent()
    {
        return Ok(parent.to_owned());
    }
    Ok(dir.to_owned())
}

/// Returns the path of a binary in `dir`. If it is missing, the error says how to build it.
pub fn binary(dir: &Path, name: &str) -> Result<PathBuf> {
    let path = dir.join(name);
    if path.is_file() {
        return Ok(path);
    }
    bail!(
        "{name} is missing in {}: build it with `make build` (or `cargo build --bins`), or set its folder with --bin-dir",
        dir.display()
    )
}

/// Returns the archive of a test image such as `redis`, which `tests/images/build` creates.
pub fn image(name: &str) -> Result<PathBuf> {
    let target = bin_dir()?.parent().map(Path::to_owned).unwrap_or_default();
    let path = target.join("images").join(format!("{name}.tar"));
    if path.is_file() {
        return Ok(path);
    }
    bail!(
        "the test image {} is missing: build it with `make images`",
        path.display()
    )
}

/// Returns the folder with buildx and Compose, which `tests/setup/docker-plugins` creates.
pub fn docker_plugins() -> Result<PathBuf> {
    let path = bin_dir()?.with_file_name("peers/cli-plugins");
    if path.is_dir() {
        return Ok(path);
    }
    bail!(
        "{} is missing: create it with `tests/setup/docker-plugins`",
        path.display()
    )
}
