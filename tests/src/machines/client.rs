//! The user's computer: it has `clusterctl` and `clusterd` in its `PATH`, runs no daemon, and has its own key and contexts.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, Result};
use serde_json::Value;

use super::files;
use crate::{Lab, Output, lab::enter, run};

/// Longest time of one script.
pub(super) const LIMIT: Duration = Duration::from_secs(600);

/// The computer from which the machines are used.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    lab: &'a Lab,
}

impl<'a> Client<'a> {
    pub(super) fn new(lab: &'a Lab) -> Self {
        Self { lab }
    }

    /// Returns the user's home folder, in which scripts start. It has `key`, `known_hosts` and `ssh_config`.
    pub fn home(self) -> Result<PathBuf> {
        let host = self.lab.neighbour()?.name();
        Ok(self.lab.record().node_dir(host)?.join("home"))
    }

    /// Creates the key, and an `ssh` that reads no file of the user who runs the tests.
    pub(super) fn create_files(self) -> Result<()> {
        let home = self.home()?;
        let shown = home.display();
        let config = format!(
            "User root\nIdentityFile {shown}/key\nIdentitiesOnly yes\nIdentityAgent none\n\
             UserKnownHostsFile {shown}/known_hosts\nGlobalKnownHostsFile /dev/null\n\
             # The default takes a tenth of a second of processor time.\nKexAlgorithms curve25519-sha256\n"
        );
        fs::write(home.join("ssh_config"), config)?;
        self.ok(r#"
            ssh-keygen -q -t ed25519 -N '' -f key
            real=$(command -v ssh)
            mkdir bin
            printf '#!/bin/sh\nexec %s -F "%s/ssh_config" "$@"\n' "$real" "$HOME" >bin/ssh
            chmod +x bin/ssh"#)
            .map(drop)
    }

    /// Returns a command that runs on the client, without a terminal on which ssh could ask.
    pub fn command(self, words: &[&str]) -> Result<Command> {
        let home = self.home()?;
        let mut path = home.join("bin").into_os_string();
        path.push(":");
        path.push(enter::path(&files::binaries()?));
        let words = ["setsid", "--wait", "env", "-C"]
            .into_iter()
            .chain(home.to_str())
            .chain(words.iter().copied());
        let mut command = self.lab.neighbour()?.command(words)?;
        command.env_clear().env("PATH", path);
        command.env("HOME", &home).env("TMPDIR", &home);
        Ok(command)
    }

    /// Runs a shell script, which ends at the first command that fails. A failed script is not an error.
    pub fn run(self, script: &str) -> Result<Output> {
        run::with_timeout(&mut self.command(&["sh", "-ec", script])?, b"", LIMIT)
    }

    /// Runs a script that must succeed, and returns its trimmed standard output.
    pub fn ok(self, script: &str) -> Result<String> {
        Ok(self.run(script)?.checked()?.stdout.trim().to_owned())
    }

    /// Runs a script that must succeed and print JSON.
    pub fn json(self, script: &str) -> Result<Value> {
        let text = self.ok(script)?;
        serde_json::from_str(&text)
            .with_context(|| format!("`{script}` printed invalid JSON:\n{text}"))
    }
}
