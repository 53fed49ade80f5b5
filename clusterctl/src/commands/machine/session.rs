//! One SSH connection to a machine, through which scripts run as root and clusterd is called.

use super::board::{self, Line};
use crate::client::{self, Client};
use crate::output;
use crate::ssh::{Destination, Shared};
use anyhow::{Context, Result, anyhow, bail};
use futures_util::{StreamExt, stream};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

/// Connections that are opened at a time. A jump host's sshd refuses some beyond 10.
const LOGINS_MAX: usize = 8;
/// Bytes that are kept of each output of a script.
const OUTPUT_MAX: u64 = 1 << 20;
/// Lines of a script's messages that an error quotes.
const QUOTED_LINES_MAX: usize = 20;
/// Bytes sent between two reports of progress.
const CHUNK_LEN: usize = 512 << 10;
/// Prints the login's user, then keeps the connection open until this program closes it or ends.
const GREETING: &str = "sh -c 'echo clusterctl-login $(id -u) $(id -un); exec cat >/dev/null'";

/// Error of a login that ssh refused.
#[derive(Debug, thiserror::Error)]
#[error("can't log in to {destination}: {messages}{}", self.cure())]
pub struct LoginError {
    destination: Destination,
    messages: String,
}

impl LoginError {
    pub fn is_unknown_name(&self) -> bool {
        self.messages.contains("Could not resolve hostname")
    }

    fn needs_user(&self) -> bool {
        let causes = ["Host key verification failed", "Permission denied"];
        causes.iter().any(|cause| self.messages.contains(cause))
    }

    fn cure(&self) -> &'static str {
        match (
            self.needs_user(),
            self.messages.contains("Permission denied"),
        ) {
            (true, true) => {
                "\n  add your key to the machine's authorized_keys, or run this at a terminal to give a password"
            }
            (true, false) => {
                "\n  add the machine's host key to known_hosts, or run this at a terminal to confirm it"
            }
            (false, _) => "",
        }
    }
}

pub struct Session {
    pub destination: Destination,
    /// Name of the login's user; `None` for root.
    pub sudo_user: Option<String>,
    pub line: Line,
    _master: Child,
    _folder: TempDir,
}

impl Session {
    /// Logs in to all machines at once. Logins for which ssh has to ask the user follow one after the other.
    pub async fn open_all(destinations: &[Destination]) -> Vec<Result<Self>> {
        let silent = stream::iter(destinations).map(|to| Self::open(to, false));
        let mut sessions: Vec<_> = silent.buffered(LOGINS_MAX).collect().await;
        let can_ask =
            std::fs::File::open("/dev/tty").is_ok() || std::env::var_os("SSH_ASKPASS").is_some();
        for (session, destination) in sessions.iter_mut().zip(destinations) {
            let refusal = session.as_ref().err().and_then(anyhow::Error::downcast_ref);
            if can_ask && refusal.is_some_and(LoginError::needs_user) {
                *session = Self::open(destination, true).await;
            }
        }
        sessions
    }

    async fn open(destination: &Destination, may_ask: bool) -> Result<Self> {
        let folder = socket_folder()?;
        let socket = folder.path().join("ssh");
        let mut options = vec![
            "-oControlMaster=yes".to_owned(),
            "-oControlPersist=no".to_owned(),
            format!("-S{}", socket.display()),
        ];
        options.extend((!may_ask).then(|| "-oBatchMode=yes".to_owned()));
        let mut command = destination.command(&options, GREETING);
        piped(&mut command);
        if may_ask {
            command.stderr(Stdio::inherit());
        }
        let mut master = spawn(&mut command)?;
        let messages = support::task::spawn(read_all(master.stderr.take()));
        let greeting = first_line(&mut master).await?;
        let (uid, user) = match greeting.split_whitespace().collect::<Vec<_>>()[..] {
            ["clusterctl-login", uid, user] => (uid, user),
            _ if greeting.is_empty() => {
                let messages = messages.await?;
                let messages = match messages.split_whitespace().collect::<Vec<_>>() {
                    words if words.is_empty() => "ssh has failed".to_owned(),
                    words => words.join(" "),
                };
                let destination = destination.clone();
                bail!(LoginError {
                    destination,
                    messages
                });
            }
            _ => bail!(
                "the login {destination} prints {:?} instead of running commands; use another user, or make its shell silent \
                 for commands without a terminal",
                greeting.trim()
            ),
        };
        let needs_sudo = uid != "0";
        destination.share(Some(Shared { socket, needs_sudo }));
        let session = Self {
            destination: destination.clone(),
            sudo_user: needs_sudo.then(|| user.to_owned()),
            line: Line::new(destination.to_string()),
            _master: master,
            _folder: folder,
        };
        if needs_sudo && let Err(error) = session.run("true").await {
            bail!(
                "{user} can't become root on {destination} ({error}); log in as root, or add the line `{user} ALL=(ALL) \
                 NOPASSWD: ALL` to a file in /etc/sudoers.d"
            );
        }
        Ok(session)
    }

    /// Connects to the machine's clusterd. The client connects again after a restart of the daemon.
    pub async fn client(&self) -> Result<Client> {
        client::connect(&self.destination.url(), false).await
    }

    /// Returns the start of a command line that runs `clusterctl` for this machine, whatever context root has there.
    pub fn clusterctl(&self) -> String {
        let socket = self.destination.socket();
        format!(
            "clusterctl --host={}",
            socket.unwrap_or(crate::host::DEFAULT_HOST)
        )
    }

    /// Runs a script, which ends at the first command that fails, and returns its standard output.
    ///
    /// # Errors
    /// The script's last messages.
    pub async fn run(&self, script: &str) -> Result<String> {
        self.send(script, &[]).await
    }

    /// Runs a script with `input` on its standard input.
    pub async fn send(&self, script: &str, input: &[u8]) -> Result<String> {
        let mut child = self.start(script)?;
        let mut stdin = child.stdin.take().context("ssh has no standard input")?;
        let sending = async move {
            let total = output::bytes(input.len() as u64);
            for (index, chunk) in input.chunks(CHUNK_LEN).enumerate() {
                let sent = output::bytes((index * CHUNK_LEN) as u64);
                self.line
                    .show_on_terminal(&format!("sending {sent} of {total}"));
                // A script that stops reading has failed, and its messages have the reason.
                if stdin.write_all(chunk).await.is_err() {
                    break;
                }
            }
        };
        let (stdout, stderr) = (read_all(child.stdout.take()), read_all(child.stderr.take()));
        let ((), stdout, stderr) = tokio::join!(sending, stdout, stderr);
        finish(child, &stderr).await.map(|()| stdout)
    }

    /// Runs one command, and passes on each line of its output. The command gets a Ctrl-C if this program ends.
    pub async fn follow(&self, command: &str, mut show: impl FnMut(&str)) -> Result<()> {
        let mut child = self.start(&format!(
            "exec 3<&0; {command} 2>&1 & job=$!; (cat <&3; kill -INT $job) >/dev/null 2>&1 & \
             code=0; wait $job || code=$?; kill $!; exit $code"
        ))?;
        let _open = child.stdin.take();
        let stdout = child.stdout.take().context("ssh has no standard output")?;
        let messages = support::task::spawn(read_all(child.stderr.take()));
        let mut lines = BufReader::new(stdout).split(b'\n');
        while let Some(line) = lines.next_segment().await? {
            show(&String::from_utf8_lossy(&line));
        }
        finish(child, &messages.await?).await
    }

    /// Follows a command of the machine's `clusterctl`, which is of the cluster's release. A terminal keeps its warnings and
    /// errors. It shows the other lines in `status`, or without one keeps the results, which are sentences.
    pub async fn follow_clusterctl(&self, words: &str, status: Option<&board::Line>) -> Result<()> {
        let show = |text: &str| {
            let stays = ["Warning:", "warning:", "Fault:", "clusterctl:", "  "]
                .iter()
                .any(|it| text.starts_with(it));
            match stays || !crate::screen::is_brief() || (status.is_none() && text.ends_with('.')) {
                true => board::print(api::earlier::read(text)),
                false => status.unwrap_or(&self.line).show_on_terminal(text),
            }
        };
        self.follow(&format!("{} {words}", self.clusterctl()), show)
            .await
    }

    /// Starts a script that prints one line and then reads its standard input, which ends when the child is dropped.
    pub async fn hold(&self, script: &str) -> Result<(Child, String)> {
        let mut child = self.start(script)?;
        let line = first_line(&mut child).await?;
        if line.is_empty() {
            let messages = read_all(child.stderr.take()).await;
            finish(child, &messages).await?;
            bail!("a script has ended without output");
        }
        Ok((child, line.trim().to_owned()))
    }

    fn start(&self, script: &str) -> Result<Child> {
        spawn(piped(&mut self.destination.as_root(script)))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.destination.share(None);
    }
}

fn socket_folder() -> Result<TempDir> {
    // A socket's path has at most 103 bytes on macOS, of which the names need 39. ssh expands `%` in it.
    let is_usable = |path: &str| path.len() <= 64 && path.starts_with('/') && !path.contains('%');
    let parent = std::env::var("TMPDIR").ok().filter(|path| is_usable(path));
    let parent = parent.as_deref().unwrap_or("/tmp");
    TempDir::with_prefix_in("clusterctl-", parent)
        .with_context(|| format!("can't create a folder in {parent} for ssh's socket; set TMPDIR"))
}

fn piped(command: &mut Command) -> &mut Command {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
}

/// Starts ssh. A dropped child is left to end with its input or with this process: a kill could leave the terminal of a
/// password prompt without echo.
fn spawn(command: &mut Command) -> Result<Child> {
    command
        .spawn()
        .context("can't run ssh; install OpenSSH's client")
}

/// Returns the first line with its newline, or an empty text if the child prints nothing.
async fn first_line(child: &mut Child) -> Result<String> {
    let stdout = child
        .stdout
        .as_mut()
        .context("ssh has no standard output")?;
    let mut line = Vec::new();
    BufReader::new(stdout.take(OUTPUT_MAX))
        .read_until(b'\n', &mut line)
        .await?;
    Ok(String::from_utf8_lossy(&line).into_owned())
}

async fn read_all(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut text = Vec::new();
    if let Some(mut pipe) = pipe {
        // The exit status reports a failure.
        let _ = (&mut pipe).take(OUTPUT_MAX).read_to_end(&mut text).await;
        let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
    }
    String::from_utf8_lossy(&text).into_owned()
}

async fn finish(mut child: Child, messages: &str) -> Result<()> {
    let status = child.wait().await?;
    let lines: Vec<&str> = messages.trim().lines().collect();
    let last = lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..].join("\n  ");
    match status.code() {
        Some(0) => Ok(()),
        _ if !last.is_empty() => Err(anyhow!(last)),
        Some(255) => bail!("the SSH connection was lost"),
        _ => bail!("the command has failed ({status})"),
    }
}
