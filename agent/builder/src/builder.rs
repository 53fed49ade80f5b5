//! Gets the Dockerfile of a build, plans it, and names the result.

use crate::context::{self, Folders};
use crate::error::{Error, Result};
use crate::host::Host;
use crate::options::{CONTEXT_FOLDER, NamedContext, Options};
use crate::prune::{self, CacheRecord, Prune};
use crate::scratch::Scratch;
use crate::stages;
use crate::steps::{Build, check_platform};
use crate::workspace::Workspace;
use dockerfile::{Command, Ignore, Inputs, Plan};
use images::{Hold, ImageId, Platform, Store};
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// A node's builder. Cheap to clone.
#[derive(Clone)]
pub struct Builder(Arc<Workspace>);

/// A build whose Dockerfile is valid.
pub struct Prepared {
    workspace: Arc<Workspace>,
    /// Folder with the context, if it has arrived as an archive.
    unpacked: Option<Scratch>,
    /// Rules that replace the `.dockerignore` of the client's folder.
    ignore: Option<Ignore>,
    options: Options,
    text: Arc<str>,
    plan: Plan,
}

/// Result of a build. The image isn't collected before this is dropped.
pub struct Built {
    pub id: ImageId,
    _hold: Hold,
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
        let root = scratch.path().join(CONTEXT_FOLDER);
        context::receive(body, &root)
            .map_err(|error| format!("can't read the build context: {error}"))?;
        for folder in options.packed_folders() {
            context::take_folder(&root, folder, scratch.path())?;
        }
        let text = context::take_dockerfile(&root, &options.dockerfile)?;
        // Clients add a Dockerfile under such a name, which `docker` ends with a random number.
        if let Some(name) = options.dockerfile.strip_prefix(".dockerfile.") {
            let is_random = name.chars().all(|c| c.is_ascii_hexdigit());
            options.dockerfile = if is_random { "Dockerfile" } else { name }.into();
        }
        Ok(Prepared {
            unpacked: Some(scratch),
            ..self.plan(text, options)?
        })
    }

    /// Fetches the Dockerfile from the folders of the host's client. The build fetches its context from there too.
    pub fn prepare_from_folders(&self, host: &dyn Host, options: Options) -> Result<Prepared> {
        check_platform(options.platform.as_deref())?;
        let (text, ignore) = context::fetch_dockerfile(&self.0, host, &options.dockerfile)?;
        Ok(Prepared {
            ignore,
            ..self.plan(text, options)?
        })
    }

    fn plan(&self, text: String, options: Options) -> Result<Prepared> {
        let text: Arc<str> = text.into();
        let inputs = Inputs {
            args: &options.args,
            target: options.target.as_deref(),
            architecture: &Platform::host().architecture,
            contexts: &Vec::from_iter(options.contexts.keys().map(String::as_str)),
        };
        let plan = dockerfile::parse(&text)
            .and_then(|file| Plan::new(file, inputs))
            .map_err(|error| Error::Dockerfile {
                file: options.dockerfile.clone(),
                content: text.clone(),
                error,
                code: None,
            })?;
        Ok(Prepared {
            workspace: self.0.clone(),
            unpacked: None,
            ignore: None,
            options,
            text,
            plan,
        })
    }

    /// Returns true while a build runs.
    #[must_use]
    pub fn is_building(&self) -> bool {
        Arc::strong_count(&self.0.running) > 1
    }

    /// Lists the content of the cache.
    pub fn cache(&self) -> Vec<CacheRecord> {
        prune::records(&self.0)
    }

    /// Removes a part of the cache, and returns it. Images in `in_use` keep their layers.
    pub fn prune(&self, prune: &Prune<'_>, in_use: &[ImageId]) -> Result<Vec<CacheRecord>> {
        prune::prune(&self.0, prune, in_use)
    }
}

impl Prepared {
    /// Builds and names the image. Finished steps stay in the cache if the build fails or is cancelled.
    pub fn run(self, host: &dyn Host, cancel: &CancellationToken) -> Result<Built> {
        let (workspace, options) = (&*self.workspace, &self.options);
        let _running = workspace.running.clone();
        let unpacked = self.unpacked.as_ref();
        let unpacked = unpacked.map(|scratch| scratch.path());
        let built = self.commit(&Build {
            workspace,
            folders: Folders::new(workspace, host, options, self.ignore.as_ref(), unpacked),
            options,
            text: &self.text,
            plan: &self.plan,
            host,
            cancel: cancel.child_token(),
            holds: Default::default(),
            next_step: Default::default(),
        });
        if let Err(error) = workspace.collect() {
            tracing::warn!(%error, "can't shrink the build cache");
        }
        built
    }

    fn commit(&self, build: &Build<'_>) -> Result<Built> {
        self.fetch_sources(build)?;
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
        Ok(Built { id, _hold })
    }

    /// Fetches the paths in the client's folders that the Dockerfile names.
    fn fetch_sources(&self, build: &Build<'_>) -> Result<()> {
        let named = self.options.contexts.iter();
        let named = named.filter_map(|(name, context)| match context {
            NamedContext::Folder(folder) => Some((Some(name.as_str()), folder.as_str())),
            _ => None,
        });
        let main = self.unpacked.is_none().then_some((None, CONTEXT_FOLDER));
        for (name, folder) in main.into_iter().chain(named) {
            let sources = self.plan.sources(name);
            if !sources.is_empty() {
                let text = format!("load build context {}", name.unwrap_or_default());
                let step = build.step(Some("internal"), None, text.trim_end());
                step.run(|| build.folders.get(folder, &sources, &|text| step.note(text)))?;
            }
        }
        Ok(())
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
            host.warn(&format!(
                "The build argument {name} has no effect: add ARG {name} to the Dockerfile"
            ));
        }
    }
}
