//! Additional processes in a running container. As in Docker, a process runs on when its client disconnects.

use super::attach::{Client, Streams, streams};
use crate::container::{Exec, ExecRequest, ExecState};
use crate::record::Status;
use crate::{Container, Engine, Error, Result, names};
use agent::shared::exec_user;
use runtime::logs::Stream;
use runtime::{ExecSession, TerminalSize};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Time for which a client can start an exec, or read its exit code.
const KEPT_FOR: Duration = Duration::from_secs(10 * 60);
/// Number of execs of a container above which the oldest idle ones are forgotten earlier.
const KEPT_MAX: usize = 1024;
/// Exit code of an exec that couldn't start, unless its program is missing.
const NOT_STARTED: i32 = 126;

impl Engine {
    /// Registers a process, and returns its id.
    pub async fn create_exec(&self, container: &Container, request: ExecRequest) -> Result<String> {
        check_can_exec(container)?;
        if request.spec.args.is_empty() {
            return Err(Error::Invalid("No exec command specified".into()));
        }
        if !request.user.is_empty() {
            // The start looks the user up again, because the container may change its files until then.
            let user = exec_user(&container.dir, &request.user, &mut Vec::new()).await;
            user.map_err(Error::Invalid)?;
        }
        let id = names::random_id();
        self.publish(
            container,
            &format!("exec_create: {}", request.spec.args.join(" ")),
            &[("execID", &id)],
        );
        let state = watch::Sender::new(ExecState::Created { at: Instant::now() });
        container.execs.send_modify(|execs| {
            let mut newer = execs.len();
            execs.retain(|exec| {
                newer -= 1;
                match exec.state() {
                    ExecState::Created { at } | ExecState::Exited { at, .. } => {
                        at.elapsed() < KEPT_FOR && newer < KEPT_MAX
                    }
                    _ => true,
                }
            });
            execs.push(Arc::new(Exec {
                id: id.clone(),
                request,
                state,
            }));
        });
        Ok(id)
    }

    pub fn find_exec(&self, id: &str) -> Result<(Arc<Container>, Arc<Exec>)> {
        let found = self.table().values().find_map(|container| {
            let exec = container
                .execs
                .borrow()
                .iter()
                .find(|exec| exec.id == id)?
                .clone();
            Some((container.clone(), exec))
        });
        found.ok_or_else(|| Error::NotFound(format!("No such exec instance: {id}")))
    }

    /// Starts a process. Its exit code is known when its output ends. A `detached` one has no streams, and outlives clusterd.
    pub async fn start_exec(
        &self,
        id: &str,
        detached: bool,
        size: Option<TerminalSize>,
    ) -> Result<Streams> {
        let (container, exec) = self.find_exec(id)?;
        check_can_exec(&container)?;
        let is_first = exec.state.send_if_modified(|state| {
            let is_new = matches!(state, ExecState::Created { .. });
            if is_new {
                *state = ExecState::Starting;
            }
            is_new
        });
        if !is_first {
            return Err(Error::Conflict(format!("exec {id} was started already")));
        }
        self.publish(
            &container,
            &format!("exec_start: {}", exec.request.spec.args.join(" ")),
            &[("execID", id)],
        );
        let (streams, mut client) = streams();
        match self
            .spawn_exec(&container, &exec.request, detached, size)
            .await
        {
            Ok(session) => {
                exec.state.send_replace(ExecState::Running {
                    pid: session.pid,
                    control: session.control(),
                });
                let engine = self.clone();
                support::task::spawn(async move {
                    let code = forward(session, &mut client, exec.request.stdin).await;
                    engine.end_exec(&container, &exec, code);
                });
            }
            Err((code, error)) => {
                self.end_exec(&container, &exec, code);
                if detached {
                    return Err(error);
                }
                // The queue is empty.
                let _ = client
                    .output
                    .try_send((Stream::Stderr, format!("{error}\r\n").into_bytes()));
            }
        }
        Ok(streams)
    }

    async fn spawn_exec(
        &self,
        container: &Container,
        request: &ExecRequest,
        detached: bool,
        size: Option<TerminalSize>,
    ) -> Result<ExecSession, (i32, Error)> {
        let mut spec = request.spec.clone();
        spec.terminal = spec.terminal.map(|first| size.unwrap_or(first));
        if !request.user.is_empty() {
            let user = exec_user(&container.dir, &request.user, &mut spec.env).await;
            spec.user = Some(user.map_err(|text| (NOT_STARTED, Error::Invalid(text)))?);
        }
        let started = match detached {
            true => {
                self.runtime()
                    .exec_detached(container.runtime_id(), spec)
                    .await
            }
            false => self.runtime().exec(container.runtime_id(), spec).await,
        };
        started.map_err(|error| match error {
            runtime::Error::Start { code, .. } => (code, error.into()),
            _ => (NOT_STARTED, error.into()),
        })
    }

    fn end_exec(&self, container: &Container, exec: &Exec, code: i32) {
        exec.state.send_replace(ExecState::Exited {
            code,
            at: Instant::now(),
        });
        self.publish(
            container,
            "exec_die",
            &[("execID", &exec.id), ("exitCode", &code.to_string())],
        );
    }
}

impl Exec {
    /// Sets the size of the process's terminal. Clients send it while the process starts, so this waits a little.
    pub async fn resize(&self, size: TerminalSize) -> Result<()> {
        let mut states = self.state.subscribe();
        let started = states.wait_for(|state| {
            matches!(state, ExecState::Running { .. } | ExecState::Exited { .. })
        });
        if tokio::time::timeout(Duration::from_secs(10), started)
            .await
            .is_err()
        {
            return Err(Error::Conflict(format!("exec {} was not started", self.id)));
        }
        if let ExecState::Running { control, .. } = self.state() {
            control.resize(size)?;
        }
        Ok(())
    }
}

fn check_can_exec(container: &Container) -> Result<()> {
    let record = container.running()?;
    match record.state.status {
        Status::Paused => Err(Error::Conflict(format!(
            "container {} is paused; unpause it first",
            record.name
        ))),
        _ => Ok(()),
    }
}

/// Copies the streams until the process has ended, and returns its exit code.
async fn forward(mut session: ExecSession, client: &mut Client, with_stdin: bool) -> i32 {
    let stdin = session.stdin.take().filter(|_| with_stdin);
    let (ended, sender) = (&CancellationToken::new(), &client.output);
    let input = ended.run_until_cancelled(async {
        if let Some(mut stdin) = stdin {
            while let Some(data) = client.input.recv().await
                && stdin.write_all(&data).await.is_ok()
            {}
        }
        client.input.close();
    });
    let output = |stream, mut pipe| async move {
        while let Some(data) = runtime::next_output(&mut pipe, ended.cancelled()).await {
            // Without a client, the output is discarded.
            let _ = sender.send((stream, data)).await;
        }
    };
    let (stdout, stderr) = (
        output(Stream::Stdout, session.stdout.take()),
        output(Stream::Stderr, session.stderr.take()),
    );
    let process = async {
        let code = session.wait().await;
        ended.cancel();
        code.unwrap_or(255)
    };
    tokio::join!(process, input, stdout, stderr).0
}
