//! Endpoints for this node's volumes.

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, refuse_unknown, response, time};
use agent::shared::{ANONYMOUS_LABEL, VolumeInfo};
use api::model::Labels;
use docker_types::VolumeOp;
use engine::Engine;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::task::spawn_blocking;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Create {
    name: String,
    driver: String,
    driver_opts: Labels,
    labels: Labels,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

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
        VolumeOp::Remove => spawn_blocking(move || match engine.remove_volume(&name) {
            Err(engine::Error::NotFound(_)) if request.flag("force") => Ok(response::no_content()),
            removed => Ok(removed.map(|_| response::no_content())?),
        }),
    };
    answer.await?
}

pub(crate) fn describe(volume: &VolumeInfo) -> Value {
    json!({
        "Name": volume.name,
        "Driver": "local",
        "Scope": "local",
        "Mountpoint": volume.mountpoint.to_string_lossy(),
        "CreatedAt": time::format_ms(volume.record.created_at),
        "Labels": volume.record.labels,
        "Options": volume.record.driver_opts,
    })
}

pub(crate) fn check_driver(driver: &str) -> Result<()> {
    match driver {
        "" | "local" => Ok(()),
        _ => Err(ApiError::invalid(format!(
            "clusterd has no volume driver {driver}; use local, which also mounts NFS and CIFS"
        ))),
    }
}

fn list(engine: &Engine, request: &Request) -> Result<Response> {
    let filters = request.filters(&["dangling", "driver", "label", "name"])?;
    let (dangling, names) = (filters.flag("dangling")?, filters.patterns("name")?);
    let mut volumes = engine.volumes().list_without_sizes(&[]);
    volumes.retain(|volume| {
        filters.labels(&volume.record.labels)
            && names
                .as_ref()
                .is_none_or(|names| names.is_match(&volume.name))
            && filters.any("driver", |driver| driver == "local")
            && dangling
                .is_none_or(|dangling| dangling == engine.volumes().is_dangling(&volume.name))
    });
    let volumes: Value = volumes.iter().map(describe).collect();
    Ok(response::json(
        &json!({ "Volumes": volumes, "Warnings": null }),
    ))
}

fn create(engine: &Engine, body: Create) -> Result<Response> {
    refuse_unknown("Volume", &body.rest)?;
    check_driver(&body.driver)?;
    let name = Some(body.name.as_str()).filter(|name| !name.is_empty());
    let name = engine.create_volume(name, body.labels, body.driver_opts)?;
    Ok(response::created(&describe(&engine.volume(&name)?)))
}

fn prune(engine: &Engine, request: &Request) -> Result<Response> {
    let filters = request.filters(&["all", "label", "label!"])?;
    let with_named = request.version < 42 || filters.flag("all")? == Some(true);
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for VolumeInfo { name, record, .. } in engine.volumes().list_without_sizes(&[]) {
        let is_chosen = filters.labels(&record.labels)
            && record.driver_opts.is_empty()
            && (with_named || record.labels.contains_key(ANONYMOUS_LABEL))
            && engine.volumes().is_dangling(&name);
        match is_chosen.then(|| engine.remove_volume(&name)) {
            None | Some(Err(engine::Error::Conflict(_) | engine::Error::NotFound(_))) => {}
            Some(size) => {
                bytes += size?;
                removed.push(name);
            }
        }
    }
    Ok(response::json(
        &json!({ "VolumesDeleted": removed, "SpaceReclaimed": bytes }),
    ))
}
