//! Receives a build context, plans its build, and names the result.

use crate::error::{Error, Result};
use crate::files::{self, Writer};
use crate::host::Host;
use crate::options::Options;
use crate::scratch::Scratch;
use crate::stages;
use crate::steps::{Build, check_platform};
use crate::workspace::Workspace;
use dockerfile::{Command, Ignore, Plan, clean_path};
use images::{ImageId, Platform, Store};
use jiff::Timestamp;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use tokio_util::sync::CancellationToken;

/// Maximum size of a Dockerfile or `.dockerignore`.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Maximum size of all cache mounts after a build.
const CACHE_MOUNT_BYTES_MAX: u64 = 10 << 30;
const CONTEXT: &str = "context";
const IGNORE_FILE: &str = ".dockerignore";

/// A node's builder. Cheap to clone.
#[derive(Clone)]
pub struct Builder(Arc<Workspace>);

/// A build whose context has arrived and whose Dockerfile is valid.
pub struct Prepared {
    workspace: Arc<Workspace>,
    scratch: Scratch,
    options: Options,
    plan: Plan,
}

impl Builder {
    /// Removes what interrupted builds left in `dir`, which should be on the store's file system. The first build
    /// creates it.
    pub fn open(dir: &Path, images: Store) -> Self {
        Self(Arc::new(Workspace::open(dir, images)))
    }

    /// Reads a context: a tar archive, which may be compressed, or only a Dockerfile.
    pub fn prepare(&self, body: &mut (dyn Read + Send), mut options: Options) -> Result<Prepared> {
        check_platform(options.platform.as_deref())?;
        let scratch = self.0.scratch()?;
        let context = scratch.path().join(CONTEXT);
        receive(body, &context)
            .map_err(|error| format!("can't read the build context: {error}"))?;
        let text = take_dockerfile(&context, &options.dockerfile)?;
        // Clients add a Dockerfile under such a name, which `docker` ends with a random number.
        if let Some(name) = options.dockerfile.strip_prefix(".dockerfile.") {
            let is_random = name.chars().all(|c| c.is_ascii_hexdigit());
            options.dockerfile = if is_random { "Dockerfile" } else { name }.into();
        }
        let plan = dockerfile::parse(&text)
            .and_then(|file| {
                Plan::new(
                    file,
                    &options.args,
                    options.target.as_deref(),
                    &Platform::host().architecture,
                )
            })
            .map_err(|error| Error::Dockerfile {
                file: options.dockerfile.clone(),
                error,
                code: None,
            })?;
        Ok(Prepared {
            workspace: self.0.clone(),
            scratch,
            options,
            plan,
        })
    }

    /// Removes the cache mounts that were last used before `until`, and older steps that no image needs. With `all`, the
    /// other older steps leave the cache too. Returns the removed steps and the freed bytes.
    pub fn prune(
        &self,
        all: bool,
        until: Timestamp,
        in_use: &[ImageId],
    ) -> Result<(Vec<ImageId>, u64)> {
        let Workspace { images, steps, .. } = &*self.0;
        let created = |id: &ImageId| {
            images
                .describe(&id.to_string())
                .ok()?
                .created?
                .parse::<Timestamp>()
                .ok()
        };
        let mut old = steps.images();
        old.retain(|id| created(id) < Some(until));
        let pruned = images.prune(&old, false, in_use)?;
        if all {
            steps.retain(|id| !old.contains(&id));
        }
        let removed = pruned
            .removed
            .iter()
            .filter_map(|removed| removed.deleted)
            .collect();
        Ok((
            removed,
            pruned.freed_bytes + self.0.collect(0, until.into())?,
        ))
    }
}

impl Prepared {
    /// Builds and names the image. Finished steps stay in the cache if the build fails or is cancelled.
    pub fn run(self, host: &dyn Host, cancel: &CancellationToken) -> Result<ImageId> {
        let build = Build {
            workspace: &self.workspace,
            context: self.scratch.path().join(CONTEXT),
            options: &self.options,
            plan: &self.plan,
            host,
            cancel: cancel.child_token(),
            holds: Default::default(),
        };
        let built = self.commit(&build);
        if let Err(error) = self
            .workspace
            .collect(CACHE_MOUNT_BYTES_MAX, SystemTime::now())
        {
            tracing::warn!(%error, "can't shrink the build cache");
        }
        built
    }

    fn commit(&self, build: &Build<'_>) -> Result<ImageId> {
        let mut state = stages::run(build)?;
        self.warn_of_unused_args(build.host, &state.settings.args);
        for (name, value) in &self.options.labels {
            state.settings.set_label(name, value);
        }
        let images = &self.workspace.images;
        let id = images.commit(state.image, None, state.settings.file().clone())?;
        let _hold = images.hold(id);
        for tag in &self.options.tags {
            images.tag(&id.to_string(), tag)?;
        }
        images.sync()?;
        Ok(id)
    }

    fn warn_of_unused_args(&self, host: &dyn Host, used: &dockerfile::Variables) {
        let mut unused: Vec<&String> = self.options.args.keys().collect();
        unused.retain(|name| {
            !used.contains_key(*name)
                && !self.plan.globals.variables.contains_key(*name)
                && !crate::steps::is_proxy(name)
        });
        for instruction in self
            .plan
            .stages
            .iter()
            .flat_map(|stage| &stage.instructions)
        {
            if let Command::Arg(declared) = &instruction.command {
                unused.retain(|name| declared.iter().all(|(other, _)| other != *name));
            }
        }
        for name in unused {
            host.print(&format!("[Warning] The build argument {name} has no effect: add ARG {name} to the Dockerfile\n"));
        }
    }
}

fn receive(body: &mut (dyn Read + Send), context: &Path) -> io::Result<()> {
    fs::create_dir(context)?;
    files::set_access(context, (0, 0), 0o755)?;
    let (is_tar, mut content) = files::detect_tar(images::decompress(body)?)?;
    if is_tar {
        let mut writer = Writer::new(context);
        writer.owner = Some((0, 0));
        files::unpack(&mut content, &mut writer, Path::new(""))
    } else {
        io::copy(
            &mut content.take(FILE_BYTES_MAX + 1),
            &mut File::create(context.join("Dockerfile"))?,
        )
        .map(drop)
    }
}

/// Reads the Dockerfile. Clients send it and `.dockerignore` even if they are excluded, so they are removed here.
fn take_dockerfile(context: &Path, name: &str) -> Result<String> {
    let text = match read(context, name)? {
        None if name == "Dockerfile" => read(context, "dockerfile")?,
        found => found,
    };
    let text = text
        .ok_or_else(|| format!("the build context has no {name}; name the Dockerfile with -f"))?;
    let ignore = Ignore::parse(&read(context, IGNORE_FILE)?.unwrap_or_default());
    let ignore = ignore.map_err(|problem| format!("{IGNORE_FILE}: {problem}"))?;
    for name in [&clean_path(name), IGNORE_FILE] {
        if ignore.excludes(name) || name.starts_with(".dockerfile.") {
            files::remove(context, Path::new(name)).map_err(Error::io("remove", name))?;
        }
    }
    Ok(dockerfile::decode(&text))
}

fn read(context: &Path, name: &str) -> Result<Option<Vec<u8>>> {
    let path = files::resolve(context, Path::new(name)).map_err(Error::io("read", name))?;
    match path.metadata().ok().filter(fs::Metadata::is_file) {
        Some(meta) if meta.len() > FILE_BYTES_MAX => {
            Err(format!("{name} is larger than {FILE_BYTES_MAX} bytes").into())
        }
        Some(_) => fs::read(path).map(Some).map_err(Error::io("read", name)),
        None => Ok(None),
    }
}
