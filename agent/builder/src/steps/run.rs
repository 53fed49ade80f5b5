//! RUN and its mounts.

use super::source::Source;
use super::stage::{Stage, State};
use crate::error::{Error, Result};
use crate::files;
use crate::host::{MountSource, Process, ProcessMount};
use crate::scratch::Scratch;
use dockerfile::{CommandLine, Ignore, Mount, MountKind, Run};
use std::path::Path;

/// Path in the container of a heredoc that starts with `#!`.
const SCRIPT: &str = "/.build-script";

/// Returns true for the build arguments that commands get without ARG, and that don't affect the cache.
pub(crate) fn is_proxy(name: &str) -> bool {
    let scheme = name.to_lowercase();
    matches!(
        scheme.strip_suffix("_proxy"),
        Some("http" | "https" | "ftp" | "all" | "no")
    )
}

pub(super) fn execute(stage: &Stage<'_>, text: &str, run: &Run) -> Result<State> {
    let settings = &stage.state.settings;
    let scope = settings.scope();
    let (mut mounts, mut digests) = (Vec::new(), Vec::new());
    for text in &run.mounts {
        let mount = Mount::parse(&scope.word(text)?)?;
        let source = Source::open(stage, mount.from.clone())?;
        if mount.kind == MountKind::Bind {
            digests.push(source.digest(&mount.source, &Ignore::default())?);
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
    stage: &Stage<'_>,
    run: &Run,
    mounts: &[(Mount, Source<'_>)],
    root: &Path,
) -> Result<()> {
    let (build, settings) = (stage.build, &stage.state.settings);
    let caches = mounts
        .iter()
        .map(|(mount, _)| mount)
        .filter(|mount| mount.kind == MountKind::Cache);
    let _lease = build
        .workspace
        .cache_mounts
        .lease(&Vec::from_iter(caches), &build.cancel)?;
    let mut env = build.options.args.clone();
    env.retain(|name, _| is_proxy(name));
    env.extend(settings.scope().variables);
    let mut container = Container {
        stage,
        env,
        mounts: Vec::new(),
        memory: Vec::new(),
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
    let code = build
        .host
        .run(process, &mut |data| stage.output.write(data), &build.cancel);
    stage.output.finish();
    match code? {
        0 => Ok(()),
        code => Err(Error::Exit(code)),
    }
}

/// The parts of a container that mounts contribute to.
struct Container<'a> {
    stage: &'a Stage<'a>,
    env: dockerfile::Variables,
    mounts: Vec<ProcessMount>,
    /// File systems of the files in memory.
    memory: Vec<Scratch>,
}

impl Container<'_> {
    fn add_mount(&mut self, mount: &Mount, source: &Source<'_>) -> Result<()> {
        let source = match mount.kind {
            MountKind::Secret => return self.add_secret(mount),
            MountKind::Cache => {
                MountSource::Bind(self.stage.build.workspace.cache_mounts.data(mount))
            }
            MountKind::Tmpfs => {
                let size = mount.size.iter().map(|size| format!("size={size}"));
                MountSource::Tmpfs(size.chain(["exec".into()]).collect())
            }
            MountKind::Bind => {
                let path = files::resolve(source.mount()?, Path::new(&mount.source));
                MountSource::Bind(path.map_err(Error::io("mount", &mount.source))?)
            }
        };
        self.push(mount, source);
        Ok(())
    }

    fn add_secret(&mut self, mount: &Mount) -> Result<()> {
        let id = &mount.id;
        let Some(content) = self.stage.build.options.secrets.get(id) else {
            return match mount.required {
                true => Err(format!(
                    "the secret {id} is missing; use `clusterctl build --secret id={id},src=FILE`"
                )
                .into()),
                false => Ok(()),
            };
        };
        if let Some(name) = &mount.env {
            self.env
                .insert(name.clone(), String::from_utf8_lossy(content).into());
        }
        if mount.target.is_empty() {
            return Ok(());
        }
        self.add_file(mount, content)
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
