//! The parameters by which newer clients choose one platform of an image. An image of a node has only one.

use super::config_file::ConfigFile;
use super::store::blocking;
use crate::Api;
use crate::protocol::{ApiError, Request, Result, typed};
use docker_types::{ImageOp, models::OciPlatform};
use std::sync::Arc;

/// Refuses an operation on images that lack the requested platform.
pub(super) async fn check(
    api: &Arc<Api>,
    operation: ImageOp,
    name: &str,
    request: &Request,
) -> Result<()> {
    let (parameter, since, names) = match operation {
        ImageOp::Push => ("platform", 46, vec![name]),
        ImageOp::History | ImageOp::Save => ("platform", 48, vec![name]),
        ImageOp::SaveAll => ("platform", 48, request.params("names")),
        ImageOp::Inspect => ("platform", 49, vec![name]),
        ImageOp::Remove => ("platforms", 50, vec![name]),
        _ => return Ok(()),
    };
    let wanted = request
        .params(parameter)
        .into_iter()
        .filter(|_| request.version >= since);
    let wanted = wanted.map(parse).collect::<Result<Vec<_>>>()?;
    if wanted.is_empty() {
        return Ok(());
    }
    let mut names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    if let (ImageOp::Push, Some(tag)) = (operation, request.param("tag")) {
        names = vec![format!("{}:{tag}", super::names::repository(name))];
    }
    blocking(api, move |api| {
        for name in names {
            let file = ConfigFile::read(&api.images.config_json(api.images.describe(&name)?.id)?)?;
            if !wanted.iter().any(|platform| provides(&file, platform)) {
                return Err(ApiError::not_found(format!(
                    "image with reference {name} was found but does not provide the specified platform; it is for {}/{}",
                    file.os.unwrap_or_default(),
                    file.architecture.unwrap_or_default()
                )));
            }
        }
        Ok(())
    })
    .await
}

fn parse(text: &str) -> Result<OciPlatform> {
    typed(&serde_json::from_str(text).map_err(|_| {
        ApiError::invalid(format!(
            "failed to parse platform {text}; write JSON with os and architecture"
        ))
    })?)
}

fn provides(file: &ConfigFile, wanted: &OciPlatform) -> bool {
    let variants = file.variant.as_ref().zip(wanted.variant.as_ref());
    (&file.os, &file.architecture) == (&wanted.os, &wanted.architecture)
        && variants.is_none_or(|(own, wanted)| own == wanted)
}
