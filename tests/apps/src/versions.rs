//! Finds out which version of each service runs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use crate::server::Server;

/// The settings of a container that the changes affect.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub service: String,
    pub image: String,
    pub env: Vec<String>,
    command: String,
    health_check: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    id: String,
    image: String,
    config: Config,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    labels: BTreeMap<String, String>,
    env: Vec<String>,
    cmd: Value,
    #[serde(default)]
    healthcheck: Value,
}

impl Config {
    fn service(&self) -> Result<String> {
        let service = self.labels.get("com.docker.swarm.service.name");
        service
            .cloned()
            .context("a container belongs to no service")
    }
}

/// Returns the versions of the running containers, and those that scheduled jobs will run next.
pub fn read(server: &Server) -> Result<BTreeSet<Version>> {
    let mut versions = of_containers(server)?;
    for service in server.json::<Vec<Value>>("service ls --format json --show-values")? {
        if !service["spec"]["schedule"].is_null() {
            let job = of_spec(&service["spec"])?;
            versions.retain(|version| version.service != job.service);
            versions.insert(job);
        }
    }
    Ok(versions)
}

/// Does the same as [`read`], but fails while the old task of the last release is still stopping.
pub fn read_settled(server: &Server) -> Result<BTreeSet<Version>> {
    let versions = read(server)?;
    let services: BTreeSet<&String> = versions.iter().map(|version| &version.service).collect();
    ensure!(
        services.len() == versions.len(),
        "a service runs two versions"
    );
    Ok(versions)
}

/// Returns the services of the running containers, by the containers' ids.
pub fn containers(server: &Server) -> Result<BTreeMap<String, String>> {
    let mut services = BTreeMap::new();
    for container in inspect_running(server)? {
        let service = container.config.service()?;
        services.insert(container.id, service);
    }
    Ok(services)
}

fn inspect_running(server: &Server) -> Result<Vec<Container>> {
    let ids = server.clusterctl("ps -q")?.checked()?.stdout;
    if ids.trim().is_empty() {
        return Ok(Vec::new());
    }
    server.json(&format!("inspect {ids}"))
}

fn of_containers(server: &Server) -> Result<BTreeSet<Version>> {
    let mut versions = BTreeSet::new();
    for Container { image, config, .. } in inspect_running(server)? {
        versions.insert(Version {
            service: config.service()?,
            image,
            env: config.env,
            command: config.cmd.to_string(),
            health_check: config.healthcheck.to_string(),
        });
    }
    Ok(versions)
}

fn of_spec(spec: &Value) -> Result<Version> {
    let container = &spec["template"]["container"];
    Ok(Version {
        service: String::deserialize(&spec["name"])?,
        image: String::deserialize(&container["pinned_image"]["id"])?,
        env: Vec::deserialize(&container["env"])?,
        command: container["command"].to_string(),
        health_check: String::new(),
    })
}
