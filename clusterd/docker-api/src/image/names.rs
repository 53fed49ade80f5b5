//! Names of images: `docker tag`, and their forms in requests and responses.

use super::store::{blocking, publish};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use http::StatusCode;
use images::{ImageInfo, Reference};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn tag(api: &Arc<Api>, name: String, request: Request) -> Result<Response> {
    let new = requested(&request)?
        .ok_or_else(|| ApiError::invalid("the new name is missing; set the parameter repo"))?;
    blocking(api, move |api| {
        let id = api.images.describe(&name)?.id;
        api.images.tag(&id.to_string(), &new)?;
        publish(api, "tag", id, Some(&new.familiar()));
        Ok(response::empty(StatusCode::CREATED))
    })
    .await
}

/// Returns the new name in the parameters `repo` and `tag`.
pub(crate) fn requested(request: &Request) -> Result<Option<Reference>> {
    let Some(repo) = request.param("repo") else {
        return Ok(None);
    };
    let name: Reference = match request.param("tag").filter(|_| !repo.contains('@')) {
        Some(tag) => format!("{}:{tag}", repository(repo)).parse()?,
        None => repo.parse()?,
    };
    name.check_new()?;
    Ok(Some(name))
}

/// Returns a name without its tag.
pub(super) fn repository(name: &str) -> &str {
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => name,
    }
}

pub(super) fn repo_tags(image: &ImageInfo) -> Vec<String> {
    image.references.iter().map(Reference::familiar).collect()
}

/// Returns the names by which registries have exactly this image.
pub(super) fn repo_digests(image: &ImageInfo) -> BTreeSet<String> {
    image
        .published
        .iter()
        .map(|(name, digest)| format!("{}@{digest}", repository(&name.familiar())))
        .collect()
}
