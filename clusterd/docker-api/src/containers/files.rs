//! Endpoints for a container's files: `cp`, `diff` and `export`.

use crate::protocol::{ApiError, Request, Response, Result, response, time};
use docker_types::container::{Change, PATH_STAT_HEADER, PathStat};
use engine::{Container, Engine, FileStat};
use http::{HeaderValue, StatusCode};
use nix::libc;
use std::io;
use std::os::unix::fs::MetadataExt;
use support::task::spawn_blocking;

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
        let stat = data_encoding::BASE64
            .encode(response::line(&describe(&files.stat(&path)?)).trim_ascii());
        let mut response = match with_body {
            true => response::written(response::TAR, move |to| {
                files.pack(&path, to).map_err(io::Error::other)
            }),
            false => response::empty(StatusCode::OK),
        };
        response.headers_mut().insert(
            PATH_STAT_HEADER,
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

fn describe(file: &FileStat) -> PathStat {
    PathStat {
        name: file.name.clone(),
        size: file.meta.len(),
        mode: go_mode(file.meta.mode()),
        mtime: time::format_ms(file.meta.mtime().saturating_mul(1000)),
        link_target: file
            .link_target
            .as_ref()
            .map(|path| path.display().to_string())
            .unwrap_or_default(),
    }
}

/// Converts a file's mode to the bits of Go's `FileMode`.
fn go_mode(mode: u32) -> u32 {
    let kind = match mode & libc::S_IFMT {
        libc::S_IFDIR => PathStat::DIR,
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
    let changes = changes.map(|(path, kind)| Change {
        path: path.display().to_string(),
        kind: kind as u8,
    });
    Ok(response::json(&changes.collect::<Vec<_>>()))
}

pub(super) async fn export(engine: &Engine, container: &Container) -> Result<Response> {
    let files = engine.files(container, false).await?;
    engine.publish(container, "export", &[]);
    Ok(response::written(response::TAR, move |to| {
        files.export(to).map_err(io::Error::other)
    }))
}
