//! Lists the node's tasks as containers, with Swarm's names and labels. The agent's supervisor reports their changes.
//!
//! A task that has ended stays in the list with its exit code and its log, also over a restart of clusterd, until the
//! supervisor or a user removes it, or newer tasks of its slot displace it.

use super::image_defaults;
use super::monitor::record_exit;
use super::task_names::apply_listing;
use crate::handle::Listings;
use crate::networks::{Endpoint, EndpointRequest, PortBinding, Sandbox};
use crate::record::{Config, HealthState, HealthStatus, NetworkMode, Record, Status};
use crate::{Container, Engine, Error, Result};
use agent::shared::{
    HealthReport, Owner, RunningTask, TaskDir, TaskObserver, health_probe, overlay_protocol,
};
use api::model::{self, ContainerSpec, RestartCondition, ServiceStop, TaskId, TaskState};
use jiff::Timestamp;
use runtime::{ExitStatus, Signal};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Number of ended tasks of one slot that are listed. With the running one, that is Swarm's default history.
const ENDED_PER_SLOT: usize = 4;
/// Swarm's name of the network between a node and its tasks. Its id is 0, as in the addresses of `/tasks`.
const UPLINK_NAME: &str = "docker_gwbridge";

impl Engine {
    /// Returns the observer for this node's agent.
    pub fn task_observer(&self) -> Arc<dyn TaskObserver> {
        Arc::new(self.clone())
    }

    /// Removes all tasks from the list, when the node has left its cluster.
    pub fn forget_tasks(&self) {
        for container in self.containers() {
            if container.record().is_task() {
                self.forget_task(&container);
            }
        }
    }

    pub(super) fn task(&self, task: TaskId) -> Option<Arc<Container>> {
        self.table().get(&task.container_id()).cloned()
    }

    pub(super) fn load_ended_task(&self, task: TaskId) {
        let dir = self.dir(&task.to_string());
        // A task that runs or was removed from the list has no record.
        if let Ok(record) = Record::load(&dir) {
            self.table()
                .insert(record.id.clone(), Container::new(record, dir));
        }
    }

    /// Removes a task from the list. Its log stays for `service logs`.
    pub(super) fn forget_task(&self, container: &Container) {
        // Missing unless the task has ended.
        let _ = std::fs::remove_file(container.dir.record());
        self.forget(container);
    }

    /// Stops a task as failed, so that its service replaces it.
    pub(super) async fn restart_task(
        &self,
        container: &Container,
        signal: Option<Signal>,
        grace: Option<Duration>,
    ) -> Result<()> {
        let record = container.record();
        let refuse = |obstacle: &str| {
            Err(Error::Conflict(format!(
                "container {} is a task that {obstacle}, so it can't start again; use `docker service update --force` on a manager",
                record.name
            )))
        };
        if !record.state.status.has_process() {
            return refuse("has ended");
        }
        if !record.config.is_replaced {
            return refuse("has the restart condition none");
        }
        container.restart_requested.store(true, Ordering::Relaxed);
        self.stop(container, signal, grace).await?;
        self.publish(container, "restart", &[]);
        Ok(())
    }

    /// Returns all listed tasks of a task's slot, the newest first.
    fn slot_of(&self, task: &Record) -> Vec<Arc<Container>> {
        let mut slot: Vec<_> = self
            .table()
            .values()
            .filter(|other| is_same_slot(&other.record(), task))
            .cloned()
            .collect();
        slot.sort_by_cached_key(|other| std::cmp::Reverse(other.record().created));
        slot
    }

    /// Removes the oldest ended tasks of a slot from the list.
    fn trim_slot(&self, slot: &[Arc<Container>]) {
        let ended = slot.iter().filter(|task| !task.status().has_process());
        for old in ended.skip(ENDED_PER_SLOT) {
            self.forget_task(old);
        }
    }
}

fn is_same_slot(other: &Record, task: &Record) -> bool {
    other.is_task() && slot_name(other) == slot_name(task)
}

fn slot_name(task: &Record) -> Option<&str> {
    task.name.rsplit_once('.').map(|(slot, _)| slot)
}

impl TaskObserver for Engine {
    fn assigned(&self, listings: Listings) {
        self.set_listings(listings);
    }

    fn requested_stop(&self, task: TaskId) -> Option<ServiceStop> {
        self.listings().get(&task)?.stop.clone()
    }

    fn starting(&self, dir: &TaskDir, spec: &ContainerSpec) {
        self.provide_docker_folders(dir, spec);
    }

    fn started(&self, task: RunningTask) {
        let id = task.task.id;
        let mut record = record_of(task);
        // Held until the task is in the table, so that it misses no later listing.
        let listings = self.listings();
        apply_listing(&mut record, listings.get(&id).cloned().unwrap_or_default());
        let container = match self.task(id) {
            // The agent was restarted.
            Some(known) if known.record().state.started == record.state.started => return,
            Some(known) if record.state.pid == 0 && known.status().has_process() => return,
            // The node has started the task again without the managers.
            Some(known) => {
                known.restart_requested.store(false, Ordering::Relaxed);
                known.stop_requested.store(false, Ordering::Relaxed);
                known.change(|old| {
                    record.state.exits = old.state.exits;
                    record.former_ids = std::mem::take(&mut old.former_ids);
                    *old = record;
                });
                known
            }
            None => {
                let container = Container::new(record, self.dir(&id.to_string()));
                self.table().insert(container.id.clone(), container.clone());
                self.publish(&container, "create", &[]);
                container
            }
        };
        drop(listings);
        self.pass_on_names(&self.slot_of(&container.record()));
        self.publish(&container, "start", &[]);
        self.follow_docker_folders(&container.record().config.spec);
    }

    fn checked(&self, task: TaskId, report: HealthReport) {
        let Some(container) = self.task(task).filter(|found| found.status().has_process()) else {
            return;
        };
        let mut health = container.record().state.health.clone().unwrap_or_default();
        health.failures = report.failures;
        if report.is_unhealthy {
            health.status = HealthStatus::Unhealthy;
        } else if report.check.exit_code == 0 {
            health.status = HealthStatus::Healthy;
        }
        health.add(report.check);
        self.set_health(&container, health);
    }

    fn is_restart(&self, task: TaskId) -> bool {
        self.task(task)
            .is_some_and(|container| container.restart_requested.load(Ordering::Relaxed))
    }

    fn is_stopped_by_user(&self, task: TaskId) -> bool {
        self.task(task)
            .is_some_and(|container| container.stop_requested.load(Ordering::Relaxed))
    }

    fn ended(&self, task: TaskId, exit: Option<ExitStatus>) {
        let Some(container) = self.task(task).filter(|found| found.status().has_process()) else {
            return;
        };
        // Saved first: a user who waits for the end may remove the container at once.
        let mut ended = Record::clone(&container.record());
        record_exit(&mut ended.state, exit);
        if let Err(error) = ended.save(&container.dir) {
            tracing::warn!(%task, %error, "an ended task is listed only until clusterd restarts");
        }
        container.change(|record| *record = ended);
        self.publish_exit(&container);
        let slot = self.slot_of(&container.record());
        self.pass_on_names(&slot);
        self.trim_slot(&slot);
    }

    fn removed(&self, task: TaskId) {
        if let Some(container) = self.task(task) {
            self.forget_task(&container);
        }
    }
}

fn record_of(running: RunningTask) -> Record {
    let RunningTask {
        task,
        template,
        stack,
        endpoints,
        uplink,
        image,
        started,
    } = running;
    let name = format!("{}.{}", task.name(), task.id);
    let mut config = Config {
        spec: template.container,
        is_replaced: template.restart.condition != RestartCondition::None,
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
        host_port_last: None,
        target: port.target,
    });
    let mut sandbox = Sandbox {
        netns: format!("/proc/{}/ns/net", started.pid).into(),
        host_addr: Ipv4Addr::UNSPECIFIED,
        endpoints: Vec::new(),
        ports: ports.collect(),
    };
    for endpoint in endpoints {
        let aliases = template
            .networks
            .iter()
            .filter(|attachment| attachment.network == endpoint.network)
            .flat_map(|attachment| attachment.aliases.clone());
        config.endpoints.push(EndpointRequest {
            network: endpoint.network_name.clone(),
            aliases: aliases.collect(),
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
    if let Some((addr, gateway)) = uplink {
        config.endpoints.push(EndpointRequest {
            network: UPLINK_NAME.to_owned(),
            ..EndpointRequest::default()
        });
        sandbox.host_addr = gateway;
        sandbox.endpoints.push(Endpoint {
            network_id: model::NetworkId(0).to_string(),
            network_name: UPLINK_NAME.to_owned(),
            addr,
            addr6: None,
            prefix_len: 32,
            gateway,
            mac: String::new(),
        });
    }
    image_defaults::apply(&mut config, image.config);
    let mut record = Record::new(task.id.container_id(), name, config);
    record.owner = Owner::Task(task.id);
    record.image_id = image.id.to_string();
    let check = health_probe(&record.config.spec, &images::ImageConfig::default());
    record.state.health = check.map(|_| HealthState {
        // A task that was ready before a restart of clusterd stays so until a check fails.
        status: match task.status.state {
            TaskState::Running => HealthStatus::Healthy,
            _ => HealthStatus::Starting,
        },
        ..HealthState::default()
    });
    record.created = Timestamp::from_millisecond(started.at_ms).unwrap_or(record.created);
    record.state.started = Some(record.created);
    record.state.status = Status::Running;
    record.state.pid = started.pid;
    record.state.sandbox = Some(sandbox);
    record
}
