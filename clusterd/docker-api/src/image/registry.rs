//! Endpoints that reach registries: pull, push, login, distribution, search.

use super::names::repository;
use super::transfer;
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, credentials, response};
use api::model::{registry_at, registry_of};
use distribution::auth_of;
use docker_types::image::Credentials;
use docker_types::lenient;
use docker_types::models::{
    DistributionInspect, ImageSearchResponseItem, OciDescriptor, OciPlatform, SystemAuthResponse,
};
use docker_types::progress::{Bytes, Message, Outcome};
use http::StatusCode;
use images::{Auth, Digest, Platform, PullOptions, Pushed, Reference};
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

/// Timeout of `/distribution`, which `docker stack deploy` calls for each service.
const INSPECT_BOUND: Duration = Duration::from_secs(5);

impl From<distribution::Error> for ApiError {
    fn from(error: distribution::Error) -> Self {
        match error {
            distribution::Error::Store(error) => error.into(),
            other => Self::internal(other),
        }
    }
}

pub(super) async fn pull(api: &Arc<Api>, request: Request) -> Result<Response> {
    let image = request.param("fromImage").ok_or_else(|| {
        ApiError::invalid("the image is missing; set the parameter fromImage or fromSrc")
    })?;
    let name = with_tag(image, request.param("tag"))?.ok_or_else(|| {
        ApiError::unsupported(format!(
            "clusterd does not pull all tags of {image}; name one tag"
        ))
    })?;
    let (api, auth, options) = (api.clone(), auth(&request), options(api, &request, &name));
    let title = Message {
        id: Some(name.tag().unwrap_or_default().into()),
        ..Message::status(format!("Pulling from {}", name.repository()))
    };
    transfer::respond(title, |progress| async move {
        let pulled = api.fetcher.pull(&name, &auth, &options, &progress).await;
        let pulled = pulled.map_err(|error| match error {
            // The status 401 would make `docker pull` prompt for a password.
            distribution::Error::Store(images::Error::Unauthorized { .. }) => {
                ApiError::not_found(format!(
                    "pull access denied for {}, repository does not exist or may require 'docker login': {error}",
                    repository(&name.familiar())
                ))
            }
            distribution::Error::Store(error @ images::Error::NotInRegistry { .. }) => {
                ApiError::not_found(format!("manifest for {} not found: manifest unknown: {}", name.familiar(), error.full()))
            }
            other => other.into(),
        })?;
        publish(&api, "pull", &name);
        let result = if pulled.is_new {
            "Downloaded newer image"
        } else {
            "Image is up to date"
        };
        let source = match (pulled.digest, pulled.registry_error) {
            (Some(digest), _) => format!("Digest: {digest}"),
            (None, Some(error)) => format!("Using the image of another node: {error}"),
            (None, None) => "Using the image of another node".to_owned(),
        };
        Ok(vec![
            Message::status(source),
            Message::status(format!("Status: {result} for {}", name.familiar())),
        ])
    })
    .await
}

pub(super) async fn push(api: &Arc<Api>, image: String, request: Request) -> Result<Response> {
    let (any, only): (Reference, _) = (image.parse()?, with_tag(&image, request.param("tag"))?);
    let whole = |name: &Reference| format!("{}/{}", name.registry(), name.repository());
    let all = api
        .images
        .list()
        .into_iter()
        .flat_map(|image| image.references);
    let names = only.map_or_else(
        || all.filter(|name| whole(name) == whole(&any)).collect(),
        |name| vec![name],
    );
    api.images
        .describe(&names.first().unwrap_or(&any).familiar())?;
    let (api, auth, options) = (api.clone(), auth(&request), options(api, &request, &any));
    let title = Message::status(format!("The push refers to repository [{}]", whole(&any)));
    transfer::respond(title, |progress| async move {
        let mut lines = Vec::new();
        for name in names {
            let Pushed { digest, size } =
                match api.images.push(&name, &auth, &options, &progress).await {
                    Ok(pushed) => pushed,
                    // Sent in the stream, because the status 401 makes `docker push` prompt for a password.
                    Err(error) => return Ok([lines, transfer::outcome(Err(error.into()))].concat()),
                };
            publish(&api, "push", &name);
            let tag = name.tag().unwrap_or_default();
            lines.push(Message::status(format!(
                "{tag}: digest: {digest} size: {size}"
            )));
            lines.push(Message {
                progress_detail: Some(Bytes::default()),
                aux: Some(Outcome {
                    id: None,
                    tag: Some(tag.into()),
                    digest: Some(digest.to_string()),
                    size: Some(size),
                }),
                ..Message::default()
            });
        }
        Ok(lines)
    })
    .await
}

pub(super) async fn login(api: &Arc<Api>, mut request: Request) -> Result<Response> {
    let given: Credentials = request.json().await?;
    let registry = registry_at(&given.server_address).to_owned();
    let auth = credentials::convert(given).map(auth_of).unwrap_or_default();
    match images::login(&registry, &auth, api.fetcher.options()).await {
        Ok(()) => Ok(response::json(&SystemAuthResponse {
            status: "Login Succeeded".into(),
            identity_token: Some(String::new()),
        })),
        Err(
            error @ images::Error::RegistryCall {
                is_denied: true, ..
            },
        ) => Err(ApiError::new(StatusCode::UNAUTHORIZED, error)),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn inspect(api: &Arc<Api>, name: String, request: Request) -> Result<Response> {
    let (reference, auth) = (name.parse()?, auth(&request));
    // The client would deploy the registry's digest, which is another image of the same name.
    if api.fetcher.is_unpublished(&reference).await {
        return Err(ApiError::not_found(format!(
            "image {name} was built or loaded in the cluster, and not pushed"
        )));
    }
    let found = tokio::time::timeout(
        INSPECT_BOUND,
        api.images
            .inspect_remote(&reference, &auth, api.fetcher.options()),
    )
    .await;
    let image = found.map_err(|_| {
        ApiError::internal(format!("registry {} does not answer", reference.registry()))
    })??;
    let root: Manifest = serde_json::from_slice(&image.root).unwrap_or_default();
    let platforms = image.platforms.into_iter().map(|platform| OciPlatform {
        os: Some(platform.os),
        architecture: Some(platform.architecture),
        variant: platform.variant,
        ..OciPlatform::default()
    });
    Ok(response::json(&DistributionInspect {
        descriptor: OciDescriptor {
            media_type: Some(root.media_type),
            digest: Some(Digest::of(&image.root).to_string()),
            size: image.root.len().try_into().ok(),
            ..OciDescriptor::default()
        },
        platforms: platforms.collect(),
    }))
}

/// Manifest or index of an image in a registry.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Manifest {
    media_type: String,
}

pub(super) async fn search(api: &Arc<Api>, request: Request) -> Result<Response> {
    let term = request
        .param("term")
        .ok_or_else(|| ApiError::invalid("the parameter term is missing"))?;
    let registry = registry_of(term);
    let term = term.strip_prefix(&format!("{registry}/")).unwrap_or(term);
    let limit = request
        .number("limit")?
        .filter(|limit| *limit > 0)
        .unwrap_or(25);
    let filters = request.filters(&["is-official", "stars"])?;
    let official = filters.flag("is-official")?;
    let stars = filters
        .values("stars")
        .first()
        .map_or(Ok(0), |text| text.parse());
    let stars = stars.map_err(|_| ApiError::invalid("invalid filter 'stars'; use a number"))?;
    let found = images::search(
        registry,
        term,
        limit,
        &auth(&request),
        api.fetcher.options(),
    )
    .await?;
    let entries = found
        .iter()
        .filter_map(|entry| lenient::from_value(entry).ok());
    let chosen = entries.filter(|entry: &ImageSearchResponseItem| {
        entry.star_count.unwrap_or(0) >= stars
            && official.is_none_or(|wanted| entry.is_official.unwrap_or(false) == wanted)
    });
    Ok(response::json(&chosen.collect::<Vec<_>>()))
}

/// Combines a name with the parameter `tag`, which may be a digest. Returns `None` if neither has one.
fn with_tag(image: &str, tag: Option<&str>) -> Result<Option<Reference>> {
    let bare = repository(image.split_once('@').map_or(image, |(name, _)| name));
    Ok(Some(match tag {
        Some(digest) if digest.contains(':') => format!("{bare}@{digest}").parse()?,
        Some(tag) => format!("{bare}:{tag}").parse()?,
        None if bare == image => return Ok(None),
        None => image.parse()?,
    }))
}

fn auth(request: &Request) -> Auth {
    credentials::of_request(request)
        .map(auth_of)
        .unwrap_or_default()
}

/// Returns the node's settings with those of the request. Only clusterctl sends `plainHttp`.
fn options(api: &Api, request: &Request, name: &Reference) -> PullOptions {
    let mut options = api.fetcher.options().clone();
    options.platform = request.param("platform").map(Platform::named);
    if request.flag("plainHttp") {
        options.insecure_registries.push(name.registry().to_owned());
    }
    options
}

fn publish(api: &Api, action: &str, name: &Reference) {
    let name = name.familiar();
    api.engine
        .events()
        .publish("image", action, &name, &[("name", repository(&name))]);
}
