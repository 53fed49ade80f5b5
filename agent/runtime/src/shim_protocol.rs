//! Interface between the daemon and the shim processes that it starts: descriptor numbers and the status message.
//!
//! A shim writes one line to its status pipe, `ok PID` or `error CODE TEXT`, and closes the pipe.
//!
//! An exec helper reads its control pipe: the length of its [`ExecSpec`] in 8 bytes, the specification, and then one byte
//! for each signal to the process. It writes the exit code to its result pipe, in one byte.
//!
//! On each connection to its attach socket, a shim sends the container's output in frames: the kind in 1 byte, the length in
//! 2 bytes (big-endian), and the data.

use crate::error::{Error, Result};
use crate::spec::ExecSpec;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{FromRawFd, RawFd};

/// Descriptor of the status pipe.
pub(crate) const STATUS_FD: RawFd = 3;
/// Descriptor of the exec helper's control pipe.
pub(crate) const EXEC_CONTROL_FD: RawFd = 4;
/// Descriptor of the exec helper's result pipe.
pub(crate) const EXEC_RESULT_FD: RawFd = 5;
/// Message on the control pipe that kills the process with all that it has started. So does the end of the pipe.
pub(crate) const KILL_ALL: u8 = 0;
/// Message on the control pipe after which the process outlives the daemon.
pub(crate) const DETACH: u8 = 255;
/// Descriptor of the attach socket of a container's shim.
pub(crate) const ATTACH_FD: RawFd = 5;
pub(crate) const STDOUT_FRAME: u8 = 1;
pub(crate) const STDERR_FRAME: u8 = 2;
/// Message on the attach socket that ends the container's input.
pub(crate) const CLOSE_STDIN: u8 = 1;
/// First of the descriptors that a container's shim holds for the daemon.
pub(crate) const HELD_FROM: RawFd = 10;

/// Result of one run of a repeated command.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunResult {
    /// Exit code, or 128 + signal.
    pub code: i32,
    /// True if processes that the command has started still run.
    pub has_leftovers: bool,
}

impl RunResult {
    pub fn encode(self) -> [u8; 2] {
        let code = u8::try_from(self.code).unwrap_or(u8::MAX);
        [code, self.has_leftovers.into()]
    }

    pub fn decode([code, leftovers]: [u8; 2]) -> Self {
        Self {
            code: code.into(),
            has_leftovers: leftovers != 0,
        }
    }
}

/// The shim's end of the status pipe.
pub(crate) struct StatusPipe(File);

impl StatusPipe {
    /// Takes ownership of the inherited descriptor. Call it once per process.
    pub fn take() -> Self {
        // SAFETY: the daemon passes the pipe at this number, and nothing else in this process owns it.
        Self(unsafe { File::from_raw_fd(STATUS_FD) })
    }

    /// Reports that the process `pid` was started.
    pub fn ok(mut self, pid: i32) {
        // Fails if the daemon has died. The next one finds the container in its directory.
        let _ = writeln!(self.0, "ok {pid}");
    }

    /// Reports a failed start with its exit code by shell convention.
    pub fn error(mut self, code: i32, text: &str) {
        let _ = writeln!(self.0, "error {code} {}", text.replace('\n', " "));
    }
}

/// Writes the beginning of a control pipe.
pub(crate) fn write_exec_spec(pipe: &mut impl Write, spec: &ExecSpec) -> io::Result<()> {
    let text = serde_json::to_vec(spec)?;
    pipe.write_all(&(text.len() as u64).to_le_bytes())?;
    pipe.write_all(&text)
}

/// Reads the beginning of a control pipe, and nothing after it.
pub(crate) fn read_exec_spec(pipe: &mut impl Read) -> io::Result<ExecSpec> {
    let mut length = [0; 8];
    pipe.read_exact(&mut length)?;
    let mut text = Vec::new();
    pipe.take(u64::from_le_bytes(length))
        .read_to_end(&mut text)?;
    Ok(serde_json::from_slice(&text)?)
}

/// Parses the output of a status pipe: the pid of the started process, or the error. `process` is `shim` or `exec helper`;
/// `detail` returns how that process ended, in case it sent no status.
pub(crate) fn parse_status(
    id: &str,
    process: &'static str,
    output: &str,
    detail: impl Fn() -> String,
) -> Result<i32> {
    let line = output.trim_end();
    if let Some(pid) = line.strip_prefix("ok ").and_then(|pid| pid.parse().ok()) {
        return Ok(pid);
    }
    if let Some((code, message)) = line
        .strip_prefix("error ")
        .and_then(|rest| rest.split_once(' '))
    {
        let code = code.parse().unwrap_or(128);
        return Err(Error::Start {
            id: id.to_owned(),
            code,
            message: message.to_owned(),
        });
    }
    Err(Error::ShimLost {
        id: id.to_owned(),
        what: process,
        detail: detail(),
    })
}
