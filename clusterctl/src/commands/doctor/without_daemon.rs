//! Diagnosis when clusterd can't be reached. On this machine, `clusterd check` makes the checks that need no daemon.

use crate::exit::one_line;
use crate::host::Host;
use anyhow::{Context, Result, ensure};
use api::advice;
use api::model::{Diagnosis, FindingKind, Message, Severity, Subject};
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use tokio::process::Command;

/// Returns the diagnosis for a connection to `host` that has failed with `error`. `name` is the host as it was given.
pub async fn diagnose(name: &str, host: &Host, error: &anyhow::Error) -> Diagnosis {
    let is_absent = |error: std::io::Error| {
        matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::ConnectionRefused
        )
    };
    let unreachable = |object: Subject, cure: Message| {
        let fault = object.finding(
            Severity::Fault,
            FindingKind::DaemonUnreachable,
            one_line(error),
            cure,
        );
        (fault, Err(anyhow::anyhow!("clusterd can't be reached")))
    };
    let (fault, checked) = match host {
        Host::Socket(path) if UnixStream::connect(path).is_err_and(is_absent) => (
            api::findings::cures::stopped_daemon(
                &this_machine(),
                &path.display().to_string(),
                crate::host::has_daemon(),
            ),
            check().await,
        ),
        // The daemon may run, and its ports would count as taken.
        Host::Socket(_) => unreachable(this_machine(), advice!("run {command}" => doctor().sudo())),
        Host::Ssh(_) => unreachable(
            Subject::machine(name),
            advice!("log in to that machine, and run {command}" => doctor().sudo()),
        ),
    };
    let mut diagnosis = checked.unwrap_or_else(|error| Diagnosis {
        findings: vec![fault.object.not_checked(
            format!("the machine was not checked: {}", one_line(&error)),
            "repeat this command when clusterd can be reached",
        )],
        ..Diagnosis::default()
    });

    diagnosis.findings.insert(0, fault);
    diagnosis.findings.push(Subject::cluster().not_checked(
        "other nodes and the network to them were not checked: clusterd can't be reached",
        "run this command on a manager whose clusterd runs",
    ));
    diagnosis
}

fn this_machine() -> Subject {
    let name = nix::unistd::gethostname().unwrap_or_default();
    Subject::machine(&name.to_string_lossy())
}

/// Runs the clusterd beside this program, or else the one on the `PATH`.
async fn check() -> Result<Diagnosis> {
    let beside = std::env::current_exe().map(|own| own.with_file_name("clusterd"));
    let program = beside.ok().filter(|path| path.exists());
    let program = program.unwrap_or_else(|| PathBuf::from("clusterd"));
    let output = Command::new(&program).arg("check").output().await;
    let output = output.with_context(|| format!("can't run {}", program.display()))?;
    let message = String::from_utf8_lossy(&output.stderr);
    let message = message.lines().next().unwrap_or_default();
    ensure!(
        output.status.success(),
        "`clusterd check` failed: {message}"
    );
    serde_json::from_slice(&output.stdout).context("can't read the output of `clusterd check`")
}
