//! Commands that run again and again in a container, such as health checks.

use crate::client::Runtime;
use crate::error::{IoContext, Result};
use crate::exec::{ExecSession, written_output};
use crate::shim_protocol::RunResult;
use crate::spec::ExecSpec;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum length of the output that is kept, in bytes: its end.
const OUTPUT_MAX: usize = 4_096;

/// Runs one command in one container again and again. A process that has joined the container starts it each time.
///
/// All processes of a run are killed and reaped when the command ends, when the run is cancelled, and when the daemon ends.
#[derive(Debug, Default)]
pub struct RepeatedCommand {
    session: Option<ExecSession>,
    output: Vec<u8>,
}

impl RepeatedCommand {
    /// Runs the command once. Returns its exit code and the end of its output. `id` and `args` must be the same in each call.
    ///
    /// # Errors
    /// Like [`Runtime::exec`], and when the container ends meanwhile.
    pub async fn run(
        &mut self,
        runtime: &Runtime,
        id: &str,
        args: &[String],
    ) -> Result<(i32, Vec<u8>)> {
        self.output.clear();
        // Dropping the session kills what the command has started.
        let mut session = match self.session.take() {
            Some(session) => session,
            None => {
                let spec = ExecSpec {
                    args: args.to_vec(),
                    repeated: true,
                    ..ExecSpec::default()
                };
                runtime.exec(id, spec).await?
            }
        };
        let result = run_once(&mut session, &mut self.output)
            .await
            .context(|| format!("container {id} has ended, or the command's parent was killed"))?;
        if !result.has_leftovers {
            self.session = Some(session);
        }
        Ok((result.code, self.take_output()))
    }

    /// Returns the end of the output that a cancelled run has written.
    pub fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }
}

async fn run_once(session: &mut ExecSession, output: &mut Vec<u8>) -> io::Result<RunResult> {
    let ended = || io::Error::from(io::ErrorKind::UnexpectedEof);
    let requests = session.stdin.as_mut().ok_or_else(ended)?;
    let results = session.stdout.as_mut().ok_or_else(ended)?;
    let written = session.stderr.as_mut().ok_or_else(ended)?;
    requests.write_all(&[1]).await?;
    let mut buffer = [0; 1024];
    let mut result = [0; 2];
    {
        let read = results.read_exact(&mut result);
        tokio::pin!(read);
        loop {
            tokio::select! {
                biased;
                read = &mut read => { read?; break }
                count = written.read(&mut buffer) => match count? {
                    0 => return Err(ended()),
                    count => add(output, buffer.get(..count).unwrap_or_default()),
                },
            }
        }
    }
    add(output, &written_output(written));
    Ok(RunResult::decode(result))
}

fn add(output: &mut Vec<u8>, more: &[u8]) {
    output.extend_from_slice(more);
    let excess = output.len().saturating_sub(OUTPUT_MAX);
    output.drain(..excess);
}
