//! The systemd units in `/etc/systemd/system`, and their exception from needrestart.

use super::files;
use super::system::report;
use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use std::io::ErrorKind;
use std::path::Path;

pub const FOLDER: &str = "/etc/systemd/system";
/// Unit of the daemon.
pub const DAEMON: &str = "clusterd.service";
/// Unit that ends all containers when it is stopped or restarted.
pub const CONTAINERS: &str = "clusterd-containers.service";

const UNITS: [(&str, &str); 2] = [
    (DAEMON, include_str!("../../packaging/clusterd.service")),
    (
        CONTAINERS,
        include_str!("../../packaging/clusterd-containers.service"),
    ),
];
const NEEDRESTART: &str = "/etc/needrestart/conf.d/clusterd.conf";
const KNOWN: &str = include_str!("../../packaging/known-units");

/// Writes the units, except those that were edited. Returns true if a file changed.
///
/// # Errors
/// If one can't be read or written.
pub fn write() -> Result<bool> {
    let exception = include_bytes!("../../packaging/needrestart.conf");
    files::replace(Path::new(NEEDRESTART), exception, 0o644)?;
    let mut changed = false;
    for (name, text) in UNITS {
        let path = Path::new(FOLDER).join(name);
        if is_edited(&path)? {
            // It may name another state folder, without which the node would start empty.
            report(format_args!(
                "kept {}, which has been edited; to get this version's unit, move your settings to /etc/default/clusterd, \
                 remove the file and run `clusterd install` again",
                path.display()
            ));
        } else if files::replace(&path, text.as_bytes(), 0o644)? {
            report(format_args!("installed {}", path.display()));
            changed = true;
        }
    }
    Ok(changed)
}

/// Removes the units, except those that were edited.
///
/// # Errors
/// If one can't be read or removed.
pub fn remove() -> Result<()> {
    files::remove(Path::new(NEEDRESTART))?;
    for folder in Path::new(NEEDRESTART).ancestors().skip(1).take(2) {
        // It isn't empty if needrestart is installed.
        let _ = std::fs::remove_dir(folder);
    }
    for (name, _) in UNITS {
        let path = Path::new(FOLDER).join(name);
        if is_edited(&path)? {
            report(format_args!(
                "kept {}, which has been edited",
                path.display()
            ));
        } else {
            files::remove(&path)?;
        }
    }
    Ok(())
}

fn is_edited(path: &Path) -> Result<bool> {
    match std::fs::read(path) {
        Ok(content) => Ok(!is_known(&content)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("can't read {}", path.display())),
    }
}

fn is_known(content: &[u8]) -> bool {
    let digest = data_encoding::HEXLOWER.encode(&Sha256::digest(content));
    KNOWN.lines().any(|line| line.starts_with(&digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_releases_can_tell_these_units_from_edited_ones() {
        for (name, text) in UNITS {
            assert!(
                is_known(text.as_bytes()),
                "add the SHA-256 of {name} to packaging/known-units"
            );
            assert!(!is_known(format!("{text}Nice=1\n").as_bytes()));
        }
    }
}
