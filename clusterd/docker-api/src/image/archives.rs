//! `docker load`, `save` and `import`.

use super::config_file::{ConfigFile, HistoryEntry};
use super::names::{repo_tags, requested};
use super::store::{blocking, publish};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use docker_types::{container::Config, progress::Message};
use images::{LoadOptions, no_progress};
use jiff::Timestamp;
use serde_json::{Map, Value};
use std::io::{self, Read};
use std::sync::Arc;

/// Name of the request's body in errors.
const OBJECT: &str = "archive";
/// Bytes of a refused archive that are still read. A client that can't finish sending may not show the response.
const DISCARD_BYTES_MAX: u64 = 1 << 30;

pub(super) async fn load(api: &Arc<Api>, request: Request) -> Result<Response> {
    with_body(api, request, |api, body| {
        let mut lines = Vec::new();
        for image in api
            .images
            .load(OBJECT, body, &LoadOptions::default(), &no_progress())?
        {
            publish(api, "load", image.id, None);
            if image.references.is_empty() {
                lines.push(format!("Loaded image ID: {}\n", image.id));
            }
            lines.extend(
                repo_tags(&image)
                    .iter()
                    .map(|name| format!("Loaded image: {name}\n")),
            );
        }
        let messages: Vec<_> = lines.into_iter().map(Message::stream).collect();
        Ok(response::lines(&messages))
    })
    .await
}

pub(super) async fn save(api: &Arc<Api>, names: Vec<String>) -> Result<Response> {
    if names.is_empty() {
        return Err(ApiError::invalid(
            "no image to save; set the parameter names",
        ));
    }
    let archive = blocking(api, move |api| Ok(api.images.save(&names)?)).await?;
    for id in archive.ids() {
        publish(api, "save", id, None);
    }
    Ok(response::written(response::TAR, move |body| {
        archive.write(body)
    }))
}

pub(super) async fn import(api: &Arc<Api>, request: Request) -> Result<Response> {
    if let Some(source) = request.param("fromSrc").filter(|source| *source != "-") {
        return Err(ApiError::unsupported(format!(
            "clusterd does not import from a URL; download {source} and import the file"
        )));
    }
    let (name, config) = (requested(&request), imported_config(&request));
    with_body(api, request, move |api, body| {
        let name = name?;
        let id = api.images.import(OBJECT, body, config?)?;
        if let Some(name) = name {
            api.images.tag(&id.to_string(), &name)?;
        }
        publish(api, "import", id, None);
        Ok(response::json(&Message::status(id.to_string())))
    })
    .await
}

fn imported_config(request: &Request) -> Result<Value> {
    let entry = HistoryEntry {
        created: Some(Timestamp::now().to_string()),
        comment: Some(request.param("message").unwrap_or("Imported from -").into()),
        ..HistoryEntry::default()
    };
    let mut config = ConfigFile {
        created: entry.created.clone(),
        comment: entry.comment.clone(),
        config: Some(Config::default()),
        history: Some(vec![entry]),
        ..ConfigFile::default()
    };
    if let Some(platform) = request.param("platform") {
        let parts: Vec<&str> = platform.split('/').collect();
        if parts[0] != "linux" || parts.len() > 3 {
            return Err(ApiError::invalid(format!(
                "platform {platform} is not supported; write linux/ARCHITECTURE[/VARIANT]"
            )));
        }
        let part = |index: usize| parts.get(index).map(|part| (*part).to_owned());
        (config.os, config.architecture, config.variant) = (part(0), part(1), part(2));
    }
    let mut file = Value::Object(Map::new());
    config.write(&mut file, &request.params("changes"))?;
    Ok(file)
}

/// Runs `work` with the request's body on a blocking thread.
async fn with_body(
    api: &Arc<Api>,
    request: Request,
    work: impl FnOnce(&Api, &mut (dyn Read + Send)) -> Result<Response> + Send + 'static,
) -> Result<Response> {
    let mut body = request.into_reader();
    blocking(api, move |api| {
        let response = work(api, &mut body);
        // Fails if the client has disconnected.
        let _ = io::copy(&mut body.take(DISCARD_BYTES_MAX), &mut io::sink());
        response
    })
    .await
}
