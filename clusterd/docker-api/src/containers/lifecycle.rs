//! Endpoints that create, change and remove containers.

use super::settings::{self, Update};
use crate::protocol::{ApiError, Request, Response, Result, response};
use crate::{Api, volumes};
use api::model::{Mount, MountOptions, MountSource};
use docker_types::endpoint::Connect;
use docker_types::models::{
    ContainerCreateResponse, ContainerPruneResponse, ContainerUpdateResponse, ContainerWaitResponse,
};
use engine::{Container, Engine, WaitFor};
use http::StatusCode;
use runtime::Signal;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(super) async fn create(api: &Api, mut request: Request) -> Result<Response> {
    let body = settings::read(&request.value().await?)?;
    let mut config = settings::config(&body, &|name| {
        api.engine.find(name).ok().map(|other| other.record())
    })?;
    // After a failure the image is missing, and the client pulls it.
    if let Err(error) = api
        .fetcher
        .in_cluster(&config.spec.image, &images::no_progress())
        .await
    {
        tracing::info!(image = config.spec.image, %error, "can't get an image from other nodes");
    }
    if let Some(platform) = request.param("platform")
        && let Ok(image) = api.images.get(&config.spec.image)
        && !images::Platform::named(platform).accepts(&image.config.platform)
    {
        return Err(ApiError::not_found(format!(
            "No such image: {} for the platform {platform}",
            config.spec.image
        )));
    }
    // A volume driver also applies to the volumes without a name, which may be those of the image.
    if !api::model::plugin_driver(&body.host_config.volume_driver).is_empty()
        && let Ok(image) = api.images.get(&config.spec.image)
    {
        for target in image.config.volumes.iter().chain(&config.volumes) {
            let mounts = &mut config.spec.mounts;
            if mounts
                .iter()
                .all(|mount| Path::new(&mount.target) != Path::new(target))
            {
                mounts.push(Mount {
                    source: MountSource::Anonymous,
                    target: target.clone(),
                    read_only: false,
                    options: MountOptions {
                        driver: volumes::read_driver(&body.host_config.volume_driver)?,
                        ..MountOptions::default()
                    },
                });
            }
        }
    }
    let has_ports = !config.ports.is_empty();
    let record = api
        .engine
        .create(request.param("name"), config)
        .await?
        .record();
    let mut warnings = settings::warnings(&body);
    if has_ports && record.config.ports.is_empty() {
        warnings.push(
            "Published ports are discarded, because the container has no network of its own".into(),
        );
    }
    Ok(response::created(&ContainerCreateResponse {
        id: record.id.clone(),
        warnings,
    }))
}

pub(super) async fn start(
    engine: &Engine,
    container: &Arc<Container>,
    request: Request,
) -> Result<Response> {
    if request.param("checkpoint").is_some() {
        return Err(ApiError::unsupported(
            "clusterd does not support checkpoints",
        ));
    }
    Ok(changed(engine.start(container).await?))
}

pub(super) async fn stop(
    engine: &Engine,
    container: &Arc<Container>,
    request: Request,
) -> Result<Response> {
    let (signal, grace) = (signal(&request)?, grace(&request)?);
    Ok(changed(engine.stop(container, signal, grace).await?))
}

pub(super) async fn restart(
    engine: &Engine,
    container: &Arc<Container>,
    request: Request,
) -> Result<Response> {
    let (signal, grace) = (signal(&request)?, grace(&request)?);
    engine.restart(container, signal, grace).await?;
    Ok(response::no_content())
}

pub(super) async fn kill(
    engine: &Engine,
    container: &Arc<Container>,
    request: Request,
) -> Result<Response> {
    let signal = signal(&request)?.unwrap_or(Signal::KILL);
    if !engine.kill(container, signal).await? {
        return Err(ApiError::conflict(format!(
            "cannot kill container: {0}: container {0} is not running",
            container.record().name
        )));
    }
    Ok(response::no_content())
}

pub(super) fn signal(request: &Request) -> Result<Option<Signal>> {
    let signal = request.param("signal").map(str::parse);
    signal.transpose().map_err(ApiError::invalid)
}

/// Returns the time between the stop signal and the kill. A negative time has no limit.
fn grace(request: &Request) -> Result<Option<Duration>> {
    let seconds = request.number::<i64>("t")?;
    Ok(seconds.map(|seconds| {
        seconds
            .try_into()
            .map_or(Duration::MAX, Duration::from_secs)
    }))
}

pub(super) fn changed(is_changed: bool) -> Response {
    match is_changed {
        true => response::no_content(),
        false => response::empty(StatusCode::NOT_MODIFIED),
    }
}

/// Sends the headers at once: `docker run` waits for them before it starts the container.
pub(super) fn wait(container: &Container, request: &Request) -> Result<Response> {
    let ended = container.wait(match request.param("condition") {
        None | Some("not-running") => WaitFor::NotRunning,
        Some("next-exit") => WaitFor::NextExit,
        Some("removed") => WaitFor::Removed,
        Some(other) => {
            return Err(ApiError::invalid(format!(
                "invalid condition {other:?}; use not-running, next-exit or removed"
            )));
        }
    });
    let (body, response) = response::stream(response::JSON);
    support::task::spawn(async move {
        tokio::select! {
            code = ended => {
                let reply = ContainerWaitResponse { status_code: code.into(), error: None };
                body.json(&reply).await
            }
            () = body.closed() => false,
        }
    });
    Ok(response)
}

pub(super) async fn update(
    engine: &Engine,
    container: &Container,
    mut request: Request,
) -> Result<Response> {
    let update = Update::new(request.json().await?)?;
    let warnings = Some(update.warnings());
    engine
        .update(container, |config| update.apply(config))
        .await?;
    Ok(response::json(&ContainerUpdateResponse { warnings }))
}

pub(super) async fn remove(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    engine
        .remove(container, request.flag("force"), request.flag("v"))
        .await?;
    Ok(response::no_content())
}

/// Removes the link `CONTAINER/ALIAS`. A running container keeps the name until it starts again.
pub(super) async fn remove_link(engine: &Engine, path: &str) -> Result<Response> {
    let (name, alias) = path.trim_start_matches('/').split_once('/').ok_or_else(|| {
        ApiError::conflict("Conflict, cannot remove the default link name of the container; write CONTAINER/ALIAS")
    })?;
    let container = engine.find(name)?;
    if !container
        .record()
        .config
        .links
        .iter()
        .any(|link| link.alias == alias)
    {
        return Err(ApiError::not_found(format!("No such container: {path}")));
    }
    engine
        .update(&container, |config| {
            config.links.retain(|link| link.alias != alias)
        })
        .await?;
    Ok(response::no_content())
}

pub(super) async fn prune(engine: &Engine, request: Request) -> Result<Response> {
    let filters = request.filters(&["label", "label!", "until"])?;
    let until = filters.until()?;
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for container in engine.containers() {
        let (record, upper) = (container.record(), container.dir.upper());
        if record.state.status.is_active()
            || !filters.labels(&record.config.spec.labels)
            || until.is_some_and(|until| record.created > until)
        {
            continue;
        }
        let size =
            support::task::spawn_blocking(move || support::disk_space::total(&upper)).await?;
        match engine.remove(&container, false, false).await {
            Err(engine::Error::Conflict(_) | engine::Error::Forbidden(_)) => continue,
            removed => removed?,
        }
        removed.push(record.id.clone());
        bytes += size;
    }
    Ok(response::json(&ContainerPruneResponse {
        containers_deleted: Some(removed),
        space_reclaimed: bytes.try_into().ok(),
    }))
}

/// Serves `/networks/N/connect` and `/networks/N/disconnect`.
pub(super) async fn connect(api: &Api, network: &str, mut request: Request) -> Result<Response> {
    let body: Connect = request.json().await?;
    let container = api.engine.find(&body.container)?;
    let (endpoint, links) = settings::endpoint(network, &body.endpoint_config)?;
    api.engine.connect(&container, endpoint, links).await?;
    Ok(response::empty(StatusCode::OK))
}

pub(super) async fn disconnect(api: &Api, network: &str, mut request: Request) -> Result<Response> {
    let body: Connect = request.json().await?;
    let container = api.engine.find(&body.container)?;
    api.engine.disconnect(&container, network).await?;
    Ok(response::empty(StatusCode::OK))
}
