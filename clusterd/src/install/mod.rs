//! `clusterd install` and `clusterd uninstall`: the daemon as a systemd service, without a package.
//!
//! Each step compares the machine with its goal first, so a second run completes an interrupted one.

mod dependencies;
mod files;
mod programs;
mod service;
mod system;
mod units;

use crate::cli::Cli;
use crate::listen::GROUP;
use crate::paths;
use anyhow::{Context, Result, bail};
use nix::fcntl::{Flock, FlockArg};
use nix::unistd::Group;
use std::fs::File;
use std::path::Path;
use system::report;

/// Folders in which a .deb or .rpm has the units.
const PACKAGE_UNITS: [&str; 2] = ["/usr/lib/systemd/system", "/lib/systemd/system"];
/// Link that the unit makes the daemon create.
const DOCKER_LINK: &str = "/var/run/docker.sock";

/// Installs this program and the `clusterctl` beside it, and starts the service.
///
/// # Errors
/// If the machine is refused, a step fails, or the daemon doesn't start.
pub fn install(cli: &Cli) -> Result<()> {
    let _lock = check_and_lock("install", "upgrade it with the package manager")?;
    let source = programs::find_source()?;
    programs::refuse_downgrade()?;
    dependencies::install_missing()?;
    let is_group_new = create_group()?;
    programs::copy(&source)?;
    let are_units_new = units::write()?;
    // The daemon gives its sockets to the group when it starts.
    service::start(is_group_new || are_units_new, &cli.socket())?;
    report(format_args!("clusterd {} is running", crate::version::LONG));
    Ok(())
}

/// Stops the daemon and its containers, and removes the units and programs. The state folder and the group stay.
///
/// # Errors
/// If the machine is refused, or a step fails.
pub fn uninstall(cli: &Cli) -> Result<()> {
    let _lock = check_and_lock("uninstall", "remove it with the package manager")?;
    service::stop()?;
    units::remove()?;
    service::reload()?;
    let link = Path::new(DOCKER_LINK);
    if link
        .read_link()
        .is_ok_and(|to| Path::new("/run").join(to).starts_with(&cli.run_dir))
    {
        files::remove(link)?;
    }
    programs::remove()?;
    report("clusterd is uninstalled; its state folder stays, with all volumes and images");
    if cli.state_dir.join(paths::IDENTITY).exists() {
        report(
            "this machine hasn't left its cluster: its network interfaces, firewall tables and mounts stay until the next boot",
        );
    }
    Ok(())
}

/// Checks that `command` applies to this machine, and waits until no other one runs.
fn check_and_lock(command: &str, package_cure: &str) -> Result<Flock<File>> {
    if !nix::unistd::geteuid().is_root() {
        let program = std::env::current_exe().unwrap_or_else(|_| "clusterd".into());
        bail!(
            "`clusterd {command}` needs root: run `sudo {} {command}`",
            program.display()
        );
    }
    if !Path::new("/run/systemd/system").is_dir() {
        bail!(
            "this machine doesn't run systemd, which `clusterd {command}` needs; start `clusterd` from your init system, and let \
             that stop only the main process"
        );
    }
    let packaged = PACKAGE_UNITS.map(|dir| Path::new(dir).join(units::DAEMON));
    if let Some(unit) = packaged.iter().find(|unit| unit.exists()) {
        bail!(
            "clusterd is installed from a package, which has {}; {package_cure}",
            unit.display()
        );
    }
    let lock = || {
        Flock::lock(File::open(units::FOLDER)?, FlockArg::LockExclusive)
            .map_err(|(_, errno)| std::io::Error::from(errno))
    };
    lock().with_context(|| format!("can't lock {}", units::FOLDER))
}

/// Returns true if the group had to be created.
fn create_group() -> Result<bool> {
    if matches!(Group::from_name(GROUP), Ok(Some(_))) {
        return Ok(false);
    }
    system::run("groupadd", &["--system", GROUP])
        .with_context(|| format!("can't create the group {GROUP}"))?;
    report(format_args!("created the group {GROUP}"));
    Ok(true)
}
