//! `clusterctl cluster ...`

pub mod encryption;
mod routes;

use crate::client::Client;
use crate::consent;
use crate::output::{self, Format, FormatArg};
use crate::screen::remark;
use anyhow::{Context, Result, bail};
use api::model::{ClusterSpec, Feature, Meta, RouteSettings};
use api::proto::{ClusterInfo, InspectClusterRequest, UpdateClusterRequest};
use serde::Serialize;

/// Manage the cluster's settings
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Display the cluster's settings
    #[command(after_help = "\
Examples:
  clusterctl cluster inspect
  clusterctl cluster inspect --format json")]
    Inspect {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Change the cluster's settings; all nodes apply them immediately
    #[command(after_help = "\
Examples:
  clusterctl cluster update --name production
  clusterctl cluster update --heartbeat 1s --dead-after 3s
  clusterctl cluster update --replace-after 1m --auto-rebalance=true
  clusterctl cluster update --task-history 5
  clusterctl cluster update --side-by-side=true
  clusterctl cluster update --workers strict
  clusterctl cluster update --encrypt=true
  clusterctl cluster update --acme-email you@example.com
  clusterctl cluster update --route-constraint node.labels.edge==true
  clusterctl cluster update --autolock=true   # prints the unlock key")]
    Update {
        /// Name of the cluster in alerts and in `clusterctl status`
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        timing: TimingArgs,
        /// Let a deploy start the services that a stack builds beside their old versions [new cluster: true]
        #[arg(long, value_name = "true|false")]
        side_by_side: Option<bool>,
        /// Rights of workers
        #[arg(long, value_name = "MODE")]
        workers: Option<Workers>,
        /// Allow `exec` on workers
        #[arg(long, value_name = "true|false")]
        worker_exec: Option<bool>,
        /// Subnet that containers may not reach; may be repeated, replaces the list, and `none` clears it [new cluster: 169.254.0.0/16]
        #[arg(long, value_name = "SUBNET")]
        closed_subnet: Vec<String>,
        /// Encrypt all traffic of containers between nodes, on 4790/udp; tests the port first, and restarts no task
        #[arg(long, value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
        encrypt: Option<bool>,
        /// Lock managers at each start until `clusterctl unlock` gets the unlock key
        #[arg(long, value_name = "true|false")]
        autolock: Option<bool>,
        #[command(flatten)]
        routes: Box<routes::RouteArgs>,
    },
}

/// Rights of workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Workers {
    /// A worker sees all services, and may enter tasks that have no root access to their node
    Open,
    /// A worker sees and touches only its own tasks
    Strict,
}

/// Options for heartbeats, replacement and task history, shared by `init` and `cluster update`.
#[derive(Debug, Clone, clap::Args)]
pub struct TimingArgs {
    /// Interval between a node's heartbeats [new cluster: 1s]
    #[arg(long, value_name = "TIME", value_parser = crate::time::parse_millis)]
    pub heartbeat: Option<u32>,
    /// Time without heartbeats after which a node is down and its tasks get no more connections [new cluster: 3s]
    #[arg(long, value_name = "TIME", value_parser = crate::time::parse_millis)]
    pub dead_after: Option<u32>,
    /// Time without heartbeats after which a node's tasks are replaced [new cluster: 20s]
    #[arg(long, value_name = "TIME", value_parser = crate::time::parse_millis)]
    pub replace_after: Option<u32>,
    /// Run `clusterctl rebalance` whenever a node joins or returns [new cluster: false]
    #[arg(long, value_name = "true|false")]
    pub auto_rebalance: Option<bool>,
    /// Number of ended tasks to keep for each replica; more are kept while a restart limit counts them [new cluster: 5]
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub task_history: Option<u32>,
}

/// The settings as `cluster inspect --format json` prints them.
#[derive(Serialize)]
struct ClusterSettings {
    id: String,
    meta: Meta,
    spec: ClusterSpec,
    autolock: bool,
    encrypted: bool,
    /// Absent if the leader's release has no routes.
    #[serde(skip_serializing_if = "Option::is_none")]
    routes: Option<routes::Shown>,
}

impl TryFrom<ClusterInfo> for ClusterSettings {
    type Error = anyhow::Error;

    fn try_from(info: ClusterInfo) -> Result<Self> {
        let missing = "clusterd sent a cluster without its settings";
        Ok(Self {
            id: api::convert::cluster_id(&info.id)?.to_string(),
            meta: info.meta.context(missing)?.try_into()?,
            spec: info.spec.context(missing)?.try_into()?,
            autolock: info.autolock,
            encrypted: info.encrypted,
            routes: info
                .routes
                .map(RouteSettings::try_from)
                .transpose()?
                .map(Into::into),
        })
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Inspect { format } => {
            let info = client
                .control()
                .inspect_cluster(InspectClusterRequest {})
                .await?
                .into_inner();
            let shown = ClusterSettings::try_from(info)?;
            match format.format {
                Format::Json => output::json(&shown),
                Format::Table => print(&shown),
            }
        }
        Command::Update {
            name,
            timing,
            side_by_side,
            workers,
            worker_exec,
            closed_subnet,
            encrypt,
            autolock,
            routes,
        } => {
            if name.is_some() {
                super::level::require(client, Feature::CLUSTER_NAME).await?;
            }
            if side_by_side.is_some() {
                super::level::require(client, Feature::SIDE_BY_SIDE).await?;
            }
            if !closed_subnet.is_empty() {
                super::level::require(client, Feature::CLOSED_SUBNETS).await?;
            }
            let request = UpdateClusterRequest {
                heartbeat_ms: timing.heartbeat,
                dead_after_ms: timing.dead_after,
                task_history: timing.task_history,
                worker_exec,
                autolock,
                replace_after_ms: timing.replace_after,
                auto_rebalance: timing.auto_rebalance,
                strict_workers: workers.map(|workers| workers == Workers::Strict),
                cert_expiry_ms: None,
                docker_tuning: None,
                encrypt: None,
                allows_plain: false,
                side_by_side,
                name,
                closed_subnets: (!closed_subnet.is_empty()).then(|| api::proto::StringList {
                    values: closed_subnet
                        .into_iter()
                        .filter(|it| it != "none")
                        .collect(),
                }),
                routes: routes.change()?,
            };
            if request == UpdateClusterRequest::default() {
                if let Some(wanted) = encrypt {
                    return encryption::switch(client, wanted).await;
                }
                bail!(
                    "nothing to change: give --name, --heartbeat, --dead-after, --replace-after, --auto-rebalance, \
                     --task-history, --side-by-side, --workers, --worker-exec, --closed-subnet, --encrypt, --autolock or an option for routes"
                );
            }
            if request.routes.is_some() {
                super::level::require(client, Feature::ROUTES).await?;
            }
            if request
                .routes
                .as_ref()
                .is_some_and(|it| it.proxy_protocol.is_some() || it.acme_eab_id.is_some())
            {
                super::level::require(client, Feature::PROXY_PROTOCOL_AND_EAB).await?;
            }
            let was_locked = match autolock {
                Some(false) => {
                    let mut control = client.control();
                    let info = control.inspect_cluster(InspectClusterRequest {}).await?;
                    info.into_inner().autolock
                }
                _ => false,
            };
            let reply =
                consent::ask(async || client.control().update_cluster(request.clone()).await)
                    .await?
                    .into_inner();
            output::line("Cluster updated.")?;
            reply.remarks().iter().for_each(remark);
            match reply.unlock_key.as_str() {
                "" if was_locked => output::line(super::unlock_key::KEEP_OLD),
                "" => Ok(()),
                key => output::line(format!("\n{}", super::unlock_key::advice(key))),
            }?;
            match encrypt {
                Some(wanted) => encryption::switch(client, wanted).await,
                None => Ok(()),
            }
        }
    }
}

fn print(shown: &ClusterSettings) -> Result<()> {
    let spec = &shown.spec;
    let routes = shown.routes.iter();
    let routes = routes.flat_map(|routes| routes.lines(spec.strict_workers));
    let general = [
        ("Cluster", shown.id.clone()),
        ("Heartbeat", format!("every {} ms", spec.heartbeat_ms)),
        (
            "Node down",
            format!("after {} ms without heartbeats", spec.dead_after_ms),
        ),
        (
            "Replacement",
            format!("after {} ms without heartbeats", spec.replace_after_ms),
        ),
        (
            "Rebalance",
            if spec.auto_rebalance {
                "when a node joins or returns"
            } else {
                "by command"
            }
            .into(),
        ),
        (
            "Releases",
            if spec.side_by_side {
                "side by side where possible"
            } else {
                "side by side only with order: start-first"
            }
            .into(),
        ),
        ("Task history", format!("{} per slot", spec.task_history)),
        (
            "Address pool",
            format!(
                "{} by /{}",
                output::join(spec.address_pools()),
                spec.subnet_prefix
            ),
        ),
        ("Data path", format!("{}/udp", spec.data_path_port)),
        (
            "Encryption",
            match (shown.encrypted, spec.encrypt) {
                (true, _) => format!("on, through {}/udp", spec.data_path().encrypted_port()),
                (false, Some(true)) => format!(
                    "starts once two or more nodes reach each other on {}/udp",
                    spec.data_path().encrypted_port()
                ),
                (false, _) => "off".into(),
            },
        ),
        (
            "Workers",
            if spec.strict_workers {
                "strict"
            } else {
                "open"
            }
            .into(),
        ),
        ("Worker exec", spec.worker_exec.to_string()),
        (
            "Containers",
            match spec.closed_subnets.is_empty() {
                true => "may reach every subnet".into(),
                false => format!("may not reach {}", output::join(&spec.closed_subnets)),
            },
        ),
        ("Autolock", shown.autolock.to_string()),
    ];
    let name = (!spec.name.is_empty()).then(|| ("Name", spec.name.clone()));
    for (name, value) in general.into_iter().chain(name).chain(routes) {
        output::line(format!("{:<14}{value}", format!("{name}:")))?;
    }
    Ok(())
}
