//! Lists and loads the kernel's AppArmor profiles.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, Once, PoisonError};
use std::{env, fs};

const PROFILES: &str = "/sys/kernel/security/apparmor/profiles";

/// Returns the names of the loaded profiles, or `None` without AppArmor.
pub(crate) fn loaded_profiles() -> Option<Vec<String>> {
    is_enabled().then(|| read_profiles().unwrap_or_default())
}

fn is_enabled() -> bool {
    fs::read_to_string("/sys/module/apparmor/parameters/enabled").is_ok_and(|on| on.trim() == "Y")
}

fn read_profiles() -> io::Result<Vec<String>> {
    let list = fs::read_to_string(PROFILES)?;
    // Each line is `NAME (MODE)`.
    let names = list
        .lines()
        .map(|line| line.rsplit_once(" (").map_or(line, |(name, _)| name));
    Ok(names.map(str::to_owned).collect())
}

/// Loads a profile at the first call, which replaces that of another version, and again after it was removed.
///
/// Only warns on a node that can't load any profile: many kernels enable AppArmor on systems that don't use it.
pub(super) fn load(name: &str, text: &str) -> Result<(), String> {
    static WAS_LOADED: Mutex<bool> = Mutex::new(false);
    if !is_enabled() {
        return Ok(());
    }
    let mut was_loaded = WAS_LOADED.lock().unwrap_or_else(PoisonError::into_inner);
    let profiles = match read_profiles() {
        Ok(profiles) => profiles,
        Err(error) => {
            warn_once(&format!(
                "can't read {PROFILES}: {error}; give clusterd access to securityfs"
            ));
            return Ok(());
        }
    };
    if *was_loaded && profiles.iter().any(|loaded| loaded == name) {
        return Ok(());
    }
    let Some(parser) = find_parser() else {
        warn_once("apparmor_parser is missing; install the package apparmor");
        return Ok(());
    };
    // Without this line, AppArmor 3 and later ignore rules for networks. Earlier ones lack the file.
    let abi = Path::new("/etc/apparmor.d/abi/3.0")
        .exists()
        .then_some("abi <abi/3.0>,\n");
    run_parser(&parser, &[abi.unwrap_or_default(), text].concat())
        .map_err(|error| format!("{}: {error}", parser.display()))?;
    *was_loaded = true;
    Ok(())
}

fn warn_once(reason: &str) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| tracing::warn!("can't load the AppArmor profile for containers: {reason}"));
}

fn find_parser() -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let dirs = env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    dirs.map(|dir| dir.join("apparmor_parser"))
        .find(|file| file.is_file())
}

fn run_parser(parser: &Path, text: &str) -> io::Result<()> {
    let mut child = Command::new(parser)
        .args(["--replace", "--skip-cache"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    // The profile fits into the pipe. A parser that fails early explains that better than the failed write.
    let written = child
        .stdin
        .take()
        .map(|mut input| input.write_all(text.as_bytes()));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!(
            "{}: {}",
            output.status,
            errors.trim()
        )));
    }
    written.unwrap_or(Ok(()))
}
