//! The rows of lists as `--format json` prints them: an object of the cluster's state with related counts.

use anyhow::{Context, Result};
use api::model::{
    JobRun, Network, Node, PublishedPort, Service, ServiceMode, ServiceSpec, Stack, Task, Timestamp,
};
use api::proto;
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Serialize)]
pub struct NodeRow {
    #[serde(flatten)]
    pub node: Node,
    pub leader: bool,
    pub reachable: bool,
    pub voter: bool,
    pub manager: bool,
    pub tasks: u32,
    /// Ready, but some heartbeats are missing.
    pub suspect: bool,
    /// Address of another machine that uses this node's identity.
    #[serde(rename = "twin")]
    pub duplicate_addr: Option<String>,
    /// Offset of the node's clock from the leader's, if it is too large. Negative if the clock is behind.
    pub clock_ahead_ms: Option<i64>,
}

impl TryFrom<proto::NodeRow> for NodeRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::NodeRow) -> Result<Self> {
        let node = row
            .node
            .context("clusterd sent a node without its object")?
            .try_into()?;
        Ok(Self {
            node,
            leader: row.leader,
            reachable: row.reachable,
            voter: row.voter,
            manager: row.manager,
            tasks: row.tasks,
            suspect: row.suspect,
            duplicate_addr: Some(row.twin).filter(|addr| !addr.is_empty()),
            clock_ahead_ms: clock_ahead(row.clock_ahead_ms),
        })
    }
}

#[derive(Serialize)]
pub struct NetworkRow {
    #[serde(flatten)]
    pub network: Network,
    pub services: Vec<String>,
    pub addresses: u32,
}

impl TryFrom<proto::NetworkRow> for NetworkRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::NetworkRow) -> Result<Self> {
        let network = row
            .network
            .context("clusterd sent a network without its object")?
            .try_into()?;
        Ok(Self {
            network,
            services: row.services,
            addresses: row.addresses,
        })
    }
}

#[derive(Serialize)]
pub struct StackRow {
    #[serde(flatten)]
    pub stack: Stack,
    pub services: u32,
    pub networks: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<api::model::StackClone>,
}

impl TryFrom<proto::StackRow> for StackRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::StackRow) -> Result<Self> {
        let stack = row
            .stack
            .context("clusterd sent a stack without its object")?
            .try_into()?;
        Ok(Self {
            stack,
            services: row.services,
            networks: row.networks,
            copy: None,
        })
    }
}

#[derive(Serialize)]
pub struct ServiceRow {
    #[serde(flatten)]
    pub service: Service,
    pub running: u32,
    pub wanted: u32,
    /// Tasks that ended successfully and will not run again.
    pub completed: u32,
    pub networks: Vec<String>,
    /// Absent unless it was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<api::model::Health>,
    /// Release that the configuration belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u32>,
    /// Releases of the ready tasks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub running_releases: Vec<u32>,
    /// Newest run of a scheduled job that has a result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_run: Option<JobRun>,
    /// Next due time of a scheduled job that is not suspended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_run: Option<Timestamp>,
    /// Absent unless it was asked for, and from a leader before 0.5.0.
    #[serde(skip)]
    pub progress: Option<api::model::ServiceProgress>,
}

impl TryFrom<proto::ServiceRow> for ServiceRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::ServiceRow) -> Result<Self> {
        let mut service: Service = row
            .service
            .context("clusterd sent a service without its object")?
            .try_into()?;
        // `ports` lists all ports; `ingress_ports` only those that every node accepts.
        let ingress = service.spec.ingress_ports.iter();
        let ingress = ingress.map(|port| PublishedPort {
            protocol: port.protocol,
            published: port.published,
            target: port.target,
        });
        service.spec.ports.extend(ingress.collect::<Vec<_>>());
        Ok(Self {
            progress: row.progress.map(TryInto::try_into).transpose()?,
            last_run: service
                .runs
                .as_ref()
                .and_then(|runs| runs.last_ended().cloned()),
            next_run: service.next_run(),
            service,
            running: row.running,
            wanted: row.wanted,
            completed: row.completed,
            health: api::model::Health::of(row.health),
            release: row.release,
            running_releases: row.running_releases,
            networks: row.networks,
        })
    }
}

impl ServiceRow {
    /// Returns the MODE column of `service ls`.
    pub fn mode(&self) -> &'static str {
        let mode = self.service.spec.mode;
        match (self.service.spec.job, mode) {
            (false, _) => mode.as_str(),
            (true, ServiceMode::Global) => "global job",
            (true, ServiceMode::Replicated { .. }) => "replicated job",
        }
    }

    /// Returns the REPLICAS column, such as `1/2`, `completed` or `0/2 (stopped)`.
    pub fn replicas(&self) -> String {
        if self.service.is_stopped() && self.running == 0 {
            return match self.service.spec.mode.replicas() {
                Some(replicas) => format!("0/{replicas} (stopped)"),
                None => "stopped".to_owned(),
            };
        }
        api::text::task_counts(self.running, self.wanted, self.completed)
    }

    /// Returns the image's name, with the start of the deployed build's digest or id.
    pub fn image(&self) -> String {
        let container = &self.service.spec.template.container;
        match &container.pinned_image {
            Some(build) => format!(
                "{}@{:.19}",
                container.image,
                build.digest.as_ref().unwrap_or(&build.id)
            ),
            None => container.image.clone(),
        }
    }

    /// Returns the PORTS column, such as `*:5000->5000/tcp`.
    pub fn ports(&self) -> String {
        let spec = &self.service.spec;
        ports_column(&spec.ports, Some(spec))
    }
}

/// Returns ports with the addresses that their service gives them.
pub fn ports_column(ports: &[PublishedPort], service: Option<&ServiceSpec>) -> String {
    join_ports(ports.iter().map(|port| {
        let (published, protocol) = (port.published, port.protocol);
        let mut ingress = service.iter().flat_map(|spec| &spec.ingress_ports);
        let ingress = ingress.find(|p| (p.published, p.protocol) == (published, protocol));
        let addr = ingress.and_then(|port| port.addr);
        let addr = addr.map_or_else(|| "*".to_owned(), |addr| addr.to_string());
        let only = service.map(|spec| spec.clients_note(protocol, port.target));
        let (target, protocol, only) = (port.target, protocol.as_str(), only.unwrap_or_default());
        format!("{addr}:{published}->{target}/{protocol}{only}")
    }))
}

/// Joins ports such as `*:80->8080/tcp`. More than three consecutive ones become a range, as in `*:80-89->8080-8089/tcp`.
pub fn join_ports(ports: impl IntoIterator<Item = String>) -> String {
    fn parts(port: &str) -> Option<(&str, usize, usize, &str)> {
        let (outer, inner) = port.split_once("->")?;
        let ((addr, published), (target, rest)) = (outer.rsplit_once(':')?, inner.split_once('/')?);
        Some((addr, published.parse().ok()?, target.parse().ok()?, rest))
    }
    let ports = Vec::from_iter(ports);
    let all = BTreeSet::from_iter(ports.iter().filter_map(|port| parts(port)));
    let (mut texts, mut covered) = (Vec::new(), BTreeSet::new());
    for port in &ports {
        let Some(first @ (addr, published, target, rest)) = parts(port) else {
            texts.push(port.clone());
            continue;
        };
        let run = (0..).map(|step| (addr, published + step, target + step, rest));
        let run =
            Vec::from_iter(run.take_while(|next| all.contains(next) && !covered.contains(next)));
        if let [_, _, _, .., (_, last, last_target, _)] = run[..] {
            texts.push(format!(
                "{addr}:{published}-{last}->{target}-{last_target}/{rest}"
            ));
            covered.extend(run);
        } else if covered.insert(first) {
            texts.push(port.clone());
        }
    }
    texts.join(", ")
}

#[derive(Serialize)]
pub struct TaskRow {
    pub name: String,
    pub image: String,
    /// Hostname of the task's node; `None` before the task is assigned.
    pub hostname: Option<String>,
    #[serde(flatten)]
    pub task: Task,
    /// True if the task runs an earlier configuration of its service. Absent from managers of an earlier release.
    #[serde(skip)]
    pub outdated: Option<bool>,
    /// Release that the task's configuration belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u32>,
}

impl TryFrom<proto::TaskRow> for TaskRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::TaskRow) -> Result<Self> {
        let task = row
            .task
            .context("clusterd sent a task without its object")?
            .try_into()?;
        let hostname = Some(row.node).filter(|name| !name.is_empty());
        Ok(Self {
            name: row.name,
            image: row.image,
            hostname,
            task,
            outdated: row.outdated,
            release: row.release,
        })
    }
}

/// Converts a clock's offset in milliseconds from a reply, in which 0 means that the clock is right.
pub fn clock_ahead(ms: i64) -> Option<i64> {
    Some(ms).filter(|ms| *ms != 0)
}

/// Converts the rows of a reply.
///
/// # Errors
/// If a row lacks a required field.
pub fn convert_rows<P, T: TryFrom<P, Error = anyhow::Error>>(rows: Vec<P>) -> Result<Vec<T>> {
    rows.into_iter().map(T::try_from).collect()
}

#[cfg(test)]
mod tests {
    use super::join_ports;

    #[test]
    fn consecutive_ports_become_a_range() {
        let both = |port| ["tcp", "udp"].map(|protocol| format!("*:{port}->1{port}/{protocol}"));
        assert_eq!(
            join_ports((10..20).flat_map(both)),
            "*:10-19->110-119/tcp, *:10-19->110-119/udp"
        );
        let few = "53/udp, *:80->80/tcp, *:81->81/tcp, *:82->82/tcp, *:83->80/tcp";
        assert_eq!(join_ports(few.split(", ").map(Into::into)), few);
    }
}
