//! Finds the running containers that can write to a folder or a volume, under dockerd or under this daemon.
//!
//! The cluster's state has neither the containers of `docker run` and `docker compose up`, nor the symbolic links in a task's paths.

use anyhow::Result;
use api::model::{Labels, MountSource, is_folder};
use api::proto::ContainerWriter;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;
use tokio::net::UnixStream;

const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// Timeout of dockerd's list. The leader waits a little longer for this node.
const DOCKER_BOUND: Duration = Duration::from_secs(4);
const LIST_BYTES_MAX: usize = 64 << 20;

/// An entry of Docker's `GET /containers/json`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DockerContainer {
    names: Vec<String>,
    image: String,
    labels: Option<Labels>,
    mounts: Option<Vec<DockerMount>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DockerMount {
    #[serde(rename = "Source")]
    source: String,
    #[serde(rename = "RW")]
    is_writable: bool,
}

/// Returns the containers that can write to these folders and volumes. `own_socket` serves this daemon's Docker API.
pub async fn find(
    engine: &engine::Engine,
    own_socket: &Path,
    sources: Vec<String>,
) -> Vec<ContainerWriter> {
    let mut mounts = own_mounts(engine);
    match tokio::time::timeout(DOCKER_BOUND, docker_mounts(own_socket)).await {
        Ok(Ok(of_docker)) => mounts.extend(of_docker),
        Ok(Err(error)) => tracing::debug!("can't list Docker's containers: {error:#}"),
        Err(_) => tracing::warn!("dockerd doesn't answer, so a deploy can't see its containers"),
    }
    let matching = support::task::spawn_blocking(move || with_sources(mounts, &sources));
    matching.await.unwrap_or_default()
}

/// Returns an entry for each writable mount of this daemon's own containers.
fn own_mounts(engine: &engine::Engine) -> Vec<ContainerWriter> {
    let mut found = Vec::new();
    for container in engine.containers() {
        let record = container.record();
        if !record.state.status.is_active() {
            continue;
        }
        let spec = &record.config.spec;
        let service = match record.service_name() {
            Some(name) => name.to_owned(),
            None => compose_service(&spec.labels),
        };
        for mount in spec.mounts.iter().filter(|mount| !mount.read_only) {
            if let MountSource::Bind(source) | MountSource::Volume(source) = &mount.source {
                found.push(ContainerWriter {
                    source: source.clone(),
                    container: record.name.clone(),
                    image: spec.image.clone(),
                    service: service.clone(),
                    is_task: record.is_task(),
                    is_of_docker: false,
                });
            }
        }
    }
    found
}

/// Returns an entry for each writable mount of dockerd's running containers.
async fn docker_mounts(own_socket: &Path) -> Result<Vec<ContainerWriter>> {
    // Under systemd, a connection to the socket would start a stopped dockerd, and with it the containers.
    if !support::task::spawn_blocking(is_dockerd_running).await? {
        return Ok(Vec::new());
    }
    // The path may be a link to this daemon's own socket.
    if Path::new(DOCKER_SOCKET).canonicalize()? == own_socket.canonicalize().unwrap_or_default() {
        return Ok(Vec::new());
    }
    let stream = UnixStream::connect(DOCKER_SOCKET).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    support::task::spawn(connection);
    let request = http::Request::get("/containers/json")
        .header(http::header::HOST, "docker")
        .body(Empty::<Bytes>::new())?;
    let body = sender.send_request(request).await?.into_body();
    let list = Limited::new(body, LIST_BYTES_MAX).collect().await;
    writable_mounts(&list.map_err(anyhow::Error::from_boxed)?.to_bytes())
}

fn is_dockerd_running() -> bool {
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter_map(|process| std::fs::read(process.path().join("comm")).ok())
        .any(|name| name == b"dockerd\n")
}

fn writable_mounts(list: &[u8]) -> Result<Vec<ContainerWriter>> {
    let mut found = Vec::new();
    for container in serde_json::from_slice::<Vec<DockerContainer>>(list)? {
        let name = container
            .names
            .first()
            .map_or("", |name| name.trim_start_matches('/'));
        let service = compose_service(&container.labels.unwrap_or_default());
        let mounts = container.mounts.into_iter().flatten();
        for mount in mounts.filter(|mount| mount.is_writable) {
            found.push(ContainerWriter {
                source: mount.source,
                container: name.to_owned(),
                image: container.image.clone(),
                service: service.clone(),
                is_of_docker: true,
                is_task: false,
            });
        }
    }
    Ok(found)
}

/// Returns the name that a container of Compose would have as a service of a stack, or nothing.
fn compose_service(labels: &Labels) -> String {
    let project = labels.get("com.docker.compose.project");
    match project.zip(labels.get("com.docker.compose.service")) {
        Some((project, service)) => format!("{project}_{service}"),
        None => String::new(),
    }
}

/// Returns the mounts of some sources, each with the source as the request spells it. A folder may be named through a link.
fn with_sources(mounts: Vec<ContainerWriter>, sources: &[String]) -> Vec<ContainerWriter> {
    let wanted: Vec<String> = sources.iter().map(|source| resolved(source)).collect();
    let matching = mounts.into_iter().filter_map(|mount| {
        let own = resolved(&mount.source);
        let position = wanted.iter().position(|source| *source == own)?;
        Some(ContainerWriter {
            source: sources[position].clone(),
            ..mount
        })
    });
    matching.collect()
}

fn resolved(source: &str) -> String {
    if is_folder(source)
        && let Ok(path) = Path::new(source).canonicalize()
    {
        return path.to_string_lossy().into_owned();
    }
    source.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn dockers_writer_is_found_through_a_link_and_a_reader_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let link = folder.path().join("link");
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, &link).unwrap();
        let list = json!([
            {
                "Names": ["/shop-db-1"],
                "Image": "postgres:17",
                "Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"},
                "Mounts": [{"Source": link, "RW": true}, {"Source": "/srv/other", "RW": true}],
            },
            {"Names": ["/backup"], "Labels": null, "Mounts": [{"Source": data, "RW": false}]},
        ]);
        let mounts = writable_mounts(list.to_string().as_bytes()).unwrap();
        let source = data.to_str().unwrap().to_owned();
        let expected = ContainerWriter {
            source: source.clone(),
            container: "shop-db-1".into(),
            image: "postgres:17".into(),
            service: "shop_db".into(),
            is_of_docker: true,
            is_task: false,
        };
        assert_eq!(with_sources(mounts, &[source]), [expected]);
    }
}
