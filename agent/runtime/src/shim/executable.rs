//! Search for a container's program. Runs in the container, as its user and with its capabilities, so the kernel decides what
//! may be executed.
//!
//! [`super::start_error::exit_code`] derives 126 and 127 from the words of these errors.

use crate::oci::Spec;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, execvp, faccessat, geteuid};
use std::ffi::CString;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Directories that the C library searches if the environment has no `PATH`.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// Checks that the process's program exists and may be executed. Returns the reason if not.
pub(super) fn check(spec: &Spec) -> Result<(), String> {
    let name = args(spec).first().ok_or("there is nothing to run")?;
    let env = spec.process().iter().flat_map(|p| p.env().iter().flatten());
    let search_path = env.rev().find_map(|entry| entry.strip_prefix("PATH="));
    let search_path = search_path.unwrap_or(DEFAULT_PATH);
    let is_path = name.contains('/');
    let candidates: Vec<PathBuf> = match is_path {
        true => vec![name.into()],
        false => {
            let dirs = search_path.split(':');
            dirs.map(|dir| Path::new(dir).join(name)).collect()
        }
    };
    let mut first_refusal = None;
    for path in candidates {
        let why = match fs::metadata(&path) {
            Ok(file) if !file.is_file() => "permission denied: it is not a file".to_owned(),
            Ok(file) => match faccessat(AT_FDCWD, &path, AccessFlags::X_OK, AtFlags::AT_EACCESS) {
                Err(Errno::EACCES) => denied(&file),
                // After any other error, the execution itself decides.
                _ => return Ok(()),
            },
            Err(error) if is_path => error.to_string(),
            Err(_) => continue,
        };
        first_refusal.get_or_insert(format!("can't execute {}: {why}", path.display()));
    }
    Err(first_refusal
        .unwrap_or_else(|| format!("executable '{name}' not found in $PATH ({search_path})")))
}

/// Explains why the kernel doesn't let this process execute a file.
fn denied(file: &fs::Metadata) -> String {
    let cure = match file.mode() & 0o111 {
        0 => "make it executable with chmod +x",
        0o111 => "move it to a file system that is not mounted with noexec",
        _ => "change its mode, or run it as its owner",
    };
    format!(
        "permission denied for user {}: the file has mode {:04o} and owner {}:{}; {cure}",
        geteuid(),
        file.mode() & 0o7777,
        file.uid(),
        file.gid()
    )
}

/// Executes the process's program, after [`check`]. Returns only if that fails, with the reason.
pub(super) fn execute(spec: &Spec) -> String {
    let args = args(spec).iter().map(|arg| CString::new(arg.as_str()));
    let args = args.collect::<Result<Vec<_>, _>>().unwrap_or_default();
    let Some(program) = args.first() else {
        return "there is nothing to run".to_owned();
    };
    let Err(error) = execvp(program, &args);
    let hint = match error {
        Errno::ENOENT => {
            "; the container lacks the program's loader, or the interpreter in its first line, which must not end with CR LF"
        }
        Errno::ENOEXEC => {
            "; the program may be for another processor than this node's, so compare the image's architecture with the node's"
        }
        _ => "",
    };
    let name = program.to_string_lossy();
    format!("can't execute {name}: {}{hint}", error.desc())
}

fn args(spec: &Spec) -> &[String] {
    let args = spec.process().as_ref().and_then(|p| p.args().as_deref());
    args.unwrap_or_default()
}
