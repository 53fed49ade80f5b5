//! The two programs in `/usr/local/bin`.

use super::files;
use super::system::{self, report};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};

const FOLDER: &str = "/usr/local/bin";
const NAMES: [&str; 2] = ["clusterctl", "clusterd"];
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Files to install, in the order of [`NAMES`].
pub struct Source([PathBuf; 2]);

/// Returns the path of the installed daemon.
pub fn daemon() -> PathBuf {
    Path::new(FOLDER).join("clusterd")
}

/// Returns this program and the `clusterctl` beside it.
///
/// # Errors
/// If there is no `clusterctl` of this release.
pub fn find_source() -> Result<Source> {
    let own = std::env::current_exe().context("can't find the file of this program")?;
    let client = own.with_file_name("clusterctl");
    if !client.exists() {
        bail!(
            "{} doesn't exist: put clusterd and clusterctl into one folder, and run `clusterd install` from there",
            client.display()
        );
    }
    let release = release_of(&client)?;
    if release != RELEASE {
        bail!(
            "{} is version {release}, and clusterd is {RELEASE}: take both from one version",
            client.display()
        );
    }
    Ok(Source([client, own]))
}

/// Checks that the installed daemon, if there is one that runs, isn't newer than this one.
///
/// # Errors
/// If it is newer.
pub fn refuse_downgrade() -> Result<()> {
    match release_of(&daemon()) {
        Ok(installed) if numbers(&installed) > numbers(RELEASE) => bail!(
            "clusterd {installed} is installed, and {RELEASE} may be unable to read its data or stop its containers; install \
             {installed} or newer"
        ),
        _ => Ok(()),
    }
}

/// Copies the programs that differ from the installed ones.
///
/// # Errors
/// If one can't be read or written.
pub fn copy(source: &Source) -> Result<()> {
    for (name, from) in NAMES.iter().zip(&source.0) {
        let content =
            std::fs::read(from).with_context(|| format!("can't read {}", from.display()))?;
        let to = Path::new(FOLDER).join(name);
        if files::replace(&to, &content, 0o755)? {
            report(format_args!("installed {}", to.display()));
        }
    }
    Ok(())
}

/// Removes the programs.
///
/// # Errors
/// If one can't be removed.
pub fn remove() -> Result<()> {
    NAMES
        .iter()
        .try_for_each(|name| files::remove(&Path::new(FOLDER).join(name)))
}

/// Returns the second word of the program's `--version`.
fn release_of(program: &Path) -> Result<String> {
    let line = system::run(program, &["--version"])?;
    Ok(line.split(' ').nth(1).unwrap_or("unknown").to_owned())
}

/// Returns the leading numbers of a version, which order as releases do.
fn numbers(version: &str) -> Vec<u64> {
    let parts = version.split(['.', '-', '+']).take(3);
    parts.map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::numbers;

    #[test]
    fn versions_are_ordered_by_their_numbers() {
        assert!(numbers("0.10.0") > numbers("0.9.1"));
        assert!(numbers("unknown") < numbers("0.1.0"));
        assert_eq!(numbers("1.0.0-rc.1"), numbers("1.0.0"));
    }
}
