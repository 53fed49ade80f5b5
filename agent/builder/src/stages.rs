//! Runs each needed stage on its own thread. A stage waits at the instruction that uses another one.

use crate::error::{Error, Result};
use crate::options::NamedContext;
use crate::steps::{self, Build, State};
use dockerfile::{Origin, Settings};
use images::ImageId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

struct Stages<'a, 'b> {
    build: &'a Build<'b>,
    /// Result of each stage; `None` after a failure.
    results: Vec<OnceLock<Option<State>>>,
    /// Images by name, so that each is fetched once and means the same in all stages.
    fetched: Mutex<BTreeMap<String, Arc<Mutex<Option<ImageId>>>>>,
    first_error: OnceLock<Error>,
}

/// Returns the result of the target stage. The first failure cancels all other stages.
pub(crate) fn run(build: &Build<'_>) -> Result<State> {
    let plan = build.plan;
    let stages = Stages {
        build,
        results: vec![OnceLock::new(); plan.stages.len()],
        fetched: Mutex::default(),
        first_error: OnceLock::new(),
    };
    let result = std::thread::scope(|scope| {
        for index in plan.needed.range(..plan.target) {
            scope.spawn(|| stages.stage(*index));
        }
        stages.stage(plan.target)
    });
    stages.first_error.into_inner().map_or(result, Err)
}

impl Stages<'_, '_> {
    /// Runs a stage, or waits for the thread that does.
    fn stage(&self, index: usize) -> Result<State> {
        let result = self.results[index].get_or_init(|| {
            let failed = |error| {
                self.first_error.get_or_init(|| error);
                self.build.cancel.cancel();
            };
            steps::run_stage(self.build, index, &|origin| self.load(origin))
                .map_err(failed)
                .ok()
        });
        result.clone().ok_or(Error::Cancelled)
    }

    fn load(&self, origin: &Origin) -> Result<State> {
        let image = match origin {
            Origin::Stage(index) => return self.stage(*index),
            Origin::Scratch => None,
            Origin::Image(name) => match self.build.options.context(name) {
                None => Some(self.fetch(name)?),
                Some(NamedContext::Image(other)) if other == "scratch" => None,
                Some(NamedContext::Image(other)) => Some(self.fetch(other)?),
                Some(NamedContext::Built(id)) => Some(*id),
                // The stage copies the folder.
                Some(NamedContext::Folder(_)) => None,
            },
        };
        let config = match image {
            Some(id) => self.build.hold(id)?,
            None => serde_json::json!({ "created": "1970-01-01T00:00:00Z" }),
        };
        Ok(State {
            image,
            settings: Settings::new(config, self.build.plan.globals.escape),
        })
    }

    fn fetch(&self, name: &str) -> Result<ImageId> {
        let mut fetched = self.fetched.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = fetched.entry(name.into()).or_default().clone();
        drop(fetched);
        let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
        match *slot {
            Some(id) => Ok(id),
            None => Ok(*slot.insert(self.build.host.fetch(name, &self.build.cancel)?)),
        }
    }
}
