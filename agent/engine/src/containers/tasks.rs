//! Lists the node's running tasks as containers, with Swarm's names and labels.

use super::image_defaults;
use super::monitor::record_exit;
use crate::error::blocking;
use crate::networks::{Endpoint, EndpointRequest, PortBinding, Sandbox};
use crate::record::{Config, NetworkMode, Record, Status};
use crate::{Container, Engine, Error, Result};
use agent::shared::{RunningTask, TaskObserver, overlay_protocol};
use api::model;
use jiff::Timestamp;
use std::collections::btree_map::Entry;
use std::net::Ipv4Addr;
use std::sync::Arc;

impl Engine {
    /// Returns the observer for this node's agent.
    pub fn task_observer(&self) -> TaskObserver {
        let engine = self.clone();
        Arc::new(move |task| {
            let engine = engine.clone();
            tokio::spawn(async move {
                if let Err(error) = engine.list_task(task).await {
                    tracing::debug!(%error, "a task has ended before it was listed");
                }
            });
        })
    }

    /// Keeps a task in the table until its container has ended.
    async fn list_task(&self, task: RunningTask) -> Result<()> {
        let mut record = record_of(task);
        let dir = self.dir(&record.id);
        let (images, path) = (self.parts.images.clone(), dir.image_id());
        let image = blocking(move || {
            Ok(images.get(&std::fs::read_to_string(&path).map_err(Error::io("read", &path))?)?)
        })
        .await?;
        record.image_id = image.id.to_string();
        image_defaults::apply(&mut record.config, image.config);
        let container = match self.table().entry(record.id.clone()) {
            // The agent was restarted.
            Entry::Occupied(_) => return Ok(()),
            Entry::Vacant(entry) => entry.insert(Container::new(record, dir)).clone(),
        };
        self.publish(&container, "create", &[]);
        self.publish(&container, "start", &[]);
        let exit = self.runtime().exit_status(&container.id).await;
        container.change(|record| record_exit(&mut record.state, exit.ok().flatten()));
        self.publish_exit(&container);
        self.forget(&container);
        Ok(())
    }
}

fn record_of(running: RunningTask) -> Record {
    let RunningTask {
        task,
        template,
        stack,
        endpoints,
        started,
    } = running;
    let name = format!("{}.{}", task.name(), task.id);
    let mut config = Config {
        spec: template.container,
        ..Config::default()
    };
    let labels = [
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", name.clone()),
        ("service.id", task.service.to_string()),
        ("service.name", task.service_name.to_string()),
        (
            "node.id",
            task.node.map(|node| node.to_string()).unwrap_or_default(),
        ),
    ];
    config
        .spec
        .labels
        .extend(labels.map(|(key, value)| (format!("com.docker.swarm.{key}"), value)));
    config
        .spec
        .labels
        .extend(stack.map(|stack| ("com.docker.stack.namespace".to_owned(), stack)));
    config.network = match template.network_mode {
        model::NetworkMode::Host => NetworkMode::Host,
        model::NetworkMode::None => NetworkMode::None,
        _ => NetworkMode::Own,
    };
    let ports = task.ports.iter().map(|port| PortBinding {
        protocol: overlay_protocol(port.protocol),
        host_addr: None,
        host_port: port.published,
        target: port.target,
    });
    let mut sandbox = Sandbox {
        netns: format!("/proc/{}/ns/net", started.pid).into(),
        host_addr: Ipv4Addr::UNSPECIFIED,
        endpoints: Vec::new(),
        ports: ports.collect(),
    };
    for endpoint in endpoints {
        config.endpoints.push(EndpointRequest {
            network: endpoint.network_name.clone(),
            addr: Some(endpoint.addr.addr()),
            ..EndpointRequest::default()
        });
        sandbox.endpoints.push(Endpoint {
            addr6: None,
            network_id: endpoint.network.to_string(),
            network_name: endpoint.network_name,
            addr: endpoint.addr.addr(),
            prefix_len: endpoint.addr.prefix_len(),
            gateway: Ipv4Addr::UNSPECIFIED,
            mac: String::new(),
        });
    }
    let mut record = Record::new(task.id.to_string(), name, config);
    record.created = Timestamp::from_millisecond(started.at_ms).unwrap_or(record.created);
    record.state.started = Some(record.created);
    record.state.status = Status::Running;
    record.state.pid = started.pid;
    record.state.sandbox = Some(sandbox);
    record
}
