//! Endpoints for this node's volumes.

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response, time};
use agent::shared::VolumeInfo;
use api::model::{is_plugin_driver, plugin_driver};
use docker_types::VolumeOp;
use docker_types::models::{Volume, VolumeCreateOptions, VolumePruneResponse, VolumeScopeEnum};
use docker_types::system::Volumes;
use engine::Engine;
use support::task::spawn_blocking;

pub(crate) async fn route(
    api: &Api,
    operation: VolumeOp,
    name: &str,
    mut request: Request,
) -> Result<Response> {
    let (engine, name) = (api.engine.clone(), name.to_owned());
    let answer = match operation {
        VolumeOp::List => spawn_blocking(move || list(&engine, &request)),
        VolumeOp::Inspect => {
            spawn_blocking(move || Ok(response::json(&describe(&engine.volume(&name)?))))
        }
        VolumeOp::Create => {
            let body = request.json().await?;
            spawn_blocking(move || create(&engine, body))
        }
        VolumeOp::Prune => spawn_blocking(move || prune(&engine, &request)),
        VolumeOp::Remove => {
            spawn_blocking(
                move || match engine.remove_volume(&name, request.flag("force")) {
                    Err(engine::Error::NotFound(_)) if request.flag("force") => {
                        Ok(response::no_content())
                    }
                    Err(engine::Error::Conflict(cause)) => Err(ApiError::conflict(format!(
                        "remove {name}: volume is in use - {cause}"
                    ))),
                    removed => Ok(removed.map(|_| response::no_content())?),
                },
            )
        }
    };
    answer.await?
}

pub(crate) fn describe(volume: &VolumeInfo) -> Volume {
    Volume {
        name: volume.name.clone(),
        driver: volume.record.driver().into(),
        scope: Some(match volume.record.is_global {
            true => VolumeScopeEnum::GLOBAL,
            false => VolumeScopeEnum::LOCAL,
        }),
        mountpoint: volume.mountpoint.display().to_string(),
        created_at: Some(time::format_ms(volume.record.created_at)),
        labels: volume.record.labels.clone().into_iter().collect(),
        options: volume.record.driver_opts.clone().into_iter().collect(),
        ..Volume::default()
    }
}

/// Returns the plugin that a driver names; empty for `local`.
pub(crate) fn read_driver(driver: &str) -> Result<String> {
    match driver.is_empty() || is_plugin_driver(driver) {
        true => Ok(plugin_driver(driver)),
        false => Err(ApiError::invalid(format!(
            "{driver:?} is not the name of a volume driver; use local, or the name of a volume plugin"
        ))),
    }
}

fn list(engine: &Engine, request: &Request) -> Result<Response> {
    let filters = request.filters(&["dangling", "driver", "label", "name"])?;
    let (dangling, names) = (filters.flag("dangling")?, filters.patterns("name")?);
    let mut volumes = engine.volumes().list_without_sizes(&[]);
    let (of_plugins, warnings) = engine.volumes().unrecorded();
    volumes.extend(of_plugins);
    volumes.retain(|volume| {
        filters.labels(&volume.record.labels)
            && names
                .as_ref()
                .is_none_or(|names| names.is_match(&volume.name))
            && filters.any("driver", |driver| driver == volume.record.driver())
            && dangling
                .is_none_or(|dangling| dangling == engine.volumes().is_dangling(&volume.name))
    });
    Ok(response::json(&Volumes {
        volumes: volumes.iter().map(describe).collect(),
        warnings: Some(warnings).filter(|warnings| !warnings.is_empty()),
    }))
}

fn create(engine: &Engine, body: VolumeCreateOptions) -> Result<Response> {
    if body
        .cluster_volume_spec
        .is_some_and(|spec| spec != Default::default())
    {
        return Err(ApiError::invalid(
            "clusterd does not support Volume.ClusterVolumeSpec; leave it out, and the volume stays on this node",
        ));
    }
    let name = engine.create_volume(
        body.name.as_deref().filter(|name| !name.is_empty()),
        body.labels.into_iter().flatten().collect(),
        read_driver(&body.driver.unwrap_or_default())?,
        body.driver_opts.into_iter().flatten().collect(),
    )?;
    Ok(response::created(&describe(&engine.volume(&name)?)))
}

fn prune(engine: &Engine, request: &Request) -> Result<Response> {
    let filters = request.filters(&["all", "label", "label!"])?;
    let with_named = request.version < 42 || filters.flag("all")? == Some(true);
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for VolumeInfo { name, record, .. } in engine.volumes().list_without_sizes(&[]) {
        let is_chosen = filters.labels(&record.labels)
            && record.is_plain()
            && (with_named || record.is_anonymous())
            && engine.volumes().is_dangling(&name);
        match is_chosen.then(|| engine.remove_volume(&name, false)) {
            None | Some(Err(engine::Error::Conflict(_) | engine::Error::NotFound(_))) => {}
            Some(size) => {
                bytes += size?;
                removed.push(name);
            }
        }
    }
    Ok(response::json(&VolumePruneResponse {
        volumes_deleted: Some(removed),
        space_reclaimed: bytes.try_into().ok(),
    }))
}
