//! Runs the command of a health check in a task's container.

use super::health::HealthProbe;
use super::task_state::ProbeResult;
use crate::node_context::NodeContext;
use api::model::TaskId;
use runtime::{ExecSession, ExecSpec, Runtime};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum length of the output that is kept, in bytes: its end.
const OUTPUT_MAX: usize = 4_096;
/// Maximum length of the output in a message, in characters.
const SHOWN_MAX: usize = 300;

/// Runs the checks of one container. A process that has joined the container starts the command each time.
#[derive(Debug, Default)]
pub struct Prober(Option<ExecSession>);

impl Prober {
    /// Runs a check once. A container that has just ended counts as a failure.
    pub(super) async fn run(
        &mut self,
        node: &NodeContext,
        task: TaskId,
        probe: &HealthProbe,
    ) -> ProbeResult {
        match self.check(&node.runtime, &task.to_string(), probe).await? {
            (0, _) => Ok(()),
            (code, output) => Err(match shown(&output) {
                output if output.is_empty() => format!("exit code {code}"),
                output => format!("exit code {code}: {output}"),
            }),
        }
    }

    /// Runs a check once in the container `id`. Returns its exit code and the end of its output, or why there is none.
    pub async fn check(
        &mut self,
        runtime: &Runtime,
        id: &str,
        probe: &HealthProbe,
    ) -> Result<(i32, Vec<u8>), String> {
        let check = async {
            let mut session = match self.0.take() {
                Some(session) => session,
                None => {
                    let spec = ExecSpec {
                        args: probe.command.clone(),
                        repeated: true,
                        ..ExecSpec::default()
                    };
                    let started = runtime.exec(id, spec).await;
                    started.map_err(|error| error.to_string())?
                }
            };
            let result = once(&mut session)
                .await
                .map_err(|error| error.to_string())?;
            // Kept for the next check. Otherwise it is dropped, which kills the command with all that it has started.
            self.0 = Some(session);
            Ok::<_, String>(result)
        };
        let limit = Duration::from_millis(probe.timeout_ms);
        match tokio::time::timeout(limit, check).await {
            Ok(result) => result,
            Err(_) => Err(format!("no result within {} ms", probe.timeout_ms)),
        }
    }
}

/// Starts the command and waits for its end. Returns its exit code and the end of its output.
async fn once(session: &mut ExecSession) -> io::Result<(i32, Vec<u8>)> {
    let ended = || io::Error::other("the container has ended");
    let requests = session.stdin.as_mut().ok_or_else(ended)?;
    let results = session.stdout.as_mut().ok_or_else(ended)?;
    let written = session.stderr.as_mut().ok_or_else(ended)?;
    // Written by processes that an earlier check has left behind.
    drop(runtime::written_output(written));
    requests.write_all(&[1]).await?;
    let (mut output, mut buffer) = (Vec::new(), [0; 1024]);
    let mut code = [0; 4];
    {
        let result = results.read_exact(&mut code);
        tokio::pin!(result);
        loop {
            tokio::select! {
                biased;
                result = &mut result => { result?; break }
                count = written.read(&mut buffer) => match count? {
                    0 => return Err(ended()),
                    count => add(&mut output, buffer.get(..count)),
                },
            }
        }
    }
    add(&mut output, Some(&runtime::written_output(written)));
    Ok((i32::from_le_bytes(code), output))
}

fn add(output: &mut Vec<u8>, more: Option<&[u8]>) {
    output.extend_from_slice(more.unwrap_or_default());
    let excess = output.len().saturating_sub(OUTPUT_MAX);
    output.drain(..excess);
}

/// Returns the output as one line for a message, without control characters.
fn shown(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let line = lines.collect::<Vec<_>>().join("; ");
    let printable = line.chars().filter(|c| !c.is_control());
    printable.take(SHOWN_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_becomes_one_line() {
        assert_eq!(shown(b"\n a\x1b[31m b \r\n\nc\n"), "a[31m b; c");
        let mut output = vec![b'x'; OUTPUT_MAX];
        add(&mut output, Some(b"end"));
        assert_eq!(output.len(), OUTPUT_MAX);
        assert!(output.ends_with(b"end"));
        assert_eq!(shown(&output).len(), SHOWN_MAX);
    }
}
