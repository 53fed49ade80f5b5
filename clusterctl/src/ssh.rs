//! Connection to another machine's clusterd: runs `clusterctl dial-stdio` there with the user's `ssh`.

use anyhow::{Context, Result, bail};
use nix::sys::signal::{SigHandler, Signal, signal};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::io::{self, AsyncBufReadExt, AsyncReadExt, BufReader, Join};
use tokio::process::{ChildStdin, ChildStdout, Command};

/// Bytes of ssh's messages that are kept for an error.
const MESSAGES_MAX: u64 = 16 << 10;
/// Ends a connection to a machine that has stopped answering.
const TIMEOUTS: [&str; 2] = ["-oConnectTimeout=30", "-oServerAliveInterval=15"];

/// sudo's own `PATH` lacks `/usr/local/bin` on some systems.
const ROOT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The standard streams of an ssh that is connected to clusterd.
pub type Stream = Join<BufReader<ChildStdout>, ChildStdin>;

/// An open ssh connection that carries all later commands to its destination, so that the user logs in once.
#[derive(Debug, Clone)]
pub struct Shared {
    /// ssh's `ControlPath`.
    pub socket: PathBuf,
    /// The login isn't root.
    pub needs_sudo: bool,
}

fn shared() -> MutexGuard<'static, BTreeMap<Destination, Shared>> {
    static SHARED: Mutex<BTreeMap<Destination, Shared>> = Mutex::new(BTreeMap::new());
    SHARED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Quotes a text as one word of a shell.
pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns a command that runs a script with sh. Login shells such as tcsh and fish differ in what they do with quoted line
/// breaks and backslashes, so it has none. `sudo` gets the plain script, which it logs.
fn for_any_shell(sudo: &str, script: &str) -> String {
    let encoded = data_encoding::BASE64.encode(script.as_bytes());
    format!(r#"sh -c 'script=$(echo {encoded} | base64 -d) && exec {sudo}sh -c "$script"'"#)
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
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

    pub fn user(&self) -> Option<&str> {
        self.login.rsplit_once('@').map(|(user, _)| user)
    }

    pub fn host(&self) -> &str {
        self.login.rsplit('@').next().unwrap_or_default()
    }

    pub fn socket(&self) -> Option<&str> {
        self.socket.as_deref()
    }

    /// Returns the destination with another user and host, and the same port.
    pub fn with_login(&self, user: Option<&str>, host: &str) -> Self {
        Self {
            login: user.map_or_else(|| host.to_owned(), |user| format!("{user}@{host}")),
            ..self.clone()
        }
    }

    /// Returns the text for `--host` and contexts.
    pub fn url(&self) -> String {
        format!("ssh://{self}")
    }

    /// Makes later commands use an open connection and run as root. `None` ends that.
    pub fn share(&self, connection: Option<Shared>) {
        match connection {
            Some(connection) => shared().insert(self.clone(), connection),
            None => shared().remove(self),
        };
    }

    /// Returns the command that runs a shell script as root, through the connection of [`Self::share`].
    pub fn as_root(&self, script: &str) -> Command {
        let connection = shared().get(self).cloned();
        let mut options = vec!["-oControlMaster=no".to_owned(), "-oBatchMode=yes".into()];
        options.extend(
            connection
                .iter()
                .map(|open| format!("-S{}", open.socket.display())),
        );
        let needs_sudo = connection.is_none_or(|open| open.needs_sudo);
        let sudo = if needs_sudo { "sudo -n " } else { "" };
        let script = format!("set -e; export PATH={ROOT_PATH} LC_ALL=C; {script}");
        let mut command = self.command(&options, &for_any_shell(sudo, &script));
        // An ssh that uses a shared connection ends at Ctrl-C, even if the signal is ignored.
        command.process_group(0);
        command
    }

    /// Returns the ssh command that gives `remote` to the shell of the login.
    pub fn command(&self, options: &[impl AsRef<std::ffi::OsStr>], remote: &str) -> Command {
        let mut command = Command::new("ssh");
        if let Ok(custom) = std::env::var("CLUSTERCTL_SSH_COMMAND")
            && !custom.is_empty()
        {
            command = Command::new("sh");
            command.args(["-c", &format!("exec {custom} \"$@\""), "ssh"]);
        }
        command
            // The first value of an option counts.
            .args(options)
            .args(TIMEOUTS)
            .args(self.port.map(|port| format!("-p{port}")))
            .args(["-T", "--", &self.login, remote]);
        // ssh stays in the terminal's process group to ask for passwords. It must survive a Ctrl-C that a command passes
        // on to a container, and so is ended with this process instead.
        // SAFETY: both are plain system calls; nothing is allocated or locked between fork and exec.
        unsafe {
            command.pre_exec(|| {
                signal(Signal::SIGINT, SigHandler::SigIgn)?;
                // Elsewhere, ssh ends when its input does.
                #[cfg(target_os = "linux")]
                nix::sys::prctl::set_pdeathsig(Signal::SIGTERM)?;
                Ok(())
            });
        }
        command
    }

    /// Returns the connection once clusterd has answered.
    pub async fn connect(&self, options: &[&str]) -> Result<Stream> {
        let host = self.socket.iter().map(|path| format!(" --host={path}"));
        let dial = format!("clusterctl dial-stdio{}", host.collect::<String>());
        let is_shared = shared().contains_key(self);
        let mut command = match is_shared {
            true => self.as_root(&format!("exec {dial}")),
            false => self.command(options, &dial),
        };
        let child = command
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
        let messages = support::task::spawn(async move {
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
        let (code, messages) = (child.wait().await?.code(), messages.await??);
        let text = String::from_utf8_lossy(&messages);
        let cure = match code {
            Some(2 | 127) => "; install a current clusterctl in that machine's PATH",
            _ if text.contains("Host key verification failed") => {
                "; log in there with ssh once, and check its host key"
            }
            _ => "",
        };
        bail!(
            "can't connect to {login} with ssh: {}{cure}",
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        )
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = self.user() {
            write!(f, "{user}@")?;
        }
        match self.host() {
            host if host.contains(':') => write!(f, "[{host}]")?,
            host => f.write_str(host)?,
        }
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        f.write_str(self.socket().unwrap_or_default())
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
            assert_eq!(Destination::parse(&found.to_string()), Some(found));
        }
        for wrong in ["", "me@", "-v", "a b", "a:x", "me:password@a", "a/b;c"] {
            assert_eq!(Destination::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_script_reaches_sh_in_one_line_without_backslashes_and_stops_at_an_error() {
        let command = for_any_shell("", "set -e\nprintf '%s!\\n' \"it's\"\nfalse\necho on");
        assert!(!command.contains(['\n', '\\', '!']), "{command}");
        let output = std::process::Command::new("sh")
            .args(["-c", &command])
            .output()
            .unwrap();
        assert_eq!(
            (output.status.code(), &*output.stdout),
            (Some(1), &b"it's!\n"[..])
        );
    }

    #[test]
    fn a_shell_reads_a_quoted_text_as_it_was() {
        let text = "it's \"$HOME\"\n`id` \\ *";
        let script = format!("printf %s {}", quote(text));
        let output = std::process::Command::new("sh")
            .args(["-c", &script])
            .output();
        assert_eq!(output.unwrap().stdout, text.as_bytes());
    }
}
