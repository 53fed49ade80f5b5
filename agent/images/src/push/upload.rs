//! Puts a blob into a repository: by upload, or by a mount from another repository of the registry.

use std::time::Duration;

use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use reqwest::{Body, Method, RequestBuilder, Response, StatusCode, Url};

use super::Pushed;
use crate::digest::Digest;
use crate::error::{Error, Result};
use crate::registry::{Attempt, Failure, READ_TIMEOUT, Registry, Retry, retrying};

/// Rate below which an upload times out.
const BYTES_PER_S_MIN: u64 = 10_000;
const UPLOADS: &str = "blobs/uploads/";

/// Returns true if the repository has the blob.
pub(super) async fn exists(registry: &Registry, digest: Digest) -> Result<bool> {
    let path = format!("blobs/{digest}");
    match registry.send(Method::HEAD, &path, |request| request).await {
        Ok(_) => Ok(true),
        // The next request is refused with a reason, which a response to HEAD lacks.
        Err(Error::NotInRegistry { .. } | Error::Unauthorized { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Mounts a blob of the repository `from`. Returns false after any failure, because an upload can follow.
pub(super) async fn mount(registry: &Registry, digest: Digest, from: &str) -> bool {
    let registry = registry.also_reading(from);
    let Ok(mut url) = registry.url(UPLOADS) else {
        return false;
    };
    url.query_pairs_mut()
        .append_pair("mount", &digest.to_string())
        .append_pair("from", from);
    let Ok(response) = registry.send_once(Method::POST, url.as_str(), empty).await else {
        return false;
    };
    if response.status() == StatusCode::CREATED {
        return true;
    }
    // The registry has begun an upload instead. It also expires if this request fails.
    if let Some(url) = location(&response) {
        let _ = registry
            .send_once(Method::DELETE, url.as_str(), empty)
            .await;
    }
    false
}

/// Uploads a blob. Returns false if the repository has it already.
pub(super) async fn upload(
    registry: &Registry,
    blob: Pushed,
    body: impl Fn() -> Body,
) -> Result<bool> {
    if exists(registry, blob.digest).await? {
        return Ok(false);
    }
    retrying(|| upload_once(registry, blob, &body)).await?;
    Ok(true)
}

/// Begins an upload and sends the blob. A registry refuses a second attempt in an upload that has received data.
async fn upload_once(registry: &Registry, blob: Pushed, body: impl Fn() -> Body) -> Attempt<()> {
    let begun = registry
        .send_once(Method::POST, UPLOADS, empty)
        .await
        .map_err(|failure| match *failure.error {
            Error::NotInRegistry { .. } => no_repository(registry).into(),
            _ => failure,
        })?;
    let mut url = location(&begun)
        .ok_or_else(|| registry.bad_answer("it named no location for the upload"))?;
    url.query_pairs_mut()
        .append_pair("digest", &blob.digest.to_string());
    let fill = |request: RequestBuilder| {
        request
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, blob.size)
            .timeout(READ_TIMEOUT + Duration::from_secs(blob.size / BYTES_PER_S_MIN))
            .body(body())
    };
    let sent = registry.send_once(Method::PUT, url.as_str(), fill).await;
    sent.map(drop).map_err(|failure| match *failure.error {
        Error::NotInRegistry { .. } => Failure {
            error: Box::new(registry.bad_answer("it has lost the upload")),
            retry: Retry::Backoff,
        },
        _ => failure,
    })
}

/// Returns the error for the status 404 in a push.
pub(super) fn no_repository(registry: &Registry) -> Error {
    registry.bad_answer("the repository has to be created first")
}

fn empty(request: RequestBuilder) -> RequestBuilder {
    request.header(CONTENT_LENGTH, 0)
}

fn location(response: &Response) -> Option<Url> {
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    response.url().join(location).ok()
}
