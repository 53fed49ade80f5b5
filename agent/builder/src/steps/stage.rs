//! A stage in progress, and the caching of its layers.

use super::reporter::Reporter;
use crate::context::Folders;
use crate::error::Result;
use crate::host::Host;
use crate::options::Options;
use crate::progress::{Event, Step};
use crate::workspace::Workspace;
use dockerfile::{Origin, Plan, Settings};
use images::{Digest, Hold, ImageId};
use serde_json::Value;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio_util::sync::CancellationToken;

/// State that the stages of one build share.
pub(crate) struct Build<'a> {
    pub workspace: &'a Workspace,
    pub folders: Folders<'a>,
    pub options: &'a Options,
    /// Text of the Dockerfile.
    pub text: &'a Arc<str>,
    pub plan: &'a Plan,
    pub host: &'a dyn Host,
    pub cancel: CancellationToken,
    pub holds: Mutex<Vec<Hold>>,
    pub next_step: AtomicUsize,
}

/// Result of the instructions so far.
#[derive(Clone)]
pub(crate) struct State {
    /// Image with the layers; absent for `scratch`.
    pub image: Option<ImageId>,
    pub settings: Settings,
}

/// Fetches an image, or waits for another stage.
pub(crate) type Load<'a> = &'a dyn Fn(&Origin) -> Result<State>;

/// A stage during one of its steps.
pub(super) struct Stage<'a, 'b> {
    pub build: &'a Build<'b>,
    pub index: usize,
    pub load: Load<'a>,
    pub step: &'a Reporter<'a>,
    pub state: State,
}

impl Build<'_> {
    pub fn step<'a>(
        &'a self,
        stage: Option<&'a str>,
        position: Option<(usize, usize)>,
        text: &'a str,
    ) -> Reporter<'a> {
        let id = self.next_step.fetch_add(1, Ordering::Relaxed);
        Reporter {
            host: self.host,
            step: Step {
                id,
                stage,
                position,
                text,
            },
        }
    }

    /// Keeps an image until the build ends, and returns its config. Fails if the image is gone.
    pub fn hold(&self, id: ImageId) -> Result<Value> {
        let hold = self.workspace.images.hold(id);
        self.holds
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(hold);
        Ok(self.workspace.images.config_json(id)?)
    }

    pub fn layers(&self, image: Option<ImageId>) -> Result<Vec<PathBuf>> {
        let image = image
            .map(|id| self.workspace.images.get(&id.to_string()))
            .transpose()?;
        Ok(image.map(|image| image.layers).unwrap_or_default())
    }
}

/// Returns a cache key. If a new release formats a value differently, its step runs once more.
pub(super) fn key(inputs: &dyn Debug) -> Digest {
    Digest::of(format!("{inputs:?}").as_bytes())
}

impl Stage<'_, '_> {
    /// Returns the state with one more layer: from the cache, or with the changes that `change` makes to the mounted root.
    /// `inputs` must cover all that the changes depend on, besides the lower layers and the instruction's text.
    pub fn add_layer(
        &self,
        text: &str,
        inputs: &dyn Debug,
        change: &dyn Fn(&Path) -> Result<()>,
    ) -> Result<State> {
        let (build, workspace) = (self.build, self.build.workspace);
        let State {
            image: parent,
            mut settings,
        } = self.state.clone();
        let key = key(&(parent.map(|id| id.hex()), text, inputs));
        let key = match build.options.scope.as_str() {
            "" => key,
            scope => self::key(&(scope, key)),
        };
        let (id, is_cached) = if build
            .options
            .uses_cache(&build.plan.stages[self.index].name)
            && let Some(id) = workspace.steps.get(key)
            && let Ok(config) = build.hold(id)
        {
            settings.record(text, config["created"].as_str());
            (id, true)
        } else {
            let scratch = workspace.scratch()?;
            change(&scratch.mount_layers(&build.layers(parent)?)?)?;
            let upper = scratch.unmount_layers()?;
            settings.record(text, Some(&jiff::Timestamp::now().to_string()));
            let id =
                workspace
                    .images
                    .commit_moving(parent, Some(&upper), settings.file().clone())?;
            build.hold(id)?;
            workspace.steps.insert(key, id)?;
            (id, false)
        };
        self.step.report(Event::Layer {
            image: id,
            is_cached,
        });
        Ok(State {
            image: Some(id),
            settings,
        })
    }
}
