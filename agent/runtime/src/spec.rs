//! Input of the runtime: containers and exec processes, with their validation.

use crate::error::{Error, Result};
use crate::lease::{BootMs, LeaseTerms};
use crate::log_output::LogOutput;
use crate::oci;
use crate::seccomp::SeccompFilter;
use crate::signal::Signal;
use crate::terminal::TerminalSize;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Parent cgroup of containers that have no other one.
pub(crate) const CGROUP_PARENT: &str = "clusterd";
/// Name of the shims' cgroup below [`CGROUP_PARENT`].
pub(crate) const SHIMS_CGROUP: &str = "shims";
/// Maximum length of a container id, which names directories and cgroups.
const ID_LEN_MAX: usize = 64;
/// Maximum number of files of one log.
pub(crate) const LOG_FILES_MAX: u32 = 1000;
/// Minimum memory limit in bytes with which a process can start.
const MEMORY_MIN: i64 = 6 << 20;

/// Settings that the shim applies to a container. Everything inside the container is in its OCI configuration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// Name of the run directory: letters, digits, `_`, `-`, `.`.
    pub id: String,
    /// Name of the cgroup, by the same rules; `id` if `None`.
    #[serde(default)]
    pub cgroup_name: Option<String>,
    /// Signal that [`crate::Runtime::stop`] sends first; SIGTERM if `None`.
    pub stop_signal: Option<Signal>,
    /// Time in milliseconds between the stop signal and SIGKILL when the machine shuts down; 10 s if `None`.
    #[serde(default)]
    pub stop_grace_ms: Option<u64>,
    /// Destination of the container's output.
    pub log: LogConfig,
    /// Labels that [`crate::Runtime::list`] returns with the container.
    pub labels: BTreeMap<String, String>,
    /// Lease without which the container must not run. `None`: it runs without a lease.
    #[serde(default)]
    pub lease: Option<LeaseTerms>,
    /// Time after which the container must not start: the lease on which the start was decided has then expired, and the
    /// task may have been assigned to another node.
    #[serde(default, rename = "begin_before_ms")]
    pub start_deadline: Option<BootMs>,
    /// Gives the first process a terminal. Its output is logged as standard output.
    #[serde(default)]
    pub tty: bool,
    /// Size of the terminal at the start.
    #[serde(default)]
    pub terminal_size: TerminalSize,
    /// Leaves line ends as they are. Otherwise a terminal adds no carriage returns, and the log's last line gets an end.
    #[serde(default)]
    pub raw_output: bool,
    /// Keeps the standard input of the first process open. Without it, and without a terminal, it is empty.
    #[serde(default)]
    pub stdin_open: bool,
    /// Runs an init process that passes signals on to the container's program and reaps orphans.
    #[serde(default)]
    pub init: bool,
    /// Filter for the system calls of all processes in the container. `None` allows everything.
    #[serde(default)]
    pub seccomp: Option<SeccompFilter>,
    /// Cgroup of the node under which the container's is created, such as `/backup`. `None` for the runtime's own.
    #[serde(default)]
    pub cgroup_parent: Option<String>,
    /// Lets processes wait instead of killing one when the container reaches its memory limit. Only with cgroup v1.
    #[serde(default)]
    pub oom_kill_disable: bool,
    /// Folders for which the shim finds out whether the container writes to a file there.
    #[serde(default)]
    pub write_watch: Option<WriteWatch>,
}

/// Watch over the writes of one container. It doesn't see deletions, renames, new links, or `truncate` by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteWatch {
    /// Folders and files of the node that the container mounts.
    pub sources: Vec<PathBuf>,
    /// File that the shim removes before the container runs, and creates at its end if it has opened no file for writing.
    pub marker: PathBuf,
}

impl ContainerSpec {
    /// Creates a specification with a default log, and without labels or a lease.
    pub fn new(id: impl Into<String>, log: impl Into<PathBuf>) -> Self {
        Self {
            id: id.into(),
            cgroup_name: None,
            stop_signal: None,
            stop_grace_ms: None,
            log: LogConfig::new(log),
            labels: BTreeMap::new(),
            lease: None,
            start_deadline: None,
            tty: false,
            terminal_size: TerminalSize::default(),
            raw_output: false,
            stdin_open: false,
            init: false,
            seccomp: None,
            cgroup_parent: None,
            oom_kill_disable: false,
            write_watch: None,
        }
    }

    /// Returns the path of the container's cgroup below the root of each hierarchy, without a leading slash.
    pub(crate) fn cgroup(&self) -> String {
        let parent = self.cgroup_parent.as_deref().unwrap_or(CGROUP_PARENT);
        format!("{}/{}", parent.trim_matches('/'), self.cgroup_name())
    }

    /// Returns the last component of that path.
    pub(crate) fn cgroup_name(&self) -> &str {
        self.cgroup_name.as_deref().unwrap_or(&self.id)
    }
}

/// Log file of a container, with its rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogConfig {
    /// Path of the current file. Older files are `<path>.1` (newest) to `<path>.N`.
    pub path: PathBuf,
    /// Maximum size of a file. The log is rotated before a file grows larger.
    pub max_bytes: u64,
    /// Number of files to keep, the current one included; from 1 to 1000.
    pub max_files: u32,
    /// Other destination of the output.
    #[serde(default)]
    pub output: LogOutput,
}

impl LogConfig {
    /// Creates a configuration that keeps 3 files of 10 MiB.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            max_bytes: 10 * 1024 * 1024,
            max_files: 3,
            output: LogOutput::File,
        }
    }
}

/// User and groups of a process, by number. The caller resolves names in the image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
    /// Supplementary groups.
    pub additional_gids: Vec<u32>,
}

/// An additional process in a running container. Other settings are those of the container's first process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecSpec {
    /// Command and arguments.
    pub args: Vec<String>,
    /// `KEY=value` entries, which override the container's.
    pub env: Vec<String>,
    /// Working directory; the container's if `None`.
    pub cwd: Option<PathBuf>,
    /// User; the container's if `None`.
    pub user: Option<User>,
    /// Capabilities that the process can have at most; the container's if `None`.
    #[serde(default)]
    pub capabilities: Option<oci::Capabilities>,
    /// Size of the process's terminal. `None`: it has pipes instead of a terminal.
    #[serde(default)]
    pub terminal: Option<TerminalSize>,
    /// Starts the program anew for each byte on the standard input. Only for [`crate::RepeatedCommand`].
    #[serde(default)]
    pub repeated: bool,
    /// Lets the process yield CPU time and memory to the container's other ones.
    #[serde(default)]
    pub background: bool,
}

/// Refuses an id that can't name a directory and a cgroup.
pub(crate) fn validate_id(id: &str) -> Result<()> {
    let why = if id.is_empty() {
        "it is empty"
    } else if id.len() > ID_LEN_MAX {
        "it is longer than 64 bytes"
    } else if !id.as_bytes()[0].is_ascii_alphanumeric() {
        "it must begin with a letter or a digit"
    } else if !id
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))
    {
        "only letters, digits, '_', '-' and '.' are allowed"
    } else {
        return Ok(());
    };
    Err(Error::InvalidId {
        id: id.to_owned(),
        why,
    })
}

/// Checks a container as far as possible without using the machine.
pub(crate) fn validate(spec: &ContainerSpec, config: &oci::Spec) -> Result<()> {
    validate_id(&spec.id)?;
    validate_id(spec.cgroup_name())?;
    let refuse = |field, why: String| {
        Err(Error::InvalidSpec {
            id: spec.id.clone(),
            field,
            why,
        })
    };
    let rootfs = config.root().as_ref().map(oci::Root::path);
    if rootfs.is_none_or(|path| !path.is_absolute()) {
        let path = rootfs.cloned().unwrap_or_default();
        return refuse(
            "rootfs",
            format!("{} is not an absolute path", path.display()),
        );
    }
    if !spec.log.path.is_absolute() || spec.log.path.file_name().is_none() {
        return refuse(
            "log",
            format!("{} is not an absolute file path", spec.log.path.display()),
        );
    }
    if !(1..=LOG_FILES_MAX).contains(&spec.log.max_files) || spec.log.max_bytes < 4096 {
        return refuse(
            "log",
            format!("1 to {LOG_FILES_MAX} files of at least 4096 bytes are possible"),
        );
    }
    for mount in config.mounts().iter().flatten() {
        if !mount.destination().is_absolute() {
            return refuse(
                "mounts",
                format!("target {} is not absolute", mount.destination().display()),
            );
        }
        if let (Some("bind"), Some(source)) = (mount.typ().as_deref(), mount.source())
            && !source.is_absolute()
        {
            return refuse(
                "mounts",
                format!("source {} is not absolute", source.display()),
            );
        }
    }
    let parent = spec.cgroup_parent.as_deref().unwrap_or(CGROUP_PARENT);
    let is_plain = |part: &str| !matches!(part, "" | "." | "..");
    if !parent.trim_matches('/').split('/').all(is_plain) {
        return refuse(
            "cgroup_parent",
            format!("{parent:?} is not a path of a cgroup"),
        );
    }
    let resources = config.linux().as_ref().and_then(|l| l.resources().as_ref());
    let memory = resources.and_then(|r| r.memory().as_ref()?.limit());
    if memory.is_some_and(|bytes| bytes < MEMORY_MIN) {
        return refuse(
            "memory limit",
            "a process needs at least 6 MiB to start".to_owned(),
        );
    }
    let Some(process) = config.process() else {
        return refuse("command", "there is nothing to run".to_owned());
    };
    let args = process.args().as_deref().unwrap_or_default();
    let env = process.env().as_deref().unwrap_or_default();
    validate_process(&spec.id, args, env, process.cwd())
}

/// Checks the settings that a container's first process and an exec process have in common.
pub(crate) fn validate_process(
    id: &str,
    args: &[String],
    env: &[String],
    cwd: &Path,
) -> Result<()> {
    let refuse = |field, why: String| {
        Err(Error::InvalidSpec {
            id: id.to_owned(),
            field,
            why,
        })
    };
    if args.first().is_none_or(|program| program.is_empty()) {
        return refuse("command", "there is nothing to run".to_owned());
    }
    if let Some(arg) = args.iter().find(|a| a.contains('\0')) {
        return refuse("command", format!("{arg:?} contains a NUL byte"));
    }
    for entry in env {
        match entry.split_once('=') {
            Some((key, _)) if !key.is_empty() && !entry.contains('\0') => {}
            _ => return refuse("environment", format!("{entry:?} is not KEY=value")),
        }
    }
    if !cwd.is_absolute() {
        return refuse(
            "working directory",
            format!("{} is not an absolute path", cwd.display()),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn valid() -> (ContainerSpec, Value) {
        let config = json!({
            "ociVersion": "1.0.2",
            "root": { "path": "/r" },
            "process": { "user": { "uid": 0, "gid": 0 }, "args": ["/bin/true"], "env": [], "cwd": "/" },
            "mounts": [],
            "linux": { "resources": {} },
        });
        (ContainerSpec::new("t1", "/log/t1.log"), config)
    }

    fn check(spec: &ContainerSpec, config: Value) -> Result<()> {
        validate(spec, &serde_json::from_value(config).unwrap())
    }

    #[test]
    fn a_valid_spec_is_accepted() {
        let (spec, config) = valid();
        check(&spec, config).unwrap();
    }

    #[test]
    fn ids_that_are_unsafe_as_file_names_are_refused() {
        for id in [
            "",
            ".",
            "..",
            "a/b",
            "-x",
            ".tmp",
            "a b",
            "ä",
            &"x".repeat(65),
        ] {
            assert!(validate_id(id).is_err(), "{id:?}");
        }
        for id in ["a", "A1", "shop_web.1.x9-z"] {
            validate_id(id).unwrap();
        }
    }

    #[test]
    fn a_refusal_names_the_container_and_the_invalid_field() {
        type Spoil = fn(&mut ContainerSpec, &mut Value);
        let cases: [(&str, Spoil); 10] = [
            ("command", |_, c| c["process"]["args"] = json!([])),
            ("command", |_, c| c["process"]["args"] = json!(["a\0b"])),
            ("environment", |_, c| {
                c["process"]["env"] = json!(["NOEQUALS"])
            }),
            ("environment", |_, c| c["process"]["env"] = json!(["=x"])),
            ("working directory", |_, c| {
                c["process"]["cwd"] = json!("tmp")
            }),
            ("rootfs", |_, c| c["root"]["path"] = json!("r")),
            ("log", |s, _| s.log.max_files = 0),
            ("mounts", |_, c| {
                c["mounts"] = json!([{ "destination": "a" }])
            }),
            ("mounts", |_, c| {
                c["mounts"] = json!([{ "destination": "/a", "type": "bind", "source": "b" }]);
            }),
            ("memory limit", |_, c| {
                c["linux"]["resources"]["memory"] = json!({ "limit": 4096 });
            }),
        ];
        for (field, spoil) in cases {
            let (mut spec, mut config) = valid();
            spoil(&mut spec, &mut config);
            let text = check(&spec, config).unwrap_err().to_string();
            assert!(text.contains(field) && text.contains("t1"), "{text}");
        }
    }
}
