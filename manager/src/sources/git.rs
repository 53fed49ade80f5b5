//! Reads a repository with the program `git`. Errors are texts for users, with their cures.

use super::output::FILES;
use super::program::{self, MemoryFile};
use super::settings::Remote;
use api::model::StackSource;
use api::text::{bytes, printable_within};
use data_encoding::{BASE64, BASE64_NOPAD};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::time::Duration;
use support::child::{FOLDER, NOBODY, User};
use tokio::process::Command;

const POLL_TIMEOUT: Duration = Duration::from_secs(30);
const FETCH_TIMEOUT: Duration = Duration::from_secs(300);
/// Limits of a checkout. The first also applies to what is fetched for it.
const BYTES_MAX: u64 = 500_000_000;
const FILES_MAX: usize = 200_000;
const SSH: &str = "command ssh -F /dev/null -o BatchMode=yes -o ConnectTimeout=10 -o IdentitiesOnly=yes -o IdentityAgent=none \
                   -o StrictHostKeyChecking=yes -o UpdateHostKeys=no -o GlobalKnownHostsFile=/dev/null";

/// Returns a new deploy key, and its public part.
pub(crate) async fn deploy_key(stack: &str) -> Result<(String, String), String> {
    let private = rcgen::KeyPair::generate()
        .map_err(|error| error.to_string())?
        .serialize_pem();
    let file = MemoryFile::new(&private)?;
    let mut command = program::command("ssh-keygen", User::Nobody(None));
    let fd = file.pass_to(&mut command);
    command.args(["-y", "-f", &format!("/proc/self/fd/{fd}")]);
    let public = program::output(&mut command, POLL_TIMEOUT, |words| {
        format!("ssh-keygen has failed: {words}")
    })
    .await?;
    Ok((private, format!("{} clusterd-{stack}", public.trim())))
}

/// Returns the keys of an SSH server: each fingerprint with its line for `known_hosts`.
pub(crate) async fn host_keys(host: &str, port: u16) -> Result<Vec<(String, String)>, String> {
    let silent = |words: &str| {
        format!(
            "no SSH server answers the leader at {host}, port {port}; check the URL and the firewalls. {words}"
        )
    };
    let mut command = program::command("ssh-keyscan", User::Nobody(None));
    command.args(["-T", "10", "-p", &port.to_string(), "--", host]);
    let lines = program::output(&mut command, POLL_TIMEOUT, silent).await?;
    let keys = lines
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| {
            let key = BASE64.decode(line.split(' ').nth(2)?.as_bytes()).ok()?;
            Some((
                format!("SHA256:{}", BASE64_NOPAD.encode(&Sha256::digest(key))),
                format!("{line}\n"),
            ))
        });
    Some(Vec::from_iter(keys))
        .filter(|keys| !keys.is_empty())
        .ok_or_else(|| silent(""))
}

/// A commit that was fetched.
pub(crate) struct Commit {
    pub id: String,
    pub author: String,
    pub subject: String,
}

pub(crate) struct Git<'a> {
    stack: &'a str,
    source: &'a StackSource,
    remote: Remote<'a>,
    /// The deploy key and the server's.
    keys: [MemoryFile; 2],
}

impl<'a> Git<'a> {
    pub fn new(stack: &'a str, source: &'a StackSource) -> Result<Self, String> {
        let keys = [
            MemoryFile::new(&source.secrets.credential.text)?,
            MemoryFile::new(&source.known_hosts)?,
        ];
        Ok(Self {
            stack,
            source,
            remote: Remote::of(&source.settings.url)?,
            keys,
        })
    }

    fn reference(&self) -> String {
        match self.source.settings.branch.as_str() {
            "" => "HEAD".into(),
            branch => format!("refs/heads/{branch}"),
        }
    }

    /// Gives a command that runs `git` its settings. No credential is in a command line or on a disk.
    fn prepare(&self, command: &mut Command) {
        let token = &self.source.secrets.credential.text;
        let header = format!("Authorization: Basic {}", BASE64.encode(token.as_bytes()));
        // One pack, to which the limit of a file's size applies.
        let mut settings = vec![
            ("fetch.unpackLimit", "1"),
            ("core.hooksPath", "/dev/null"),
            ("core.fsync", "none"),
            ("credential.helper", ""),
        ];
        if matches!(self.remote, Remote::Https(_)) && !token.is_empty() {
            settings.extend([
                ("http.extraHeader", &*header),
                ("http.followRedirects", "false"),
            ]);
        }
        command.env("GIT_CONFIG_COUNT", settings.len().to_string());
        for (number, (key, value)) in settings.into_iter().enumerate() {
            command
                .env(format!("GIT_CONFIG_KEY_{number}"), key)
                .env(format!("GIT_CONFIG_VALUE_{number}"), value);
        }
        // ssh closes its descriptors, so it opens those of the shell, which `git` starts for this command.
        let [key, server] = self.keys.each_ref().map(|file| file.pass_to(command));
        command.env("GIT_SSH_COMMAND", format!("ssh() {{ {SSH} -i /proc/$$/fd/{key} -o UserKnownHostsFile=/proc/$$/fd/{server} \"$@\"; exit; }}; ssh"));
        command.envs([
            ("GIT_TERMINAL_PROMPT", "0"),
            ("GIT_ALLOW_PROTOCOL", "ssh:https:http"),
            ("GIT_LFS_SKIP_SMUDGE", "1"),
            ("GIT_SSH_VARIANT", "ssh"),
        ]);
    }

    fn unreadable(&self, words: &str) -> String {
        let (stack, url) = (self.stack, &self.source.settings.url);
        let cure = match self.remote {
            Remote::Ssh { .. } => format!(
                "add the deploy key of `clusterctl stack source {stack}` to the repository, or correct the URL or --host-key"
            ),
            _ => "correct the URL or --token-file".to_owned(),
        };
        format!("{url} can't be read ({words}); {cure} with `clusterctl stack link {stack}`")
    }

    /// Returns the id of the branch's newest commit.
    pub async fn head(&self) -> Result<String, String> {
        let (settings, reference, mut command) = (
            &self.source.settings,
            self.reference(),
            program::command("git", User::Nobody(None)),
        );
        self.prepare(command.args(["ls-remote", "--", &settings.url, &reference]));
        let listed =
            program::output(&mut command, POLL_TIMEOUT, |words| self.unreadable(words)).await?;
        let mut lines = listed.lines().filter_map(|line| line.split_once('\t'));
        let found = lines.find(|(id, name)| {
            *name == reference && id.len() <= 64 && id.bytes().all(|b| b.is_ascii_hexdigit())
        });
        found.map(|(id, _)| id.to_owned()).ok_or_else(|| {
            let branch = if settings.branch.is_empty() { "default branch".into() } else { format!("branch {}", settings.branch) };
            format!("{} has no {branch}; push it, or name another with `clusterctl stack link {} --branch NAME`", settings.url, self.stack)
        })
    }

    /// Runs `git` on the repository in `folder`, with the modes that a container's user needs.
    async fn run(
        &self,
        folder: &Path,
        arguments: &[&str],
        explain: impl FnOnce(&str) -> String,
    ) -> Result<String, String> {
        let mut command = program::command("/bin/sh", User::Nobody(Some(folder)));
        let script = format!(
            "umask 022; ulimit -f {}; cd {FOLDER}/{FILES} && exec git \"$@\"",
            BYTES_MAX / 512
        );
        self.prepare(command.args(["-c", &script, "sh"]).args(arguments));
        command
            .env("GIT_DIR", format!("{FOLDER}/git"))
            .env("GIT_WORK_TREE", format!("{FOLDER}/{FILES}"));
        program::output(&mut command, FETCH_TIMEOUT, explain).await
    }

    async fn local(&self, folder: &Path, arguments: &[&str]) -> Result<String, String> {
        self.run(folder, arguments, |words| {
            format!("git {} has failed on the leader: {words}", arguments[0])
        })
        .await
    }

    /// Fetches the branch's newest commit into a folder that has the empty folder [`FILES`].
    pub async fn fetch(&self, folder: &Path) -> Result<Commit, String> {
        give(folder, NOBODY).await?;
        self.local(folder, &["init", "--quiet", "--template="])
            .await?;
        let (url, wanted) = (
            &self.source.settings.url,
            format!("+{}:refs/deploy", self.reference()),
        );
        let arguments = [
            "fetch",
            "--quiet",
            "--depth=1",
            "--no-tags",
            "--no-auto-gc",
            "--no-recurse-submodules",
            "--",
            url,
            &wanted,
        ];
        self.run(folder, &arguments, |words| {
            self.unreadable(&format!("a commit may have {}: {words}", bytes(BYTES_MAX)))
        })
        .await?;
        let shown = self
            .local(
                folder,
                &["log", "-1", "--format=%H%n%an%n%s", "refs/deploy"],
            )
            .await?;
        let mut lines = shown.lines().map(|line| printable_within(line, 120));
        let mut next = || lines.next().unwrap_or_default();
        Ok(Commit {
            id: next(),
            author: next(),
            subject: next(),
        })
    }

    /// Writes the fetched commit to `files`.
    pub async fn check_out(&self, folder: &Path) -> Result<(), String> {
        let listed = self
            .local(folder, &["ls-tree", "-r", "-l", "refs/deploy"])
            .await?;
        let entries = Vec::from_iter(listed.lines().filter_map(|line| line.split_once('\t')));
        if let Some((_, path)) = entries
            .iter()
            .find(|(facts, _)| facts.starts_with("160000"))
        {
            return Err(format!(
                "{path} is a submodule, which the cluster doesn't fetch; commit its files, or use an image"
            ));
        }
        let sizes = entries
            .iter()
            .filter_map(|(facts, _)| facts.rsplit(' ').next()?.parse::<u64>().ok());
        let (size, count) = (sizes.fold(0, u64::saturating_add), entries.len());
        if size > BYTES_MAX || count > FILES_MAX || !listed.is_empty() && !listed.ends_with('\n') {
            return Err(format!(
                "the commit has {} in {count} files, and the limits are {} and {FILES_MAX}; deploy from a smaller repository",
                bytes(size),
                bytes(BYTES_MAX)
            ));
        }
        self.local(folder, &["read-tree", "--reset", "-u", "refs/deploy"])
            .await?;
        match self
            .local(folder, &["ls-files", ":(attr:filter=lfs)"])
            .await?
            .lines()
            .next()
        {
            Some(path) => Err(format!(
                "{path} is in Git LFS, which the cluster doesn't fetch; commit the file itself, or use an image"
            )),
            None => give(folder, 0).await,
        }
    }
}

/// Changes the owner of a folder and all in it. Follows no link.
async fn give(folder: &Path, user: u32) -> Result<(), String> {
    let mut command = program::command("chown", User::Same);
    command.args(["-RPh", &format!("{user}:0")]).arg(folder);
    let explain =
        |words: &str| format!("the leader can't change the owner of the checkout: {words}");
    program::output(&mut command, FETCH_TIMEOUT, explain)
        .await
        .map(drop)
}
