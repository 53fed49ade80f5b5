//! Packages that the daemon needs. The .deb and the .rpm depend on the same ones.

use super::system::{self, report};
use anyhow::{Context, Result};
use std::path::Path;

/// Trusted certificates on Debian and Arch, Fedora, and SUSE. Without them, no registry can be reached.
const CERTIFICATES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
];

/// apt doesn't wait for this lock, which a new server's own update holds.
const APT_LISTS_LOCK: &str = "/var/lib/apt/lists/lock";
const REFRESHES_MAX: u32 = 30;
const REFRESH_PAUSE: std::time::Duration = std::time::Duration::from_secs(10);

struct PackageManager {
    program: &'static str,
    /// Arguments that fetch the lists of packages, where installing doesn't.
    refresh: Option<&'static [&'static str]>,
    /// Arguments before the packages' names.
    install: &'static [&'static str],
}

const MANAGERS: [PackageManager; 4] = [
    PackageManager {
        program: "apt-get",
        refresh: Some(&["update", "-q"]),
        // A new machine often holds the lock for its automatic upgrades.
        install: &[
            "install",
            "-yq",
            "--no-install-recommends",
            "-o",
            "DPkg::Lock::Timeout=300",
        ],
    },
    PackageManager {
        program: "dnf",
        refresh: None,
        install: &["install", "-y"],
    },
    PackageManager {
        program: "zypper",
        refresh: None,
        install: &["--non-interactive", "install"],
    },
    PackageManager {
        program: "pacman",
        refresh: None,
        install: &["-S", "--needed", "--noconfirm"],
    },
];

/// Installs the packages that are missing. Runs no package manager if none is.
///
/// # Errors
/// If they can't be installed.
pub fn install_missing() -> Result<()> {
    install(&missing())?;
    // Only stacks that follow a repository need it.
    if !system::has("git")
        && let Err(error) = install(&["git"])
    {
        report(format!(
            "{} needs git on the managers: {error:#}",
            api::model::Command::any_stack_link()
        ));
    }
    Ok(())
}

fn install(missing: &[&str]) -> Result<()> {
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.join(" and ");
    let cure =
        format!("can't install {names}; do that yourself, then run `clusterd install` again");
    let manager = MANAGERS
        .iter()
        .find(|manager| system::has(manager.program))
        .context("found none of apt-get, dnf, zypper and pacman")
        .context(cure.clone())?;
    report(format_args!("installing {names} with {}", manager.program));
    for _ in 0..REFRESHES_MAX {
        let Some(Err(error)) = manager
            .refresh
            .map(|args| system::run(manager.program, args))
        else {
            break;
        };
        report(format_args!("{error:#}"));
        // One broken source fails the refresh, while the others may have the packages.
        if !error.to_string().contains(APT_LISTS_LOCK) {
            break;
        }
        std::thread::sleep(REFRESH_PAUSE);
    }
    system::run(manager.program, &[manager.install, missing].concat()).context(cure)?;
    Ok(())
}

fn missing() -> Vec<&'static str> {
    let has_certificates = CERTIFICATES.iter().any(|path| Path::new(path).exists());
    [
        ("nftables", system::has("nft")),
        ("ca-certificates", has_certificates),
    ]
    .into_iter()
    .filter_map(|(package, is_there)| (!is_there).then_some(package))
    .collect()
}
