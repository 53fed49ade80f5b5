//! Endpoints for a container's files: `cp`, `diff`, `export` and `commit`.

use super::inspect::{overwrite, portable_config};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response, time};
use engine::{Container, Engine, FileStat};
use http::{HeaderValue, StatusCode};
use nix::libc;
use serde_json::{Value, json};
use std::io;
use std::os::unix::fs::MetadataExt;
use tokio::task::spawn_blocking;

fn path(request: &Request) -> Result<String> {
    request
        .param("path")
        .map(str::to_owned)
        .ok_or_else(|| ApiError::invalid("the parameter path is missing"))
}

pub(super) async fn download(
    engine: &Engine,
    container: &Container,
    with_body: bool,
    request: Request,
) -> Result<Response> {
    let (path, files) = (path(&request)?, engine.files(container, true).await?);
    spawn_blocking(move || {
        let stat =
            data_encoding::BASE64.encode(describe(&files.stat(&path)?).to_string().as_bytes());
        let mut response = match with_body {
            true => response::written(response::TAR, move |to| {
                files.pack(&path, to).map_err(io::Error::other)
            }),
            false => response::empty(StatusCode::OK),
        };
        response.headers_mut().insert(
            "x-docker-container-path-stat",
            HeaderValue::try_from(stat).map_err(ApiError::internal)?,
        );
        Ok(response)
    })
    .await?
}

pub(super) async fn upload(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    let (path, files) = (path(&request)?, engine.files(container, true).await?);
    let (as_user, body) = (request.flag("copyUIDGID"), request.into_reader());
    spawn_blocking(move || {
        let mut archive = images::decompress(body).map_err(ApiError::invalid)?;
        files.unpack(&path, &mut archive, as_user)?;
        Ok(response::empty(StatusCode::OK))
    })
    .await?
}

fn describe(file: &FileStat) -> Value {
    json!({
        "name": if file.name.is_empty() { "/" } else { &file.name },
        "size": file.meta.len(),
        "mode": go_mode(file.meta.mode()),
        "mtime": time::format_ms(file.meta.mtime().saturating_mul(1000)),
        "linkTarget": file.link_target.as_ref().map(|path| path.to_string_lossy()).unwrap_or_default(),
    })
}

/// Converts a file's mode to the bits of Go's `FileMode`.
fn go_mode(mode: u32) -> u32 {
    let kind = match mode & libc::S_IFMT {
        libc::S_IFDIR => 1 << 31,
        libc::S_IFLNK => 1 << 27,
        libc::S_IFBLK => 1 << 26,
        libc::S_IFCHR => 1 << 26 | 1 << 21,
        libc::S_IFIFO => 1 << 25,
        libc::S_IFSOCK => 1 << 24,
        _ => 0,
    };
    kind | (mode & (libc::S_ISUID | libc::S_ISGID)) << 12
        | (mode & libc::S_ISVTX) << 11
        | (mode & 0o777)
}

pub(super) async fn changes(engine: &Engine, container: &Container) -> Result<Response> {
    let changes = engine.changes(container).await?.into_iter();
    Ok(response::json(
        &changes
            .map(|(path, kind)| json!({ "Path": path.to_string_lossy(), "Kind": kind as u8 }))
            .collect::<Vec<_>>(),
    ))
}

pub(super) async fn export(engine: &Engine, container: &Container) -> Result<Response> {
    let files = engine.files(container, false).await?;
    engine.publish(container, "export", &[]);
    Ok(response::written(response::TAR, move |to| {
        files.pack("/", to).map_err(io::Error::other)
    }))
}

pub(super) async fn commit(api: &Api, mut request: Request) -> Result<Response> {
    let container = api
        .engine
        .find(request.param("container").unwrap_or_default())?;
    let name = request.param("repo").map(|repo| {
        request
            .param("tag")
            .map_or_else(|| repo.to_owned(), |tag| format!("{repo}:{tag}"))
    });
    let name = name
        .map(|name| name.parse::<images::Reference>())
        .transpose()
        .map_err(ApiError::invalid)?;
    let (record, now) = (container.record(), time::format(jiff::Timestamp::now()));
    let mut file = api
        .images
        .config_json(api.images.get(&record.image_id)?.id)?;
    file["config"] = portable_config(&record);
    overwrite(&mut file["config"], &request.value().await?);
    let mut entry = json!({ "created": now });
    overwrite(
        &mut entry,
        &json!({ "author": request.param("author"), "comment": request.param("comment") }),
    );
    overwrite(&mut file, &entry);
    entry["created_by"] = json!(record.args().join(" "));
    if let Some(history) = file.get_mut("history").and_then(Value::as_array_mut) {
        history.push(entry);
    }
    builder::apply_changes(&mut file, &request.params("changes"))
        .map_err(|error| ApiError::invalid(format!("invalid change: {error}")))?;
    let pause = request.param("pause").is_none() || request.flag("pause");
    let id = api.engine.commit(&container, file, pause).await?;
    if let Some(name) = name {
        let images = api.images.clone();
        spawn_blocking(move || images.tag(&id.to_string(), &name)).await??;
    }
    Ok(response::created(&json!({ "Id": id.to_string() })))
}
