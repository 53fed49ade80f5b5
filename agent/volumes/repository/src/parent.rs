//! Starts the child process and follows its output.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Stdio;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use crate::error::{Error, ErrorKind, Result};
use crate::request::{AnyOperation, Operation, Progress, Request};

/// The first argument of the child process. A program that gets it calls [`crate::child_main`].
pub const ARGUMENT: &str = "repository";
/// The running program, even after an upgrade has replaced its file.
pub const THIS_PROGRAM: &str = "/proc/self/exe";

const STDERR_BYTES_MAX: u64 = 2000;
const PROXY_VARIABLES: [&str; 4] = ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY"];

/// A line of the child's output.
#[derive(Serialize, Deserialize)]
pub enum Message<T> {
    Progress(Progress),
    Done(T),
    Failed(Error),
}

/// Performs a request in a new process of `program`.
///
/// Dropping the future cancels the request, and so does the end of this process. The child then
/// saves no snapshot, removes its lock, and ends within 5 s.
pub async fn run<O: Operation>(
    program: impl AsRef<Path>,
    request: Request<O>,
    mut on_progress: impl FnMut(Progress),
) -> Result<O::Output> {
    let crashed = |error: io::Error| {
        ErrorKind::Crashed.error(format!("can't run the repository's process: {error}"))
    };
    let request: Request<AnyOperation> = Request {
        access: request.access,
        operation: request.operation.into(),
        lock_wait: request.lock_wait,
    };
    let mut line = serde_json::to_vec(&request)
        .map_err(|error| ErrorKind::Invalid.error(format!("invalid request: {error}")))?;
    line.push(b'\n');

    let proxies = PROXY_VARIABLES.map(|name| [name.to_owned(), name.to_lowercase()]);
    let roots = ["SSL_CERT_FILE", "SSL_CERT_DIR"].map(str::to_owned);
    let inherited = proxies.into_iter().flatten().chain(roots);
    let mut child = Command::new(program.as_ref())
        .arg0("clusterd")
        .arg(ARGUMENT)
        .env_clear()
        .envs(inherited.filter_map(|name| std::env::var_os(&name).map(|value| (name, value))))
        // rustic_core writes times with the local offset, which would make equal trees differ.
        .env("TZ", "UTC0")
        // A Ctrl-C in the parent's terminal must leave the child time to remove its lock.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(crashed)?;
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let stdout = child.stdout.take().expect("stdout is piped");
    let stderr = child.stderr.take().expect("stderr is piped");
    // The exit status explains a child that ends before it has read the request.
    let _ = stdin.write_all(&line).await;

    let outcome = async {
        let mut lines = BufReader::new(stdout).lines();
        while let Some(line) = lines.next_line().await? {
            match serde_json::from_str(&line)? {
                Message::Progress(progress) => on_progress(progress),
                Message::Done(output) => return Ok(Some(Ok(output))),
                Message::Failed(error) => return Ok(Some(Err(error))),
            }
        }
        io::Result::Ok(None)
    };
    let outcome = outcome.await.map_err(crashed)?;
    drop(stdin);
    let status = child.wait().await.map_err(crashed)?;
    if let Some(result) = outcome {
        return result;
    }
    if status.signal() == Some(libc::SIGKILL) {
        return Err(ErrorKind::Crashed.error(
            "the repository's process was killed, most likely because the node has run out of memory; add memory or swap",
        ));
    }
    let mut printed = Vec::new();
    let _ = stderr
        .take(STDERR_BYTES_MAX)
        .read_to_end(&mut printed)
        .await;
    let printed = String::from_utf8_lossy(&printed);
    let cause = match printed.trim() {
        "" => "check whether the node has run out of memory",
        printed => printed,
    };
    Err(ErrorKind::Crashed.error(format!(
        "the repository's process ended with {status}: {cause}"
    )))
}
