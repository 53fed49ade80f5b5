//! Connects the standard streams and the terminal to a process in a container.

use super::values::{self, DetachKeys};
use crate::engine::Request;
use crate::terminal::{self, RawMode};
use anyhow::{Result, bail};
use nix::sys::signal::Signal;
use std::future::pending;
use std::io::{self, IsTerminal};
use std::time::Duration;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
};
use tokio::signal::unix::{self, SignalKind, signal};

const BUFFER_LEN: usize = 64 << 10;

// The `--detach-keys` option.
#[derive(Debug, clap::Args)]
pub struct KeysArg {
    /// Keys that leave a container's terminal and keep the container running
    #[arg(long, value_name = "KEYS", default_value = values::DETACH_KEYS, value_parser = values::detach_keys)]
    pub detach_keys: DetachKeys,
}

/// Streams that a process shares with the user.
pub struct Streams {
    pub has_input: bool,
    pub has_terminal: bool,
    pub keys: DetachKeys,
}

/// Reason that the output has ended.
#[derive(PartialEq, Eq)]
pub enum End {
    Exited,
    Detached,
}

impl Streams {
    fn is_raw(&self) -> bool {
        self.has_input && self.has_terminal
    }

    /// Fails if the process would read keys from something that is no terminal.
    pub fn check(&self, cure: &str) -> Result<()> {
        if self.is_raw() && !io::stdin().is_terminal() {
            bail!("the standard input is not a terminal; {cure}");
        }
        Ok(())
    }

    /// Copies both directions until the output ends. `resize` starts a request that sets the terminal's size.
    pub async fn copy(
        &self,
        connection: impl AsyncRead + AsyncWrite,
        resize: impl Fn() -> Request,
    ) -> Result<End> {
        let _raw_mode = self.is_raw().then(RawMode::start).transpose()?;
        let (reader, mut writer) = tokio::io::split(connection);
        let mut end = End::Exited;
        let input = async {
            if self.has_input {
                // A read error ends the input. The output reports a lost connection.
                let _ = self.copy_input(&mut writer, &mut end).await;
                let _ = writer.shutdown().await;
            }
            pending().await
        };
        let mut resized = signal(SignalKind::window_change())?;
        let sizes = async {
            loop {
                if self.has_terminal {
                    send_size(&resize).await;
                }
                resized.recv().await;
            }
        };
        tokio::select! {
            printed = print(BufReader::with_capacity(BUFFER_LEN, reader), self.has_terminal) => printed?,
            () = input => {}
            () = sizes => {}
        }
        Ok(end)
    }

    /// The node acts on the detach keys by closing the connection, which looks like an exit. So they are noted here, too.
    async fn copy_input(
        &self,
        to: &mut (impl AsyncWrite + Unpin),
        end: &mut End,
    ) -> io::Result<()> {
        let (mut stdin, mut buffer, mut recent) =
            (tokio::io::stdin(), vec![0; BUFFER_LEN], Vec::new());
        let keys = self.keys.bytes.as_slice();
        while let count @ 1.. = stdin.read(&mut buffer).await? {
            if self.has_terminal {
                recent.drain(..recent.len().saturating_sub(keys.len()));
                recent.extend_from_slice(&buffer[..count]);
                if recent.windows(keys.len()).any(|typed| typed == keys) {
                    *end = End::Detached;
                }
            }
            to.write_all(&buffer[..count]).await?;
        }
        Ok(())
    }
}

/// Sends the size of the user's terminal. A lost request would leave the wrong size until the next change, so it is repeated.
async fn send_size(resize: &impl Fn() -> Request) {
    const ATTEMPTS: u32 = 5;
    const TIMEOUT: Duration = Duration::from_secs(10);
    const PAUSE: Duration = Duration::from_millis(200);

    for _ in 0..ATTEMPTS {
        let size = terminal::size();
        if size.rows == 0 {
            return;
        }
        let request = resize().query("h", size.rows).query("w", size.columns);
        if let Ok(Ok(_)) = tokio::time::timeout(TIMEOUT, request.send()).await {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Prints the output of a process. Without a terminal, each piece has a header with its stream and length.
pub async fn print(mut from: impl AsyncBufRead + Unpin, has_terminal: bool) -> Result<()> {
    let mut is_stderr = false;
    let mut left = if has_terminal { usize::MAX } else { 0 };
    loop {
        let data = from.fill_buf().await?;
        if data.is_empty() {
            if left > 0 && !has_terminal {
                bail!("the connection to the node was lost");
            }
            return Ok(());
        }
        if left == 0 {
            is_stderr = from.read_u32_le().await? == 2;
            left = from.read_u32().await? as usize;
            continue;
        }
        let count = data.len().min(left);
        match is_stderr {
            true => write_now(io::stderr().lock(), &data[..count])?,
            false => write_now(io::stdout().lock(), &data[..count])?,
        }
        from.consume(count);
        left -= count;
    }
}

fn write_now(mut to: impl io::Write, data: &[u8]) -> io::Result<()> {
    to.write_all(data)?;
    to.flush()
}

/// SIGINT and SIGTERM, which don't end this process from now on.
pub struct Signals(unix::Signal, unix::Signal);

impl Signals {
    pub fn catch() -> io::Result<Self> {
        Ok(Self(
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        ))
    }

    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.0.recv() => Signal::SIGINT,
            _ = self.1.recv() => Signal::SIGTERM,
        }
    }
}

/// Returns a process's exit code from a response. A value that doesn't fit into one byte is reported as 255.
pub fn exit_code(code: Option<i64>) -> Result<u8> {
    match code {
        Some(code) => Ok(u8::try_from(code).unwrap_or(255)),
        None => bail!("the connection to the node was lost before the command ended"),
    }
}
