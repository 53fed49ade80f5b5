//! Shell scripts on the nodes of a lab.

use crate::{Builder, Lab, Node, paths, wait_for};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

pub const LIMIT: Duration = Duration::from_secs(90);
/// Settings of a service that waits, for `<<: *idle`.
pub const IDLE: &str =
    "x-idle: &idle {image: 'busybox:1', command: sleep 100000, stop_signal: SIGKILL}";

/// Shell on a node, in its `/srv`. `c` is short for `clusterctl`.
#[derive(Clone, Copy)]
pub struct Shell<'a>(pub Node<'a>);

impl Shell<'_> {
    pub fn run(self, script: &str) -> Result<crate::Output> {
        let mut output = self.0.run([
            "sh",
            "-ec",
            &format!("exec 2>&1; cd /srv; c() {{ clusterctl \"$@\"; }}; {script}"),
        ])?;
        // On a busy machine, any command may print this notice.
        let lines = output.stdout.split_inclusive('\n');
        let kept = lines.filter(|line| !line.contains("waiting for a reply from a manager;"));
        output.stdout = kept.collect();
        Ok(output)
    }

    /// Returns both outputs of a script that must succeed.
    pub fn ok(self, script: &str) -> Result<String> {
        Ok(self.run(script)?.checked()?.stdout.trim().to_owned())
    }

    pub fn prints(self, script: &str, part: &str) -> Result<()> {
        contains(&self.ok(script)?, &[part])
    }

    pub fn prints_soon(self, script: &str, part: &str) -> Result<()> {
        wait_for(script, LIMIT, || self.prints(script, part).map(|()| true))
    }

    pub fn fails(self, script: &str, part: &str) -> Result<()> {
        let output = self.run(script)?;
        ensure!(!output.success(), "{output:?}");
        contains(&output.stdout, &[part])
    }

    /// Writes `/srv/compose.yml`.
    pub fn write(self, compose: &str) -> Result<()> {
        self.ok(&format!("cat >compose.yml <<'END'\n{IDLE}\n{compose}\nEND"))
            .map(drop)
    }

    /// Deploys the stack `s`.
    pub fn deploy(self, compose: &str) -> Result<String> {
        self.write(compose)?;
        self.ok("c deploy s")
    }

    /// Runs a script whose last command must be refused for lack of consent, and then the command that the refusal prints.
    /// Returns the output of that.
    pub fn consents(self, script: &str, id: &str) -> Result<String> {
        let refusal = self.run(script)?;
        ensure!(!refusal.success(), "{refusal:?}");
        let command = refusal.stdout.lines().last().unwrap_or_default();
        contains(command, &[&format!("--accept {id}")]).context(refusal.stdout.clone())?;
        self.ok(command)
    }

    /// Deploys the stack `s` with an effect that needs consent.
    pub fn deploy_with_consent(self, compose: &str, id: &str) -> Result<String> {
        self.write(compose)?;
        self.consents("c deploy s", id)
    }

    /// Waits until a service has a running task on a node.
    pub fn runs_on(self, service: &str, node: &str) -> Result<()> {
        let filter =
            r#".[] | select(.desired == "running" and .status.state == "running").hostname"#;
        self.prints_soon(
            &format!("c service ps --format json {service} | jq -r '{filter}'"),
            node,
        )
    }

    /// Waits until a task of a service has this message.
    pub fn waits(self, service: &str, message: &str) -> Result<()> {
        self.prints_soon(
            &format!("c service ps --format json {service} | jq -r '.[].status.message'"),
            message,
        )
    }
}

pub fn contains(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "no {part:?} in:\n{text}");
    }
    Ok(())
}

/// Runs a scenario in a lab of `N` nodes, the first of which has the image `busybox:1`.
pub fn in_lab<const N: usize>(
    managers: usize,
    scenario: impl FnOnce([Shell<'_>; N]) -> Result<()>,
) {
    in_lab_of(Lab::builder().managers(managers), scenario);
}

/// Does the same as [`in_lab`], with a file system for each node.
pub fn on_own_disks<const N: usize>(
    managers: usize,
    scenario: impl FnOnce([Shell<'_>; N]) -> Result<()>,
) {
    in_lab_of(Lab::builder().managers(managers).own_disks(), scenario);
}

/// Does the same as [`in_lab`], with further options.
pub fn in_lab_of<const N: usize>(
    builder: Builder,
    scenario: impl FnOnce([Shell<'_>; N]) -> Result<()>,
) {
    let lab = builder.nodes(N).up().expect("a lab");
    let shells = std::array::from_fn(|index| Shell(lab.node(index + 1)));
    let load = format!(
        "c image load -i '{}'",
        paths::image("busybox").expect("the image").display()
    );
    lab.passes(shells[0].ok(&load).and_then(|_| scenario(shells)));
}
