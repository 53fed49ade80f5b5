//! Reads a repository with the program `git`. Errors are texts for users, with their cures.

use super::output::FILES;
use super::program::{self, MemoryFile};
use api::model::{CHECKOUT_BYTES_MAX, CHECKOUT_FILES_MAX, Message, SourceRun, StackSource};
use api::text::{bytes, printable_within};
use api::{advice, message};
use data_encoding::{BASE64, BASE64_NOPAD};
use planner::sources::plan::Head;
use planner::sources::settings::{Remote, submodule_url};
use planner::sources::tree::Tree;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use support::child::{FOLDER, NOBODY, User};
use tokio::process::Command;

const POLL_TIMEOUT: Duration = Duration::from_secs(30);
const FETCH_TIMEOUT: Duration = Duration::from_secs(300);
const SUBMODULES_MAX: usize = 32;
/// Depths of a fetch. Git's number for all history also passes the tips that were fetched before.
const TIP: &str = "--depth=1";
const HISTORY: &str = "--depth=2147483647";
/// Parts of git's errors about a server that is down or out of reach.
const OUTAGES: [&str; 9] = [
    "could not resolve",
    "connection refused",
    "connection reset",
    "timed out",
    "no result within",
    "failed to connect",
    "no route to host",
    "unreachable",
    "returned error: 5",
];
const SSH: &str = "command ssh -F /dev/null -o BatchMode=yes -o ConnectTimeout=10 -o IdentitiesOnly=yes -o IdentityAgent=none \
                   -o StrictHostKeyChecking=yes -o UpdateHostKeys=no -o GlobalKnownHostsFile=/dev/null";

/// Returns a new deploy key, and its public part.
pub(crate) async fn deploy_key(stack: &str) -> Result<(String, String), Message> {
    let private = rpc::identity::new_key()
        .map_err(|error| error.to_string())?
        .serialize_pem();
    let file = MemoryFile::new(&private)?;
    let mut command = program::command("ssh-keygen", User::Nobody(None));
    let fd = file.pass_to(&mut command);
    command.args(["-y", "-f", &format!("/proc/self/fd/{fd}")]);
    let public = program::output(command, POLL_TIMEOUT, |words| {
        message!("ssh-keygen has failed: {words}")
    })
    .await?;
    Ok((private, format!("{} clusterd-{stack}", public.trim())))
}

/// Returns the keys of an SSH server, up to the first trusted one: each fingerprint with its line for `known_hosts`. Each
/// type takes a connection, and `ufw limit` blocks the sixth.
pub(crate) async fn host_keys(
    host: &str,
    port: u16,
    trusted: &[String],
) -> Result<Vec<(String, String)>, Message> {
    let (mut keys, mut words) = (Vec::<(String, String)>::new(), String::new());
    for kind in ["ed25519", "ecdsa", "rsa"] {
        let mut command = program::command("ssh-keyscan", User::Nobody(None));
        command.args(["-T", "5", "-t", kind, "-p", &port.to_string(), "--", host]);
        let lines = program::output(command, POLL_TIMEOUT, |words| words.into())
            .await
            .unwrap_or_else(|text| {
                words = text.to_string();
                String::new()
            });
        keys.extend(
            lines
                .lines()
                .filter(|line| !line.starts_with('#'))
                .filter_map(|line| {
                    let key = BASE64.decode(line.split(' ').nth(2)?.as_bytes()).ok()?;
                    Some((
                        format!("SHA256:{}", BASE64_NOPAD.encode(&Sha256::digest(key))),
                        format!("{line}\n"),
                    ))
                }),
        );
        if keys.iter().any(|it| trusted.contains(&it.0)) {
            break;
        }
    }
    Some(keys).filter(|keys| !keys.is_empty()).ok_or_else(|| {
        message!(
            "no SSH server answers the leader at {host}, port {port}";
            "check the URL and the firewalls. {words}"
        )
    })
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
    pub fn new(stack: &'a str, source: &'a StackSource) -> Result<Self, Message> {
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

    fn reference(&self, tag: &str) -> String {
        match self.source.settings.branch.as_str() {
            _ if !tag.is_empty() => format!("refs/tags/{tag}"),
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
            // v1.0 follows v1.0-rc1.
            ("versionsort.suffix", "-"),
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

    /// Returns the failure of a call to the server, with the cure that git's words suggest.
    fn unreadable(&self, url: &str, words: &str) -> Message {
        let (stack, lower) = (self.stack, words.to_lowercase());
        let link = api::model::Command::stack_link(stack, None);
        let cure = match self.remote {
            _ if OUTAGES.iter().any(|it| lower.contains(it)) => {
                advice!("check that the Git server runs, and that the managers reach it")
            }
            Remote::Ssh { .. } if url != self.source.settings.url => advice!(
                "correct its URL in .gitmodules,";
                "or give {command} an https:// URL and a --token-file that reads both repositories, since GitHub accepts a deploy \
                 key in only one" => link
            ),
            _ if url != self.source.settings.url => {
                advice!("correct its URL in .gitmodules, or let the source's token read it")
            }
            _ if lower.contains("returned error: 30") => {
                advice!("the server redirects, so add .git to the URL or give the new one with {command}" => link)
            }
            _ if lower.contains("index-pack") => advice!(
                "make the commit smaller than {}, or free space on the leader",
                bytes(CHECKOUT_BYTES_MAX)
            ),
            Remote::Https(_) if lower.contains("certificate") => {
                advice!(
                    "renew the server's certificate, or add its CA to the trusted ones of all managers"
                )
            }
            Remote::Ssh { .. } if lower.contains("host key") => {
                advice!("if the server has a new key, give its fingerprint to --host-key of {command}" => link)
            }
            Remote::Ssh { .. } => advice!(
                "add the deploy key of {command} to the repository," => stack_source(Some(stack));
                "or correct the URL with {command}" => link
            ),
            _ => advice!("correct the URL or --token-file with {command}" => link),
        };
        message!("{url} can't be read ({words})").and(cure)
    }

    /// Returns the branch's newest commit, or that of the highest tag.
    pub async fn head(&self) -> Result<Head, Message> {
        let (settings, stack) = (&self.source.settings, self.stack);
        let (url, reference) = (&settings.url, self.reference(&settings.tag));
        let mut command = program::command("git", User::Nobody(None));
        self.prepare(command.args([
            "ls-remote",
            "--sort=-version:refname",
            "--",
            url,
            &reference,
            &format!("{reference}^{{}}"),
        ]));
        let listed =
            program::output(command, POLL_TIMEOUT, |words| self.unreadable(url, words)).await?;
        let lines = listed.lines().filter_map(|line| line.split_once('\t'));
        let lines = Vec::from_iter(
            lines.filter(|(id, _)| id.len() <= 64 && id.bytes().all(|b| b.is_ascii_hexdigit())),
        );
        let find = |name: &str| {
            lines
                .iter()
                .find(|it| it.1 == name)
                .map(|it| it.0.to_owned())
        };
        if settings.tag.is_empty() {
            let commit = find(&reference).ok_or_else(|| {
            let branch = if settings.branch.is_empty() { "default branch".into() } else { format!("branch {}", settings.branch) };
            message!("{url} has no {branch}"; "push it,"; "or name another with {command}" => stack_branch(&stack))
        })?;
            return Ok(Head {
                commit,
                ..Head::default()
            });
        }
        let mut tags = lines
            .iter()
            .filter_map(|it| it.1.strip_prefix("refs/tags/"));
        let head = tags
            .find(|it| !it.ends_with("^{}") && printable_within(it, 120) == *it)
            .and_then(|tag| {
                // An annotated tag has an id of its own.
                let name = self.reference(tag);
                Some(Head {
                    commit: find(&format!("{name}^{{}}")).or_else(|| find(&name))?,
                    tag: tag.into(),
                })
            });
        head.ok_or_else(|| {
            message!(
                "{url} has no tag like {}", settings.tag;
                "push one,";
                "or change the pattern with {command}" => stack_tag(&stack)
            )
        })
    }

    /// Runs `git` on the repository in `folder`, with the modes that a container's user needs.
    async fn run(
        &self,
        folder: &Path,
        arguments: &[&str],
        explain: impl FnOnce(&str) -> Message,
    ) -> Result<String, Message> {
        let mut command = program::command("/bin/sh", User::Nobody(Some(folder)));
        let script = format!(
            "umask 022; ulimit -f {}; cd {FOLDER}/{FILES} && exec git \"$@\"",
            CHECKOUT_BYTES_MAX / 512
        );
        self.prepare(command.args(["-c", &script, "sh"]).args(arguments));
        command
            .env("GIT_DIR", format!("{FOLDER}/git"))
            .env("GIT_WORK_TREE", format!("{FOLDER}/{FILES}"));
        program::output(command, FETCH_TIMEOUT, explain).await
    }

    async fn local(&self, folder: &Path, arguments: &[&str]) -> Result<String, Message> {
        self.run(folder, arguments, |words| {
            message!("git {} has failed on the leader: {words}", arguments[0])
        })
        .await
    }

    async fn download(
        &self,
        folder: &Path,
        url: &str,
        depth: &str,
        wanted: &[&str],
    ) -> Result<(), Message> {
        let options = [
            "fetch",
            "--quiet",
            depth,
            "--no-tags",
            "--no-auto-gc",
            "--no-recurse-submodules",
            "--",
            url,
        ];
        let arguments = [&options, wanted].concat();
        self.run(folder, &arguments, |words| self.unreadable(url, words))
            .await
            .map(drop)
    }

    /// Fetches the commit of the submodule with this number. A server with Git's first protocol sends only the tips of branches
    /// and tags by their ids, so the second attempt fetches all history.
    async fn download_submodule(
        &self,
        folder: &Path,
        (url, commit): (&str, &str),
        number: usize,
    ) -> Result<(), Message> {
        if self.download(folder, url, TIP, &[commit]).await.is_ok() {
            return Ok(());
        }
        let [heads, tags] =
            ["heads", "tags"].map(|it| format!("+refs/{it}/*:refs/{number}/{it}/*"));
        self.download(folder, url, HISTORY, &[&heads, &tags])
            .await?;
        let missing =
            |_: &str| message!("no branch or tag of {url} has the commit {commit}"; "push it");
        let found = self.run(folder, &["cat-file", "-e", commit], missing).await;
        found.map(drop)
    }

    /// Fetches the newest commit of a run's branch or tag into a folder that has the empty folder [`FILES`].
    pub async fn fetch(&self, folder: &Path, run: &SourceRun) -> Result<Commit, Message> {
        give(folder, NOBODY).await?;
        let format = if run.commit.len() == 64 {
            "--object-format=sha256"
        } else {
            "--object-format=sha1"
        };
        self.local(folder, &["init", "--quiet", "--template=", format])
            .await?;
        self.download(
            folder,
            &self.source.settings.url,
            TIP,
            &[&format!("+{}:refs/deploy", self.reference(&run.tag))],
        )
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

    /// Returns the files of a fetched commit.
    pub async fn tree(&self, folder: &Path, commit: &str) -> Result<Tree, Message> {
        Ok(Tree::new(
            self.local(folder, &["ls-tree", "-r", "-l", "-z", commit])
                .await?,
        ))
    }

    /// Writes a fetched commit to `files`, with its submodules. Returns the paths that it lacks, each with the reason. They fail
    /// only a deploy that reads them.
    pub async fn check_out(
        &self,
        folder: &Path,
        commit: &str,
        tree: &Tree,
    ) -> Result<BTreeMap<String, String>, Message> {
        let mut used = (0, 0);
        admit(&mut used, tree)?;
        self.local(folder, &["read-tree", commit]).await?;
        let (mut missing, mut count) = (BTreeMap::new(), 0);
        let mut left = self
            .submodules(folder, &self.source.settings.url, commit, tree, "")
            .await;
        while let Some(module) = left.pop() {
            count += 1;
            let Submodule { path, commit, url } = &module;
            let add = async {
                let url = url.as_ref().ok_or(
                    "it is not on the server of the repository; commit its files, or use an image",
                )?;
                if count > SUBMODULES_MAX {
                    return Err(
                        message!("a commit may have {SUBMODULES_MAX}"; "commit its files, or use an image"),
                    );
                }
                self.download_submodule(folder, (url, commit), count)
                    .await?;
                let tree = self.tree(folder, commit).await?;
                admit(&mut used, &tree)?;
                self.local(folder, &["update-index", "--force-remove", "--", path])
                    .await?;
                self.local(folder, &["read-tree", &format!("--prefix={path}/"), commit])
                    .await?;
                Ok(self
                    .submodules(folder, url, commit, &tree, &format!("{path}/"))
                    .await)
            };
            match add.await {
                Ok(inner) => left.extend(inner),
                Err(reason) => drop(missing.insert(
                    path.clone(),
                    format!("{path} is a submodule, which the cluster can't fetch: {reason}"),
                )),
            }
        }
        self.local(folder, &["checkout-index", "--all", "--force"])
            .await?;
        let large = self
            .local(folder, &["ls-files", "-z", ":(attr:filter=lfs)"])
            .await?;
        missing.extend(large.split_terminator('\0').map(|path| {
        (path.to_owned(), format!("{path} is in Git LFS, which the cluster doesn't fetch; commit the file itself, or use an image"))
    }));
        give(folder, 0).await.map(|()| missing)
    }

    /// Returns the submodules of a commit of the repository at `url`, whose files are at `prefix`.
    async fn submodules(
        &self,
        folder: &Path,
        url: &str,
        commit: &str,
        tree: &Tree,
        prefix: &str,
    ) -> Vec<Submodule> {
        if tree.submodules().next().is_none() {
            return Vec::new();
        }
        // Without that file, no submodule has a URL.
        let listed = self
            .local(
                folder,
                &[
                    "config",
                    "-z",
                    "--list",
                    "--no-includes",
                    "--blob",
                    &format!("{commit}:.gitmodules"),
                ],
            )
            .await
            .unwrap_or_default();
        let settings = BTreeMap::from_iter(listed.split('\0').filter_map(|it| it.split_once('\n')));
        let urls = BTreeMap::from_iter(settings.iter().filter_map(|(key, path)| {
            Some((
                *path,
                *settings.get(&*format!("{}.url", key.strip_suffix(".path")?))?,
            ))
        }));
        let module = |(path, commit): (&str, &str)| Submodule {
            path: format!("{prefix}{path}"),
            commit: commit.into(),
            url: urls.get(path).and_then(|it| submodule_url(url, it)),
        };
        tree.submodules().map(module).collect()
    }
}

struct Submodule {
    path: String,
    commit: String,
    /// Absent if it is on another server.
    url: Option<String>,
}

/// Adds a tree to the bytes and files of a checkout, unless they would exceed the limits.
fn admit(used: &mut (u64, usize), tree: &Tree) -> Result<(), Message> {
    let (size, count) = (used.0.saturating_add(tree.bytes()), used.1 + tree.count());
    if size > CHECKOUT_BYTES_MAX || count > CHECKOUT_FILES_MAX || tree.is_cut() {
        return Err(message!(
            "the commit has {} in {count} files, and the limits are {} and {CHECKOUT_FILES_MAX}", bytes(size), bytes(CHECKOUT_BYTES_MAX);
            "deploy from a smaller repository"
        ));
    }
    *used = (size, count);
    Ok(())
}

/// Changes the owner of a folder and all in it. Follows no link.
async fn give(folder: &Path, user: u32) -> Result<(), Message> {
    let mut command = program::command("chown", User::Same);
    command.args(["-RPh", &format!("{user}:0")]).arg(folder);
    let explain =
        |words: &str| message!("the leader can't change the owner of the checkout: {words}");
    program::output(command, FETCH_TIMEOUT, explain)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cure_for_a_private_submodule_needs_no_second_deploy_key() {
        let mut source = StackSource::default();
        source.settings.url = "git@example.test:shop/site.git".into();
        let git = Git::new("shop", &source).unwrap();
        let text = git.unreadable("git@example.test:shop/theme.git", "Repository not found");
        assert!(
            text.contains("an https:// URL and a --token-file"),
            "{text}"
        );
    }
}
