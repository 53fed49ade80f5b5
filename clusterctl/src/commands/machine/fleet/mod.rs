//! Connections to all machines of a cluster, and the checks of its health, for commands that restart one after the other.

pub mod plan;

use super::facts::{self, Machine};
use super::logins::{Logins, SshArg};
use super::report::{Change, Row};
use super::{all_or_errors, board, cluster};
use crate::client::Client;
use crate::commands::rows::NodeRow;
use crate::contexts::Target;
use crate::exit;
use anyhow::{Context, Result, anyhow, ensure};
use api::model::{NodeId, Role};
use api::proto::{GetStatusRequest, GetUnlockKeyRequest, InspectClusterRequest, UnlockRequest};
use api::{message, warning};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// Time for which the cluster must stay healthy after a node's restart. Longer than systemd's pause after a crash.
pub const SETTLE_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub struct FleetArgs {
    /// Leave out a worker, for example one that is off
    #[arg(long, value_name = "NODE")]
    skip: Vec<String>,
    #[command(flatten)]
    ssh: SshArg,
}

/// A node that takes part.
pub struct Member {
    pub id: NodeId,
    is_manager: bool,
    pub machine: Machine,
    pub client: Client,
}

impl Member {
    pub async fn of(machine: Machine, row: &NodeRow) -> Result<Self> {
        Ok(Self {
            id: row.node.id,
            is_manager: row.manager,
            client: machine.session.client().await?,
            machine,
        })
    }
}

pub struct Fleet {
    /// Managers first.
    pub members: Vec<Member>,
    pub skipped: BTreeSet<NodeId>,
    pub logins: Logins,
    pub unlock_key: Option<Zeroizing<String>>,
    /// Services that lacked tasks at the beginning.
    short_before: Option<plan::Short>,
    timeout: Duration,
    /// What happens to the nodes, such as `upgraded`.
    participle: &'static str,
}

impl Fleet {
    /// Connects to all nodes that aren't skipped.
    pub async fn connect(
        target: &Target,
        args: &FleetArgs,
        timeout_s: u64,
        participle: &'static str,
    ) -> Result<Self> {
        let client = target.connect(false).await?;
        // Only a manager gets the unlock key, and is sure to get all nodes.
        let role = facts::daemon_info(&client).await?.role;
        ensure!(
            role != "worker",
            "{} is a worker; use the context of a manager",
            client.host
        );
        let nodes = cluster::nodes(&client).await?;
        let mut skipped = BTreeSet::new();
        for name in &args.skip {
            let node = cluster::find(&client, name).await?.node;
            ensure!(
                node.spec.role == Role::Worker,
                message!(
                    "--skip can't leave out node {name}, because it is a manager, and managers must not run an earlier version than \
                     workers";
                    "to skip it, make it a worker first: {command}" => node_demote(&name)
                )
            );
            skipped.insert(node.id);
        }
        let mut rows: Vec<&NodeRow> = nodes
            .iter()
            .filter(|row| !skipped.contains(&row.node.id))
            .collect();
        rows.sort_by_key(|row| !row.manager);
        let logins = Logins::new(&args.ssh, &client, &nodes).await?;
        let machines = logins.open(&rows).await.map_err(|error| {
        let text = exit::one_line(&error);
        anyhow!("{text}\n  no node was {participle}; --skip leaves out a worker that can't take part")
    })?;
        logins.store(&client, &machines).await?;
        let members = machines
            .into_iter()
            .zip(rows)
            .map(|(machine, row)| Member::of(machine, row));
        let mut unlock_key = None;
        if client
            .control()
            .inspect_cluster(InspectClusterRequest {})
            .await?
            .get_ref()
            .autolock
        {
            let reply = client
                .control()
                .get_unlock_key(GetUnlockKeyRequest::default())
                .await?;
            unlock_key = Some(Zeroizing::new(reply.into_inner().key));
        }
        Ok(Self {
            members: all_or_errors(join_all(members).await)?,
            logins,
            participle,
            skipped,
            unlock_key,
            short_before: None,
            timeout: Duration::from_secs(timeout_s),
        })
    }

    pub fn member(&self, id: NodeId) -> Result<&Member> {
        let found = self.members.iter().find(|member| member.id == id);
        found.context("the node takes no part")
    }

    /// Fails unless the cluster is healthy. From now on, no service may lose tasks.
    pub async fn begin(&mut self) -> Result<()> {
        let healthy = self.wait_healthy(Duration::ZERO).await;
        let short = healthy.with_context(|| format!("no node was {}", self.participle))?;
        for (name, running) in &short {
            board::print(warning!(
                "service {name} already lacks tasks, with {running} running";
                "the command stops only if it loses more"
            ));
        }
        self.short_before = Some(short);
        Ok(())
    }

    /// Returns the rows of the report, with `change` for the nodes that are `done`.
    pub fn rows(&self, nodes: &[NodeRow], done: &BTreeSet<NodeId>, change: Change) -> Vec<Row> {
        let change = |row: &NodeRow| match row.node.id {
            id if done.contains(&id) => change,
            id if self.skipped.contains(&id) => Change::Skipped,
            _ => Change::Unchanged,
        };
        nodes.iter().map(|row| Row::new(row, change(row))).collect()
    }

    /// Waits until the cluster has been healthy for `time`. Returns the services that lack tasks.
    pub async fn wait_healthy(&self, time: Duration) -> Result<plan::Short> {
        self.wait(time, self.short_before.as_ref()).await
    }

    /// Waits until all nodes are healthy, whatever their tasks do.
    pub async fn wait_connected(&self) -> Result<()> {
        self.wait(Duration::ZERO, None).await.map(drop)
    }

    async fn wait(
        &self,
        time: Duration,
        short_before: Option<&plan::Short>,
    ) -> Result<plan::Short> {
        let (begin, mut healthy_since) = (Instant::now(), None);
        loop {
            match self.check_health(short_before).await {
                Ok(short) if healthy_since.get_or_insert_with(Instant::now).elapsed() >= time => {
                    return Ok(short);
                }
                Ok(_) => {}
                Err(error) if begin.elapsed() >= self.timeout => return Err(error),
                Err(_) => healthy_since = None,
            }
            tokio::time::sleep(cluster::POLL_INTERVAL).await;
        }
    }

    /// Unlocks the managers that are locked, and checks all nodes once.
    pub async fn check_health(&self, short_before: Option<&plan::Short>) -> Result<plan::Short> {
        // The managers list a node as ready until --dead-after is over, so each node is asked too.
        let own = self.members.iter().map(async |member| {
            let connected = cluster::attempt(async {
                let info = facts::daemon_info(&member.client).await?;
                if let Some(key) = self
                    .unlock_key
                    .as_ref()
                    .filter(|_| info.locked && member.is_manager)
                {
                    member
                        .client
                        .daemon()
                        .unlock(UnlockRequest {
                            key: key.to_string(),
                        })
                        .await?;
                }
                ensure!(
                    !info.manager.is_empty(),
                    message!("it has no connection to a manager"; "see {command} on it" => daemon_log())
                );
                Ok(())
            });
            connected
                .await
                .with_context(|| format!("node {} isn't healthy", member.machine.facts.node_name()))
        });
        all_or_errors(join_all(own).await)?;
        let manager = &self.members[0].client;
        let (nodes, status) = cluster::attempt(async {
            let status = manager.control().get_status(GetStatusRequest {}).await?;
            Ok((cluster::nodes(manager).await?, status.into_inner()))
        })
        .await?;
        match plan::problem(&nodes, &status, &self.skipped, short_before) {
            Some(problem) => Err(anyhow!(problem)),
            None => Ok(status
                .services_short
                .into_iter()
                .map(|service| (service.name, service.running))
                .collect()),
        }
    }

    /// Makes a call through the first manager that answers. Waits for a leader.
    pub async fn on_manager<T>(&self, call: impl AsyncFn(&Client) -> Result<T>) -> Result<T> {
        let managers: Vec<_> = self
            .members
            .iter()
            .filter(|member| member.is_manager)
            .collect();
        let turn = std::cell::Cell::new(0);
        cluster::retry(cluster::CHANGE_TIMEOUT, async || {
            let index = turn.replace(turn.get() + 1) % managers.len().max(1);
            call(
                &managers
                    .get(index)
                    .context("the cluster lists no manager")?
                    .client,
            )
            .await
        })
        .await
    }
}
