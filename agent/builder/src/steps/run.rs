//! RUN and its mounts.

use super::source::{Pattern, Source};
use super::stage::{Stage, State};
use crate::cache_folders::{DATA, Use};
use crate::error::{Error, Result};
use crate::files::{self, Writer};
use crate::host::{MountSource, Process, ProcessMount};
use crate::scratch::Scratch;
use dockerfile::{CommandLine, Ignore, Mount, MountKind, Run};
use images::Digest;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Path in the container of a heredoc that starts with `#!`.
const SCRIPT: &str = "/.build-script";
/// Default path in the container of an SSH agent's socket, without its number.
const AGENT: &str = "/run/buildkit/ssh_agent";

/// Returns true for the build arguments that commands get without ARG, and that don't affect the cache.
pub(crate) fn is_proxy(name: &str) -> bool {
    let scheme = name.to_lowercase();
    matches!(
        scheme.strip_suffix("_proxy"),
        Some("http" | "https" | "ftp" | "all" | "no")
    )
}

pub(super) fn execute(stage: &Stage<'_, '_>, text: &str, run: &Run) -> Result<State> {
    let settings = &stage.state.settings;
    let scope = settings.scope();
    let (mut mounts, mut digests) = (Vec::new(), Vec::new());
    for text in &run.mounts {
        let mount = Mount::parse(&scope.word(text)?)?;
        let source = Source::open(stage, mount.from.clone())?;
        if mount.kind == MountKind::Bind || mount.from.is_some() {
            digests.push(source.digest(Pattern::flat(&mount.source), &Ignore::default())?);
        }
        mounts.push((mount, source));
    }
    let inputs = (
        settings.argv(&run.command),
        scope.variables,
        settings.user(),
        settings.absolute("."),
        digests,
    );
    stage.add_layer(text, &inputs, &|root| {
        run_container(stage, run, &mounts, root)
    })
}

fn run_container(
    stage: &Stage<'_, '_>,
    run: &Run,
    mounts: &[(Mount, Source<'_, '_>)],
    root: &Path,
) -> Result<()> {
    let (build, settings) = (stage.build, &stage.state.settings);
    let mut caches = Vec::new();
    for (mount, source) in mounts {
        if mount.kind == MountKind::Cache {
            let (name, is_exclusive) = (
                cache_name(&build.options.scope, mount, source)?,
                mount.locked,
            );
            caches.push(Use { name, is_exclusive });
        }
    }
    let _lease = build.workspace.cache_mounts.lease(caches, &build.cancel)?;
    let mut env = build.options.args.clone();
    env.retain(|name, _| is_proxy(name));
    env.extend(settings.scope().variables);
    let mut container = Container {
        stage,
        env,
        mounts: Vec::new(),
        memory: Vec::new(),
        agents: Vec::new(),
    };
    for (mount, source) in mounts {
        container.add_mount(mount, source)?;
    }
    let argv = match &run.command {
        CommandLine::Shell(script) if script.starts_with("#!") => {
            let mount = Mount {
                target: SCRIPT.into(),
                mode: Some(0o755),
                read_only: true,
                ..Mount::default()
            };
            container.add_file(&mount, script.as_bytes())?;
            vec![SCRIPT.into()]
        }
        command => settings.argv(command),
    };
    // A mount inside another one comes after it.
    container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    let command = argv.join(" ");
    let process = Process {
        rootfs: root.into(),
        argv,
        env: container
            .env
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect(),
        user: settings.user().into(),
        working_dir: settings.absolute("."),
        mounts: container.mounts,
        network: run.network.clone(),
    };
    match build
        .host
        .run(process, &|event| stage.step.report(event), &build.cancel)?
    {
        0 => Ok(()),
        code => Err(Error::Exit { command, code }),
    }
}

/// Returns the name of a cache's folder. A cache that starts with other content is another cache.
fn cache_name(scope: &str, mount: &Mount, source: &Source<'_, '_>) -> Result<Digest> {
    let mut name = format!("{}:{}:{:?}:{}", mount.uid, mount.gid, mount.mode, mount.id);
    if !scope.is_empty() {
        name.insert_str(0, &format!("scope {scope:?} "));
    }
    if mount.from.is_some() {
        name += &source.digest(Pattern::flat(&mount.source), &Ignore::default())?;
    }
    Ok(Digest::of(name.as_bytes()))
}

/// The parts of a container that mounts contribute to.
struct Container<'a, 'b> {
    stage: &'a Stage<'a, 'b>,
    env: dockerfile::Variables,
    mounts: Vec<ProcessMount>,
    /// Folders of the files in memory, and of sockets.
    memory: Vec<Scratch>,
    /// Guards that stop forwarding to SSH agents.
    agents: Vec<DropGuard>,
}

impl Container<'_, '_> {
    fn add_mount(&mut self, mount: &Mount, source: &Source<'_, '_>) -> Result<()> {
        let source = match mount.kind {
            MountKind::Secret => return self.add_secret(mount),
            MountKind::Ssh => return self.add_agent(mount),
            MountKind::Cache => MountSource::Bind(self.cache(mount, source)?),
            MountKind::Tmpfs => {
                let size = mount.size.iter().map(|size| format!("size={size}"));
                MountSource::Tmpfs(size.chain(["exec".into()]).collect())
            }
            MountKind::Bind => {
                let path = files::resolve(source.mount(&mount.source)?, Path::new(&mount.source));
                MountSource::Bind(path.map_err(Error::io("mount", &mount.source))?)
            }
        };
        self.push(mount, source);
        Ok(())
    }

    /// Returns the folder of a leased cache. A new one starts with the content of `from`.
    fn cache(&self, mount: &Mount, source: &Source<'_, '_>) -> Result<PathBuf> {
        let fill = |data: &Path| {
            let failed = || Error::io("create the cache", &mount.target);
            let access = mount.mode.unwrap_or(0o755);
            files::set_access(data, (mount.uid, mount.gid), access).map_err(failed())?;
            if mount.from.is_some() {
                let (mut writer, all) = (Writer::new(data), Ignore::default());
                for first in source.select(Pattern::flat(&mount.source))? {
                    files::copy(&first.path, &all, &mut writer, Path::new("/")).map_err(failed())?;
                }
            }
            Ok(())
        };
        let caches = &self.stage.build.workspace.cache_mounts;
        let description = format!("cached mount {}", mount.id);
        Ok(caches
            .create(
                cache_name(&self.stage.build.options.scope, mount, source)?,
                &description,
                fill,
            )?
            .join(DATA))
    }

    fn add_agent(&mut self, mount: &Mount) -> Result<()> {
        let (build, id) = (self.stage.build, &mount.id);
        let scratch = build.workspace.scratch()?;
        let path = scratch.path().join("agent");
        let bind = |dir: File| {
            // The path of a socket may have only 107 bytes.
            let listener = UnixListener::bind(format!("/proc/self/fd/{}/agent", dir.as_raw_fd()))?;
            files::set_access(&path, (mount.uid, mount.gid), mount.mode.unwrap_or(0o600))?;
            Ok(listener)
        };
        let listener = File::open(scratch.path()).and_then(bind);
        let listener = listener.map_err(Error::io("create", &path))?;
        let stop = CancellationToken::new();
        if !build.host.forward_agent(id, listener, stop.clone())? {
            return match mount.required {
                true => Err(format!(
                    "the SSH agent {id} is missing; use `docker build --ssh {id}`"
                )
                .into()),
                false => Ok(()),
            };
        }
        let mut mount = mount.clone();
        if mount.target.is_empty() {
            mount.target = format!("{AGENT}.{}", self.agents.len());
        }
        if self.agents.is_empty() {
            let target = self.stage.state.settings.absolute(&mount.target);
            self.env.entry("SSH_AUTH_SOCK".into()).or_insert(target);
        }
        self.agents.push(stop.drop_guard());
        self.memory.push(scratch);
        self.push(&mount, MountSource::Bind(path));
        Ok(())
    }

    fn add_secret(&mut self, mount: &Mount) -> Result<()> {
        let id = &mount.id;
        let Some(content) = self.stage.build.host.secret(id)? else {
            return match mount.required {
                true => Err(format!(
                    "the secret {id} is missing; build with --secret id={id},src=FILE"
                )
                .into()),
                false => Ok(()),
            };
        };
        if let Some(name) = &mount.env {
            self.env
                .insert(name.clone(), String::from_utf8_lossy(&content).into());
        }
        if mount.target.is_empty() {
            return Ok(());
        }
        self.add_file(mount, &content)
    }

    /// Mounts a file that is never written to disk.
    fn add_file(&mut self, mount: &Mount, content: &[u8]) -> Result<()> {
        let scratch = self.stage.build.workspace.scratch()?;
        let path = scratch.mount_memory()?.join("file");
        std::fs::write(&path, content)
            .and_then(|()| {
                files::set_access(&path, (mount.uid, mount.gid), mount.mode.unwrap_or(0o400))
            })
            .map_err(Error::io("write", &mount.target))?;
        self.memory.push(scratch);
        self.push(mount, MountSource::Bind(path));
        Ok(())
    }

    fn push(&mut self, mount: &Mount, source: MountSource) {
        let target = self.stage.state.settings.absolute(&mount.target);
        self.mounts.push(ProcessMount {
            source,
            target,
            read_only: mount.read_only,
        });
    }
}
