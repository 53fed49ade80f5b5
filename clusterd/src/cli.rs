//! Command line of the daemon.

use crate::registries::RegistryArgs;
use clap::{Parser, Subcommand};
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;

/// The node daemon of the cluster
#[derive(Debug, Clone, Parser)]
#[command(
    name = "clusterd",
    version = crate::version::LONG,
    after_help = "Runs in the foreground and logs to stderr. `clusterctl init` creates a cluster with this machine, `clusterctl join` adds it to one.\n\nContainers keep running while clusterd is stopped or restarted.\n\nExamples:\n  clusterd install\n  clusterd\n  clusterd --advertise-addr 192.168.205.10 --log debug"
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Folder for identity, cluster state, images, containers and volumes
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/lib/clusterd",
        env = "CLUSTERD_STATE_DIR"
    )]
    pub state_dir: PathBuf,
    /// Folder for runtime files, on a tmpfs
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/run/clusterd",
        env = "CLUSTERD_RUN_DIR"
    )]
    pub run_dir: PathBuf,
    /// Socket for clusterctl [default: RUN_DIR/clusterd.sock]
    #[arg(long, value_name = "PATH", env = "CLUSTERD_SOCKET")]
    pub socket: Option<PathBuf>,
    /// Address and port to listen on for other nodes
    #[arg(
        long,
        value_name = "IP:PORT",
        default_value = "0.0.0.0:2377",
        env = "CLUSTERD_LISTEN_ADDR"
    )]
    pub listen_addr: SocketAddrV4,
    /// Address at which other nodes reach this machine [default: chosen by `clusterctl init` or `join`]
    #[arg(long, value_name = "IP", env = "CLUSTERD_ADVERTISE_ADDR")]
    pub advertise_addr: Option<Ipv4Addr>,
    #[command(flatten)]
    pub registries: RegistryArgs,
    /// Disk space for unused images that have no name or can be pulled again, in GB [default: a tenth of the disk, at most 10]
    #[arg(long, value_name = "GB", env = "CLUSTERD_IMAGE_CACHE_GB")]
    pub image_cache_gb: Option<u32>,
    /// Resource that services can reserve on this node: a number of units, or one unit with a name
    #[arg(
        long,
        value_name = "KIND=COUNT|KIND=NAME",
        value_delimiter = ',',
        env = "CLUSTERD_NODE_GENERIC_RESOURCE"
    )]
    pub node_generic_resource: Vec<api::model::GenericResource>,
    /// Link this path, usually /var/run/docker.sock, to the Docker socket, unless the path exists or belongs to an installed Docker
    // Not a `PathBuf`, so that an empty value turns it off.
    #[arg(long, value_name = "PATH", env = "CLUSTERD_LINK_DOCKER_SOCKET")]
    pub link_docker_socket: Option<OsString>,
    #[command(flatten)]
    pub docker_tls: DockerTls,
    /// Serve metrics for Prometheus at /metrics on this address, without authentication
    #[arg(long, value_name = "IP:PORT", env = "CLUSTERD_METRICS_ADDR")]
    pub metrics_addr: Option<SocketAddr>,
    /// Keep no history of this node's use of resources, which the dashboard's charts show
    #[arg(long, env = "CLUSTERD_NO_HISTORY", value_parser = clap::builder::BoolishValueParser::new())]
    pub no_history: bool,
    /// Log level: error, warn, info, debug, trace, or one per module, as in RUST_LOG
    #[arg(
        long,
        value_name = "FILTER",
        default_value = "info",
        env = "CLUSTERD_LOG"
    )]
    pub log: String,
}

// Options of the Docker API on TCP: all or none.
#[derive(Debug, Clone, clap::Args)]
#[group(requires_all = ["docker_listen_addr", "tlscacert", "tlscert", "tlskey"])]
pub struct DockerTls {
    /// Also serve the Docker API on this address, usually port 2376, to clients with a certificate
    #[arg(long, value_name = "IP:PORT", env = "CLUSTERD_DOCKER_LISTEN_ADDR")]
    pub docker_listen_addr: Option<SocketAddr>,
    /// Certificate of the CA whose clients may use the Docker API, which makes them root on this machine
    #[arg(long, value_name = "FILE", env = "CLUSTERD_TLSCACERT")]
    pub tlscacert: Option<PathBuf>,
    /// Server certificate of the Docker API
    #[arg(long, value_name = "FILE", env = "CLUSTERD_TLSCERT")]
    pub tlscert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", env = "CLUSTERD_TLSKEY")]
    pub tlskey: Option<PathBuf>,
}

/// Commands that run instead of the daemon.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// Install or upgrade clusterd as a systemd service, and start it
    ///
    /// Copies this program and the clusterctl beside it to /usr/local/bin, writes the units to /etc/systemd/system, creates
    /// the group clusterd, and installs nftables and ca-certificates if they are missing. A daemon of another build is
    /// restarted; its containers keep running. The service reads its settings from /etc/default/clusterd.
    Install,
    /// Stop the service and its containers, and remove what `install` has copied
    ///
    /// The state folder stays, with all volumes and images. To take the machine out of its cluster, run `clusterctl leave`
    /// first.
    Uninstall,
    /// Stop all containers of this machine, each with its own signal and grace period, while clusterd is stopped
    ///
    /// The service clusterd-containers runs this when the machine shuts down.
    StopContainers,
    /// Print the findings about this machine as JSON; `clusterctl doctor` runs this while clusterd is stopped
    #[command(hide = true)]
    Check,
    /// Generate a completion script for a shell
    Completions {
        /// Shell to generate the script for
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
    /// Write the man pages to a folder
    Man {
        /// Target folder; created if it doesn't exist
        dir: PathBuf,
    },
}

impl Cli {
    /// Returns the socket's path.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.socket
            .clone()
            .unwrap_or_else(|| self.run_dir.join("clusterd.sock"))
    }
}

#[cfg(test)]
#[path = "../../tests/src/manual.rs"]
mod manual;

#[cfg(test)]
#[test]
fn the_manual_lists_the_settings() {
    let command = <Cli as clap::CommandFactory>::command();
    let rows = command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set())
        .filter_map(|arg| {
            let default = Vec::from_iter(
                arg.get_default_values()
                    .iter()
                    .map(|value| format!(" [default: {}]", value.display())),
            );
            Some(format!(
                "| `--{}` | `{}` | {}{} |",
                arg.get_long()?,
                arg.get_env()?.display(),
                arg.get_help()?,
                default.concat()
            ))
        });
    manual::check_table(
        "guides/install.md",
        "| Option | Variable | Meaning |",
        &Vec::from_iter(rows),
    );
}
