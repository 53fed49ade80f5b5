//! The user's terminal during `exec -t`: its size, and its raw mode, in which keys such as Ctrl-C reach the container.

use anyhow::{Context, Result};
use api::proto::TerminalSize;
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use std::io::{stdin, stdout};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

/// Raw mode of the standard input. Dropping it restores the previous mode.
pub struct RawMode(Termios);

impl RawMode {
    /// Starts raw mode.
    ///
    /// # Errors
    /// When the standard input is no terminal.
    pub fn start() -> Result<Self> {
        let before = tcgetattr(stdin()).context("can't read the terminal's mode")?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(stdin(), SetArg::TCSANOW, &raw).context("can't set the terminal's mode")?;
        Ok(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // Fails if the terminal was closed.
        let _ = tcsetattr(stdin(), SetArg::TCSADRAIN, &self.0);
    }
}

/// Returns the size of the user's terminal, or 0 by 0 if there is none.
pub fn size() -> TerminalSize {
    let of = |fd: BorrowedFd<'_>| {
        let mut size = nix::libc::winsize {
            ws_row: 0,
            ws_col: 0,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        // SAFETY: the descriptor is open, and the request writes a struct of this type.
        let result =
            unsafe { nix::libc::ioctl(fd.as_raw_fd(), nix::libc::TIOCGWINSZ, &raw mut size) };
        (result == 0).then_some(TerminalSize {
            rows: size.ws_row.into(),
            columns: size.ws_col.into(),
        })
    };
    of(stdout().as_fd())
        .or_else(|| of(stdin().as_fd()))
        .unwrap_or_default()
}

/// Reads the answer to a question, in lower case.
pub fn read_answer() -> anyhow::Result<String> {
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    anyhow::Context::context(read, "can't read the answer from standard input")?;
    Ok(answer.trim().to_lowercase())
}

/// Reads the answer to a question that ends with `[y/N]`.
pub fn read_yes() -> anyhow::Result<bool> {
    Ok(matches!(read_answer()?.as_str(), "y" | "yes"))
}
