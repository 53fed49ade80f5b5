//! Application of transactions, as a whole or not at all.

mod jobs;
mod networks;
mod payloads;
mod records;
mod repositories;
mod revisions;
mod routes;
mod sharers;
mod slot_writes;
mod stops;
mod tasks;
mod times;
mod volumes;

use super::{ApplyError, ErrorKind, Event, Holder, Op, State, Transaction};
use crate::model::{
    JobRuns, LEVEL_0_3, LEVEL_0_5, Meta, NetworkId, Node, NodeId, Role, Service, ServiceId,
    ServiceSpec, Stack, Task, TaskId, TaskState, TaskStatus, Timestamp, UpdateStatus,
};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

type Outcome = Result<(), ApplyError>;

/// Transaction in progress. Its events serve to undo it after an error.
struct Run<'a> {
    state: &'a mut State,
    events: Vec<Event>,
    at: Timestamp,
    revision: u64,
}

fn refuse(kind: ErrorKind, message: impl Into<crate::model::Message>) -> Outcome {
    Err(ApplyError::new(kind, message))
}

fn missing(what: &str, id: impl std::fmt::Display) -> ApplyError {
    ApplyError::new(ErrorKind::NotFound, format!("{what} {id} does not exist"))
}

impl State {
    /// Applies the transaction that the log has at index `revision`. Returns the changes.
    ///
    /// # Errors
    /// An operation breaks a rule. Then only the revision of the state changes.
    pub fn apply(
        &mut self,
        revision: u64,
        transaction: Transaction,
    ) -> Result<Vec<Event>, ApplyError> {
        self.revision = revision;
        let mut run = Run {
            at: transaction.at,
            revision,
            events: Vec::new(),
            state: self,
        };
        for op in transaction.ops {
            if let Err(error) = run.op(op) {
                let done = std::mem::take(&mut run.events);
                for event in done.into_iter().rev() {
                    self.revert(event);
                }
                return Err(error);
            }
        }
        Ok(run.events)
    }

    /// Sets the revision, for a log entry without a transaction.
    pub fn set_revision(&mut self, revision: u64) {
        self.revision = revision;
    }
}

impl Run<'_> {
    fn op(&mut self, op: Op) -> Outcome {
        match op {
            Op::CreateCluster(mut cluster) => {
                if let Some(there) = &self.state.cluster {
                    return refuse(
                        ErrorKind::Taken,
                        format!("cluster {} already exists", there.id),
                    );
                }
                cluster.meta = self.new_meta();
                self.set_cluster(*cluster);
                Ok(())
            }
            Op::UpdateCluster {
                mut cluster,
                at_revision,
            } => {
                let old = self
                    .state
                    .cluster
                    .clone()
                    .ok_or_else(|| missing("cluster", cluster.id))?;
                if cluster.id != old.id {
                    return refuse(
                        ErrorKind::Invalid,
                        format!("this is cluster {}, not {}", old.id, cluster.id),
                    );
                }
                same_revision("the cluster's settings", old.meta.revision, at_revision)?;
                cluster.meta = self.changed_meta(old.meta);
                self.set_cluster(*cluster);
                Ok(())
            }
            Op::CreateNode(mut node) => {
                if self.state.nodes.contains_key(&node.id) {
                    return refuse(ErrorKind::Taken, format!("node {} already exists", node.id));
                }
                node.meta = self.new_meta();
                self.set_node(*node);
                Ok(())
            }
            Op::UpdateNode {
                id,
                spec,
                at_revision,
            } => {
                let old = self.node(id)?;
                same_revision(&format!("node {id}"), old.meta.revision, at_revision)?;
                let manages = |node: &Node| node.spec.role == Role::Manager;
                let is_last = || {
                    let mut others = self.state.nodes.values().filter(|node| node.id != id);
                    !others.any(|node| manages(node))
                };
                if manages(&old) && spec.role == Role::Worker && is_last() {
                    return refuse(
                        ErrorKind::Invalid,
                        format!("node {id} is the last manager; promote another node first"),
                    );
                }
                self.set_node(Node {
                    spec,
                    meta: self.changed_meta(old.meta),
                    ..(*old).clone()
                });
                Ok(())
            }
            Op::SetNodeStatus {
                id,
                status,
                description,
                addr,
            } => {
                let old = self.node(id)?;
                // Keeps the revision, because updates of the spec compare it.
                let mut node = Node {
                    status,
                    ..(*old).clone()
                };
                if let Some(description) = description {
                    node.description = *description;
                }
                if let Some((addr, port)) = addr {
                    (node.addr, node.port) = (addr, port);
                }
                self.set_node(node);
                Ok(())
            }
            Op::SetNodeCert { id, cert } => {
                let old = self.node(id)?;
                self.set_node(Node {
                    cert,
                    ..(*old).clone()
                });
                Ok(())
            }
            Op::RemoveNode(id) => self.remove_node(id),
            Op::CreateNetwork(network) => self.create_network(*network),
            Op::RemoveNetwork(id) => self.remove_network(id),
            Op::SetContainers {
                network,
                node,
                containers,
            } => self.set_containers(network, node, containers),
            Op::CreatePayload(payload) => self.create_payload(*payload),
            Op::UpdatePayload {
                id,
                labels,
                at_revision,
            } => self.update_payload(id, labels, at_revision),
            Op::RemovePayload(id) => self.remove_payload(id),
            Op::CreateService(service) => self.create_service(*service),
            Op::UpdateService {
                id,
                spec,
                vips,
                at_revision,
                update,
            } => self.update_service(id, *spec, vips, at_revision, update),
            Op::SetRuns { id, runs } => self.set_runs(id, *runs),
            Op::SetStop { id, stop } => self.set_stop(id, stop),
            Op::RemoveService(id) => self.remove_service(id),
            Op::PutStack(stack) => {
                self.check_repositories(&stack)?;
                let meta = match self.state.stacks.get(stack.name.as_str()) {
                    Some(old) => self.changed_meta(old.meta),
                    None => self.new_meta(),
                };
                let name = stack.name.clone();
                let event = self
                    .state
                    .set_stack(&name, Some(Arc::new(Stack { meta, ..stack })));
                self.events.push(event);
                Ok(())
            }
            Op::RemoveStack(name) => {
                if !self.state.stacks.contains_key(name.as_str()) {
                    return Err(missing("stack", name));
                }
                let event = self.state.set_stack(&name, None);
                self.events.push(event);
                self.remove_releases(&name)
            }
            Op::CreateTask(task) => self.create_task(*task),
            Op::AssignTask {
                id,
                node,
                addresses,
                ports,
            } => self.assign_task(id, node, addresses, ports),
            Op::SetTaskDesired { id, desired } => {
                let old = self.task(id)?;
                if desired > old.desired {
                    self.set_task(Task {
                        desired,
                        ..(*old).clone()
                    });
                }
                Ok(())
            }
            Op::SetTraffic { id, traffic } => {
                self.set_traffic(id, traffic);
                Ok(())
            }
            Op::SetTaskStatus { id, status } => {
                self.set_task_status(id, status);
                Ok(())
            }
            Op::RemoveTask(id) => self.remove_task(id),
            Op::PutRepository(repository) => self.put_repository(*repository),
            Op::RemoveRepository(name) => self.remove_repository(&name),
            Op::SetProxies { network, proxies } => self.set_proxies(network, proxies),
            Op::PutRecord(record) => self.put_record(record),
            Op::RemoveRecord(key) => self.remove_record(key),
            Op::NoteWork(work) => {
                self.events.push(Event::Work(work));
                Ok(())
            }
            Op::Actor(actor) => {
                self.events.push(Event::Actor(actor));
                Ok(())
            }
            Op::RaiseLevel(level) => {
                let old = self.state.level;
                self.state.level = old.max(level);
                self.events.push(Event::Level(old, self.state.level));
                if old < LEVEL_0_3 && level >= LEVEL_0_3 {
                    self.find_proven_revisions();
                }
                Ok(())
            }
            Op::PutVolume(volume) => self.put_volume(*volume),
            Op::SetBackTimes => {
                self.set_back_times();
                Ok(())
            }
        }
    }

    fn new_meta(&self) -> Meta {
        Meta {
            created_at: self.at,
            updated_at: self.at,
            revision: self.revision,
        }
    }

    fn changed_meta(&self, old: Meta) -> Meta {
        Meta {
            updated_at: self.at,
            revision: self.revision,
            ..old
        }
    }

    fn set_cluster(&mut self, cluster: crate::model::Cluster) {
        let new = Some(Arc::new(cluster));
        let old = std::mem::replace(&mut self.state.cluster, new.clone());
        self.events.push(Event::Cluster(old, new));
    }

    fn set_node(&mut self, node: Node) {
        let event = self.state.set_node(node.id, Some(Arc::new(node)));
        self.events.push(event);
    }

    fn set_task(&mut self, mut task: Task) {
        task.meta = self.changed_meta(task.meta);
        let event = self.state.set_task(task.id, Some(Arc::new(task)));
        self.events.push(event);
    }

    fn node(&self, id: NodeId) -> Result<Arc<Node>, ApplyError> {
        self.state
            .nodes
            .get(&id)
            .cloned()
            .ok_or_else(|| missing("node", id))
    }

    fn task(&self, id: TaskId) -> Result<Arc<Task>, ApplyError> {
        self.state
            .tasks
            .get(&id)
            .cloned()
            .ok_or_else(|| missing("task", id))
    }

    fn service(&self, id: ServiceId) -> Result<Arc<Service>, ApplyError> {
        self.state
            .services
            .get(&id)
            .cloned()
            .ok_or_else(|| missing("service", id))
    }

    fn remove_node(&mut self, id: NodeId) -> Outcome {
        let node = self.node(id)?;
        if let Some(cluster) = self.state.cluster.clone() {
            let mut cluster = (*cluster).clone();
            // The node may have received a new certificate just now.
            let until = self.at.plus_ms(cluster.spec.cert_expiry_ms);
            let passed = match self.state.level >= LEVEL_0_5 {
                true => self.state.certainly_passed(self.at),
                false => self.at,
            };
            cluster.revoke(id, until.max(node.cert.not_after), passed);
            // With a new revision, an update based on the previous one can't drop this entry.
            cluster.meta = self.changed_meta(cluster.meta);
            self.set_cluster(cluster);
        }
        let tasks: Vec<_> = self
            .state
            .tasks_of_node(id)
            .filter(|t| !t.status.state.is_ended())
            .cloned()
            .collect();
        for task in tasks {
            let status = TaskStatus {
                state: TaskState::Orphaned,
                at: self.at,
                message: "its node was removed from the cluster".into(),
                ..task.status.clone()
            };
            self.set_task(Task {
                status,
                ..(*task).clone()
            });
        }
        self.remove_containers(id)?;
        self.remove_proxies(id)?;
        let event = self.state.set_node(id, None);
        self.events.push(event);
        Ok(())
    }

    fn create_service(&mut self, mut service: Service) -> Outcome {
        let name = &service.spec.name;
        if self.state.services.contains_key(&service.id)
            || self.state.service_by_name(name).is_some()
        {
            return refuse(ErrorKind::Taken, format!("service {name} already exists"));
        }
        self.check_networks(&service.spec)?;
        self.check_payloads(&service.spec.template)?;
        self.check_vips(service.id, &service.vips)?;
        self.check_ingress_ports(service.id, &service.spec)?;
        self.check_routes(&service.spec)?;
        service.meta = self.new_meta();
        service.template_revision = self.revision;
        service.runs = JobRuns::after_change(None, &service.spec, self.at);
        self.put_template(service.id, &service.spec);
        let event = self.state.set_service(service.id, Some(Arc::new(service)));
        self.events.push(event);
        Ok(())
    }

    fn update_service(
        &mut self,
        id: ServiceId,
        spec: ServiceSpec,
        vips: BTreeMap<NetworkId, Ipv4Addr>,
        at_revision: u64,
        update: Option<UpdateStatus>,
    ) -> Outcome {
        let old = self.service(id)?;
        let at_revision = match at_revision {
            Op::SAME_TRANSACTION => self.revision,
            read => read,
        };
        same_revision(
            &format!("service {}", old.spec.name),
            old.meta.revision,
            at_revision,
        )?;
        if spec.name != old.spec.name {
            return refuse(
                ErrorKind::Invalid,
                format!("service {} can't be renamed", old.spec.name),
            );
        }
        self.check_networks(&spec)?;
        self.check_payloads(&spec.template)?;
        self.check_vips(id, &vips)?;
        self.check_ingress_ports(id, &spec)?;
        self.check_routes(&spec)?;
        // A change of the published ports needs new tasks too: a running task can't change them.
        let changed = spec.template != old.spec.template || spec.ports != old.spec.ports;
        let template_revision = if changed {
            self.revision
        } else {
            old.template_revision
        };
        if changed {
            self.put_template(id, &spec);
        }
        let started = || UpdateStatus {
            started_at: self.at,
            ..UpdateStatus::default()
        };
        let (previous, mut proven) = self.previous_after(&old, &spec, update.as_ref());
        if changed && let Some(proven) = &mut proven {
            self.note_sharers(&old, proven);
        }
        let new = Service {
            id,
            meta: self.changed_meta(old.meta),
            runs: JobRuns::after_change(Some(&old), &spec, self.at),
            stop: old.stop.clone(),
            is_resuming: old.is_resuming,
            spec,
            template_revision,
            vips,
            previous,
            proven,
            update: match update {
                None if changed => Some(started()),
                None => old.update.clone(),
                given => given,
            },
        };
        let event = self.state.set_service(id, Some(Arc::new(new)));
        self.events.push(event);
        if changed {
            self.drop_template(id, old.template_revision);
        }
        if let Some(proven) = &old.proven {
            self.drop_template(id, proven.revision);
        }
        Ok(())
    }

    fn remove_service(&mut self, id: ServiceId) -> Outcome {
        let service = self.service(id)?;
        let tasks: Vec<_> = self.state.tasks_of_service(id).cloned().collect();
        let event = self.state.set_service(id, None);
        self.events.push(event);
        for task in tasks {
            let desired = task.desired.max(TaskState::Remove);
            self.set_task(Task {
                desired,
                ..(*task).clone()
            });
        }
        self.drop_template(id, service.template_revision);
        if let Some(proven) = &service.proven {
            self.drop_template(id, proven.revision);
        }
        Ok(())
    }

    fn put_template(&mut self, service: ServiceId, spec: &ServiceSpec) {
        let template = Some(Arc::new(spec.template.clone()));
        let event = self.state.set_template((service, self.revision), template);
        self.events.push(event);
    }

    /// Removes a revision of a template unless it is current, the last that worked, or in use by a task.
    fn drop_template(&mut self, service: ServiceId, revision: u64) {
        let current = self.state.services.get(&service).is_some_and(|s| {
            s.template_revision == revision || s.proven.iter().any(|it| it.revision == revision)
        });
        let key = (service, revision);
        #[cfg(feature = "sabotage")]
        if !current && crate::sabotage::has(crate::sabotage::Bug::VersionForgotten) {
            let event = self.state.set_template(key, None);
            self.events.push(event);
            return;
        }
        if !current && !self.state.indexes.template_users.contains_key(&key) {
            let event = self.state.set_template(key, None);
            self.events.push(event);
        }
    }

    fn check_networks(&self, spec: &ServiceSpec) -> Outcome {
        for attachment in &spec.template.networks {
            if !self.state.networks.contains_key(&attachment.network) {
                return Err(missing("network", attachment.network));
            }
        }
        Ok(())
    }

    fn check_vips(&self, service: ServiceId, vips: &BTreeMap<NetworkId, Ipv4Addr>) -> Outcome {
        for (network, addr) in vips {
            self.check_address(*network, *addr, Holder::Service(service))?;
        }
        Ok(())
    }

    fn check_ingress_ports(&self, service: ServiceId, spec: &ServiceSpec) -> Outcome {
        for port in &spec.ingress_ports {
            let holder = self
                .state
                .ingress_port_holder(port.protocol, port.published);
            let other = holder.filter(|holder| *holder != service);
            if let Some(other) = other.and_then(|id| self.state.services.get(&id)) {
                let (number, protocol) = (port.published, port.protocol.as_str());
                return refuse(
                    ErrorKind::Conflict,
                    format!(
                        "port {number}/{protocol} is published by service {}",
                        other.spec.name
                    ),
                );
            }
        }
        Ok(())
    }

    fn check_address(&self, network: NetworkId, addr: Ipv4Addr, wanted_by: Holder) -> Outcome {
        let object = self
            .state
            .networks
            .get(&network)
            .ok_or_else(|| missing("network", network))?;
        if !object.subnet.contains(&addr) {
            let name = &object.spec.name;
            return refuse(
                ErrorKind::Invalid,
                format!("{addr} is not in {} of network {name}", object.subnet),
            );
        }
        match self
            .state
            .addresses(network)
            .and_then(|held| held.get(&addr))
        {
            #[cfg(feature = "sabotage")]
            _ if crate::sabotage::has(crate::sabotage::Bug::AddressLeasedTwice) => Ok(()),
            Some(holder) if *holder != wanted_by => refuse(
                ErrorKind::Conflict,
                format!(
                    "address {addr} of network {} is in use by {holder}",
                    object.spec.name
                ),
            ),
            _ => Ok(()),
        }
    }
}

fn same_revision(what: &str, now: u64, read_at: u64) -> Outcome {
    if now == read_at {
        return Ok(());
    }
    refuse(
        ErrorKind::Conflict,
        format!("{what} has changed in the meantime (revision {read_at}, now {now}); try again"),
    )
}
