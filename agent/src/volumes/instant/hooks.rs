//! Commands that run in a service's container: before and after a copy, or as a dump.

use super::InstantError;
use api::model::ServiceId;
use futures_util::FutureExt;
use runtime::{ContainerState, ExecSession, RepeatedCommand, Runtime};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Longest wait for a container that is being replaced.
pub(super) const CONTAINER_WAIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
/// File in a staging folder with the commands that must still run.
const PENDING: &str = "after.json";
/// Number of characters from the end of a command's output that a message shows.
const SHOWN_MAX: usize = 300;
/// Exit code after SIGKILL.
const KILLED: i32 = 128 + libc::SIGKILL;

/// A command in one container of a service on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hook {
    pub service: ServiceId,
    /// Program and arguments.
    pub command: Vec<String>,
    pub timeout: Duration,
    /// True if the service writes to a source. The command then runs only in a replica that does.
    pub is_writer: bool,
    /// Folders of the sources, in the order of the request. [`super::Instants::take`] sets them.
    pub folders: Vec<PathBuf>,
}

impl Hook {
    /// Returns the containers in which the command may run. Writers of an earlier folder take precedence.
    async fn candidates(&self, runtime: &Runtime) -> Result<Vec<ContainerState>, InstantError> {
        let own = |mut containers: Vec<ContainerState>| {
            containers
                .retain(|it| it.pid.is_some() && it.exit.is_none() && is_of(it, self.service));
            containers
        };
        if !self.is_writer {
            return Ok(own(runtime.list().await?));
        }
        for folder in &self.folders {
            let writers = own(runtime.writers(std::slice::from_ref(folder)).await?);
            if !writers.is_empty() {
                return Ok(writers);
            }
        }
        Ok(Vec::new())
    }

    /// Returns the program. The arguments may contain a password.
    fn program(&self) -> String {
        self.command.first().cloned().unwrap_or_default()
    }

    pub(super) fn failed(&self, reason: String) -> InstantError {
        let program = self.program();
        InstantError::Command { program, reason }
    }

    /// Returns the id of the command's container, after at most `wait` for one.
    pub(super) async fn container(
        &self,
        runtime: &Runtime,
        wait: Duration,
    ) -> Result<String, InstantError> {
        let until = Instant::now() + wait;
        loop {
            let running = self.candidates(runtime).await?.into_iter();
            // The oldest, so that the commands before and after a copy run in the same one.
            match running.min_by_key(|container| container.started_at_ms) {
                Some(container) => return Ok(container.id),
                None if Instant::now() >= until => {
                    let program = self.program();
                    return Err(InstantError::NoContainer { program });
                }
                None => sleep(POLL).await,
            }
        }
    }

    /// Runs the command, after at most `wait` for a container. The processes that it has started end with it.
    pub(super) async fn run(&self, runtime: &Runtime, wait: Duration) -> Result<(), InstantError> {
        let id = self.container(runtime, wait).await?;
        let mut command = RepeatedCommand::default();
        let run = command.run(runtime, &id, &self.command);
        let (ended, _) = runtime
            .timeout_outside_freezes(&id, self.timeout, run)
            .await;
        self.judge(ended)
    }

    /// Waits for the end of the command that [`super::Instants::start`] has started. The caller reads its standard output.
    pub async fn finish(&self, mut session: ExecSession) -> Result<(), InstantError> {
        let (mut errors, mut tail) = (session.stderr.take(), Vec::new());
        let ended = session.wait().map(|code| code.map_err(Arc::new)).shared();
        let run = async {
            while let Some(more) = runtime::next_output(&mut errors, ended.clone()).await {
                tail.extend(more);
                tail.drain(..tail.len().saturating_sub(4 * SHOWN_MAX));
            }
            ended.await.map(|code| (code, tail))
        };
        self.judge(timeout(self.timeout, run).await.ok())
    }

    /// `ended` has the exit code and the end of the output, or is `None` after the time limit.
    fn judge(
        &self,
        ended: Option<Result<(i32, Vec<u8>), impl ToString>>,
    ) -> Result<(), InstantError> {
        Err(self.failed(match ended {
            Some(Ok((0, _))) => return Ok(()),
            Some(Ok((KILLED, output))) => format!(
                "it was killed, most likely for lack of memory{}",
                shown(&output)
            ),
            Some(Ok((code, output))) => format!("exit code {code}{}", shown(&output)),
            Some(Err(error)) => error.to_string(),
            None => format!(
                "it has not ended within {:?}; raise its time limit",
                self.timeout
            ),
        }))
    }
}

/// Returns true for the container of one of a service's tasks.
pub(crate) fn is_of(container: &ContainerState, service: ServiceId) -> bool {
    container.labels.get("service") == Some(&service.to_string())
}

/// Runs all commands, also after a failure, and returns the first failure.
pub(super) async fn run_all(runtime: &Runtime, hooks: &[Hook], wait: Duration) -> Option<String> {
    let mut first = None;
    for hook in hooks {
        if let Err(error) = hook.run(runtime, wait).await {
            tracing::warn!(service = %hook.service, %error, "a command after a copy of volumes failed");
            first.get_or_insert(error.to_string());
        }
    }
    first
}

/// Records commands for the next daemon, in case this one ends before it has run them. Blocks.
pub(super) fn save_pending(dir: &Path, hooks: &[Hook]) -> Result<(), InstantError> {
    if hooks.is_empty() {
        return Ok(());
    }
    let path = dir.join(PENDING);
    let json = serde_json::to_vec(hooks).map_err(io::Error::from);
    json.and_then(|json| support::atomic_file::write(&path, &json))
        .map_err(|error| InstantError::Io(format!("the commands to {}", path.display()), error))
}

pub(super) fn load_pending(dir: &Path) -> Vec<Hook> {
    let json = fs::read(dir.join(PENDING)).unwrap_or_default();
    serde_json::from_slice(&json).unwrap_or_default()
}

pub(super) fn forget_pending(dir: &Path) {
    // Usually there is none.
    let _ = fs::remove_file(dir.join(PENDING));
}

/// Returns the end of the output as a suffix for a message, in one line.
pub(crate) fn shown(output: &[u8]) -> String {
    let text = api::text::inert(&String::from_utf8_lossy(output).replace(char::is_control, " "));
    let text = text.trim();
    let start = text.char_indices().rev().take(SHOWN_MAX).last();
    start.map_or_else(String::new, |(start, _)| format!(": {}", &text[start..]))
}
