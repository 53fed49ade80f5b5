//! Connection to another machine's clusterd: runs `clusterctl dial-stdio` there with the user's `ssh`.

use anyhow::{Context, Result, bail};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigHandler, Signal, signal};
use std::process::Stdio;
use tokio::io::{self, AsyncBufReadExt, AsyncReadExt, BufReader, Join};
use tokio::process::{ChildStdin, ChildStdout, Command};

/// Bytes of ssh's messages that are kept for an error.
const MESSAGES_MAX: u64 = 16 << 10;
/// Ends a connection to a machine that has stopped answering.
const TIMEOUTS: [&str; 2] = ["-oConnectTimeout=30", "-oServerAliveInterval=15"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// `[USER@]HOST`.
    login: String,
    port: Option<u16>,
    socket: Option<String>,
}

impl Destination {
    /// Parses `[USER@]HOST[:PORT][/SOCKET]`. Accepts nothing that ssh would take for an option, or a shell for syntax.
    pub fn parse(text: &str) -> Option<Self> {
        let is_plain = |text: &str, more: &str| {
            !text.is_empty()
                && !text.starts_with('-')
                && text
                    .chars()
                    .all(|c| c.is_alphanumeric() || "-_.".contains(c) || more.contains(c))
        };
        let (login, socket) = text.split_at(text.find('/').unwrap_or(text.len()));
        let socket = Some(socket).filter(|path| path.len() > 1);
        let (login, port) = match login.rsplit_once(':') {
            Some((login, port)) if !port.ends_with(']') => (login, Some(port.parse().ok()?)),
            _ => (login, None),
        };
        let (user, host) = login
            .rsplit_once('@')
            .map_or((None, login), |(user, host)| (Some(user), host));
        let is_valid = is_plain(host.trim_matches(['[', ']']), ":")
            && user.is_none_or(|user| is_plain(user, "@"))
            && socket.is_none_or(|path| is_plain(path, "/"));
        is_valid.then(|| Self {
            login: login.replace(['[', ']'], ""),
            port,
            socket: socket.map(str::to_owned),
        })
    }

    fn command(&self) -> Command {
        let mut command = Command::new("ssh");
        if let Ok(custom) = std::env::var("CLUSTERCTL_SSH_COMMAND")
            && !custom.is_empty()
        {
            command = Command::new("sh");
            command.args(["-c", &format!("exec {custom} \"$@\""), "ssh"]);
        }
        command
            .args(TIMEOUTS)
            .args(self.port.map(|port| format!("-p{port}")))
            .args(["-T", "--", &self.login, "clusterctl", "dial-stdio"])
            .args(self.socket.iter().map(|path| format!("--host={path}")));
        // ssh stays in the terminal's process group to ask for passwords. It must survive a Ctrl-C that a command passes
        // on to a container, and so is ended with this process instead.
        // SAFETY: both are plain system calls; nothing is allocated or locked between fork and exec.
        unsafe {
            command.pre_exec(|| {
                signal(Signal::SIGINT, SigHandler::SigIgn)?;
                Ok(set_pdeathsig(Signal::SIGTERM)?)
            });
        }
        command
    }

    /// Returns the connection once clusterd has answered.
    pub async fn connect(&self) -> Result<Join<BufReader<ChildStdout>, ChildStdin>> {
        let child = self
            .command()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = child.context("can't run ssh; install OpenSSH's client")?;
        let (Some(input), Some(output), Some(mut errors)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            bail!("ssh has no standard streams");
        };
        let messages = tokio::spawn(async move {
            let mut text = Vec::new();
            (&mut errors)
                .take(MESSAGES_MAX)
                .read_to_end(&mut text)
                .await?;
            io::copy(&mut errors, &mut io::sink()).await.map(|_| text)
        });
        let (mut output, login) = (BufReader::new(output), &self.login);
        // An HTTP/2 server speaks first. Its first frame is short, so the length begins with a zero.
        match output.fill_buf().await?.first() {
            Some(0) => return Ok(io::join(output, input)),
            Some(_) => bail!(
                "the shell of {login} prints text at its start; make it silent for commands without a terminal"
            ),
            None => drop(input),
        }
        let cure = match child.wait().await?.code() {
            Some(2 | 127) => "; install a current clusterctl in that machine's PATH",
            _ => "",
        };
        let messages = messages.await??;
        let text = String::from_utf8_lossy(&messages);
        bail!(
            "can't connect to {login} with ssh: {}{cure}",
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_has_an_optional_user_port_and_socket() {
        for (text, login, port, socket) in [
            ("node1/", "node1", None, None),
            (
                "me@node1:22/run/a.sock",
                "me@node1",
                Some(22),
                Some("/run/a.sock"),
            ),
            ("me@[::1]", "me@::1", None, None),
            ("[::1]:22", "::1", Some(22), None),
        ] {
            let found = Destination::parse(text).unwrap();
            assert_eq!(
                (&*found.login, found.port, found.socket.as_deref()),
                (login, port, socket)
            );
        }
        for wrong in ["", "me@", "-v", "a b", "a:x", "me:password@a", "a/b;c"] {
            assert_eq!(Destination::parse(wrong), None, "{wrong}");
        }
    }
}
