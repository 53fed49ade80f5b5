//! The builds of a deploy: their order, and those that can't be made.

use crate::client::Client;
use crate::commands::build;
use crate::{output, screen};
use anyhow::{Context, Result, bail, ensure};
use api::message;
use api::model::{DEPLOY_BUILD_LABEL, StackSpec, is_same_image_name};
use compose::{Build, BuildContext, Lack, Warning};
use docker_types::ImageOp;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Builds the images of the deployed services on the connected node.
pub async fn run(client: &Client, stack: &StackSpec, builds: &[Build]) -> Result<()> {
    let mut ids: BTreeMap<usize, String> = BTreeMap::new();
    for index in Order::of(stack, builds)? {
        let mut image = builds[index].clone();
        for context in image.contexts.values_mut() {
            if let BuildContext::Service(service) = context {
                let name = image_of(stack, service)?;
                *context = match position(builds, name) {
                    Some(base) => BuildContext::Built(ids[&base].clone()),
                    None => BuildContext::Image(name.to_owned()),
                };
            }
        }
        image
            .labels
            .insert(DEPLOY_BUILD_LABEL.into(), image.tags.join(" "));
        let names = output::join(&image.tags);
        screen::remark(format!("building image {names}"));
        let built = build::send(&client.engine(None), &image, false, &[]).await;
        ids.insert(
            index,
            built.with_context(|| format!("can't build {names}, so nothing was deployed"))?,
        );
    }
    Ok(())
}

fn image_of<'a>(stack: &'a StackSpec, service: &str) -> Result<&'a str> {
    match stack.services.get(service) {
        Some(found) => Ok(&found.spec.template.container.image),
        None => bail!(
            "additional_contexts names the service {service}, which the stack lacks; correct the name, or add its --profile"
        ),
    }
}

/// Returns the index of the build that makes an image.
fn position(builds: &[Build], image: &str) -> Option<usize> {
    builds
        .iter()
        .position(|build| build.tags.iter().any(|tag| is_same_image_name(tag, image)))
}

fn is_deployed(stack: &StackSpec, image: &str) -> bool {
    stack
        .deployed_specs()
        .any(|spec| is_same_image_name(&spec.template.container.image, image))
}

/// Sorts builds so that each follows those that it has as contexts.
struct Order<'a> {
    stack: &'a StackSpec,
    builds: &'a [Build],
    sorted: Vec<usize>,
}

impl<'a> Order<'a> {
    /// Returns the indexes of the builds that the deploy needs.
    fn of(stack: &'a StackSpec, builds: &'a [Build]) -> Result<Vec<usize>> {
        let mut order = Self {
            stack,
            builds,
            sorted: Vec::new(),
        };
        for (index, build) in builds.iter().enumerate() {
            if build.tags.iter().any(|tag| is_deployed(stack, tag)) {
                order.add(index, 0)?;
            }
        }
        Ok(order.sorted)
    }

    fn add(&mut self, index: usize, depth: usize) -> Result<()> {
        if self.sorted.contains(&index) {
            return Ok(());
        }
        let build = &self.builds[index];
        ensure!(
            depth < self.builds.len(),
            "the build of {} needs its own result; remove a service from additional_contexts",
            output::join(&build.tags)
        );
        for context in build.contexts.values() {
            if let BuildContext::Service(service) = context
                && let Some(base) = position(self.builds, image_of(self.stack, service)?)
            {
                self.add(base, depth + 1)?;
            }
        }
        self.sorted.push(index);
        Ok(())
    }
}

/// Fails if a warning is about a build whose service would run old code. A published image may run without its sources.
pub async fn refuse_old_image(client: &Client, stack: &StackSpec, warning: &Warning) -> Result<()> {
    if let Some(Lack::Build { image, has_sources }) = &warning.lack
        && is_deployed(stack, image)
        && (*has_sources || was_built_by_deploy(client, image).await)
    {
        bail!(message!(
            "{warning}. Nothing was deployed";
            "correct that, or add --no-build to run the existing image {image}"
        ));
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspection {
    config: Config,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    labels: Option<BTreeMap<String, String>>,
}

async fn was_built_by_deploy(client: &Client, image: &str) -> bool {
    let Ok(response) = client
        .engine(None)
        .request_for(ImageOp::Inspect, image)
        .send()
        .await
    else {
        return false;
    };
    let labels = response
        .json::<Inspection>()
        .await
        .ok()
        .and_then(|image| image.config.labels);
    labels.is_some_and(|labels| labels.contains_key(DEPLOY_BUILD_LABEL))
}
