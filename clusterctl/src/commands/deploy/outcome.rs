//! The result of `deploy --format json`.

use super::plan::{EffectRow, effect_rows};
use crate::client::Client;
use crate::commands::stack::history;
use crate::{output, screen};
use anyhow::Result;
use api::model::ReleaseResult;
use api::proto::DeployStackReply;
use api::wire::StackObject;
use serde::Serialize;

/// Progress of a deploy, as far as it has come.
#[derive(Default, Serialize)]
pub struct Outcome {
    /// Absent if the files could not be read.
    pub stack: Option<String>,
    /// Absent if the deploy has begun no release.
    release: Option<u32>,
    result: ReleaseResult,
    /// Release to which the stack has returned after a failure.
    returned_to: Option<u32>,
    /// Names of services.
    created: Vec<String>,
    updated: Vec<String>,
    removed: Vec<String>,
    urls: Vec<String>,
    warnings: Vec<String>,
    /// Effects for which the deploy has lacked consent.
    effects: Vec<EffectRow>,
    error: Option<String>,
}

impl Outcome {
    /// Notes the changes that the leader has accepted.
    pub fn accept(&mut self, reply: &DeployStackReply) {
        self.release = reply.release;
        self.created = services(&reply.created);
        self.updated = services(&reply.updated);
        self.removed = services(&reply.removed);
        self.urls.clone_from(&reply.urls);
    }

    /// Prints the outcome with the present state of its release.
    pub async fn print(mut self, client: &Client, error: Option<&anyhow::Error>) -> Result<()> {
        self.result = if error.is_some() {
            ReleaseResult::Failed
        } else {
            ReleaseResult::Succeeded
        };
        if let (Some(stack), Some(number)) = (&self.stack, self.release)
            && let Ok(history) = history::fetch(client, stack).await
            && let Some(release) = history
                .releases
                .iter()
                .find(|release| release.number == number)
        {
            self.result = release.outcome();
            self.returned_to = release.returned_to;
        }
        self.error = error.map(crate::exit::one_line);
        self.effects = effect_rows(error.and_then(crate::exit::consent_question));
        self.warnings = screen::warnings();
        output::json(&self)
    }
}

/// Returns the names of the services in a list of a reply.
pub fn services(entries: &[String]) -> Vec<String> {
    let objects = entries.iter().map(|entry| StackObject::from_wire(entry));
    objects
        .filter(|object| object.is_service())
        .map(|object| object.name.to_owned())
        .collect()
}
