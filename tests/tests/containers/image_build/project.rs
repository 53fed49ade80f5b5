//! A folder with a Dockerfile, and commands that run in it on node1.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node};
use std::fs;
use tempfile::TempDir;

pub struct Project<'a> {
    pub node: Node<'a>,
    dir: TempDir,
}

impl<'a> Project<'a> {
    pub fn new(lab: &'a Lab, dockerfile: &str) -> Result<Self> {
        let project = Self {
            node: lab.node(1),
            dir: tempfile::tempdir()?,
        };
        project.write("Dockerfile", dockerfile)?;
        Ok(project)
    }

    pub fn write(&self, name: &str, content: &str) -> Result<()> {
        Ok(fs::write(self.dir.path().join(name), content)?)
    }

    /// Returns the command that runs a script in the folder.
    pub fn shell(&self, script: &str) -> [String; 3] {
        let script = format!(
            "cd '{}'; umask 022; export DOCKER_BUILDKIT=0; {script}",
            self.dir.path().display()
        );
        ["sh".into(), "-ec".into(), script]
    }

    /// Runs a script that must succeed, and returns its standard output.
    pub fn run(&self, script: &str) -> Result<String> {
        Ok(self.node.run_ok(self.shell(script))?.trim().into())
    }

    /// Runs a command that must fail and print `expected`.
    pub fn fails(&self, command: &str, expected: &str) -> Result<()> {
        let output = self.run(&format!("! {command} 2>&1"))?;
        ensure!(
            output.contains(expected),
            "expected {expected:?} in:\n{output}"
        );
        Ok(())
    }
}
