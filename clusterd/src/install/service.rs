//! Starts and stops the service, through `systemctl`.

use super::programs;
use super::system::{self, report};
use super::units::{CONTAINERS, DAEMON};
use anyhow::{Result, anyhow, bail};
use api::message;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

/// Longest wait for the socket of a daemon whose unit doesn't wait for it.
const START_BOUND: Duration = Duration::from_secs(60);

/// Enables the service, and returns when the installed program runs as the daemon and answers.
///
/// A daemon that already runs that program is restarted only if `must_restart`. Containers are never touched.
///
/// # Errors
/// If it doesn't start. The error quotes its log.
pub fn start(must_restart: bool, socket: &Path) -> Result<()> {
    reload()?;
    systemctl(&["enable", DAEMON])?;
    // Lifts the limit on restarts after earlier failures. Fails if the unit isn't loaded, and then has no such limit.
    let _ = systemctl(&["reset-failed", DAEMON]);
    let pid = property(DAEMON, "MainPID")?;
    let is_outdated = must_restart || !runs_installed_program(&pid);
    if is_outdated && pid != "0" {
        report("restarting clusterd; containers keep running");
    }
    systemctl(&[if is_outdated { "restart" } else { "start" }, DAEMON])
        .and_then(|_| wait_for_socket(socket))
        .map_err(with_log)?;
    let pid = property(DAEMON, "MainPID")?;
    if !runs_installed_program(&pid) {
        let running = std::fs::read_link(format!("/proc/{pid}/exe"))
            .map_err(|_| with_log(anyhow!("it ended after its start")))?;
        bail!(message!(
            "the service runs {} instead of {}:", running.display(), programs::daemon().display();
            "correct ExecStart in the file that {command} shows" => daemon_unit()
        ));
    }
    Ok(())
}

/// Stops the daemon, then its containers, and disables the service.
///
/// # Errors
/// If systemd refuses.
pub fn stop() -> Result<()> {
    for unit in [DAEMON, CONTAINERS] {
        if property(unit, "LoadState")? != "not-found" {
            if unit == CONTAINERS {
                // Only an active unit runs its stop command, and an edited unit of the daemon may not have started it.
                systemctl(&["start", unit])?;
            }
            systemctl(&["stop", unit])?;
            systemctl(&["disable", unit])?;
        }
    }
    Ok(())
}

/// Makes systemd read the units again.
///
/// # Errors
/// If systemd refuses.
pub fn reload() -> Result<()> {
    systemctl(&["daemon-reload"]).map(drop)
}

fn runs_installed_program(pid: &str) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    identity(format!("/proc/{pid}/exe").as_ref())
        .is_some_and(|running| identity(&programs::daemon()) == Some(running))
}

/// With `Type=notify`, systemd has waited for the daemon. An edited unit of release 0.1.0 lacks that line.
fn wait_for_socket(socket: &Path) -> Result<()> {
    if property(DAEMON, "Type")? == "notify" {
        return Ok(());
    }
    let deadline = Instant::now() + START_BOUND;
    while let Err(error) = UnixStream::connect(socket) {
        if Instant::now() > deadline {
            bail!("can't connect to {}: {error}", socket.display());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn with_log(error: anyhow::Error) -> anyhow::Error {
    let args = [
        "--unit",
        DAEMON,
        "--lines",
        "15",
        "--output",
        "cat",
        "--no-pager",
    ];
    let log = system::run("journalctl", &args).unwrap_or_else(|error| format!("{error:#}"));
    anyhow!("the service clusterd didn't start: {error:#}\nIts log ends with:\n{log}")
}

fn property(unit: &str, name: &str) -> Result<String> {
    systemctl(&["show", "--value", "--property", name, unit])
}

fn systemctl(args: &[&str]) -> Result<String> {
    system::run("systemctl", args)
}
