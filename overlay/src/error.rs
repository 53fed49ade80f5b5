//! Errors of this crate.

use crate::{
    ids::{InvalidId, NetworkId, TaskId},
    task::Protocol,
};
use ipnet::Ipv4Net;
use message::Command;
use std::{io, net::Ipv4Addr, path::PathBuf};

/// Any error of this crate. Messages name the object, the cause and, where there is one, the cure.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An id that can't be a file name.
    #[error(transparent)]
    InvalidId(#[from] InvalidId),
    /// The process lacks the privileges for networking.
    #[error("networking needs root (or CAP_NET_ADMIN and CAP_SYS_ADMIN); start clusterd as root")]
    NotRoot,
    /// A kernel feature is missing.
    #[error("this kernel has no {feature}; {cure}")]
    Kernel {
        /// Missing feature.
        feature: &'static str,
        /// Ways to get the feature.
        cure: &'static str,
    },
    /// The `nft` program can't be run.
    #[error("the nft program can't be run; install the nftables package")]
    NoNft(#[source] io::Error),
    /// The advertise address is not an address of this machine.
    #[error("advertise address {vtep} is not an address of this machine, which has {has}")]
    NotOurAddress {
        /// Advertise address from the settings.
        vtep: Ipv4Addr,
        /// Addresses of this machine, listed.
        has: String,
    },
    /// A setting has an invalid value.
    #[error("setting {name}: {reason}")]
    BadConfig {
        /// The field of [`Config`](crate::Config).
        name: &'static str,
        /// Cause of the refusal.
        reason: String,
    },
    /// All gateway pools overlap the host's routes.
    #[error(
        "all gateway pools ({pools}) overlap routes of this host ({routes}); choose a free subnet with --gateway-pool of {command} \
         or {other}",
        command = Command::init(),
        other = Command::any_join()
    )]
    NoGatewayPool {
        /// Candidate subnets, listed.
        pools: String,
        /// Overlapping routes, listed.
        routes: String,
    },
    /// All addresses of the gateway pool are in use.
    #[error("no free address in gateway pool {pool}: {used} tasks on this node")]
    GatewayPoolFull {
        /// Subnet of the pool.
        pool: Ipv4Net,
        /// Number of addresses in use.
        used: usize,
    },
    /// The request for a task's network is invalid.
    #[error("task {task}: {reason}")]
    BadTask {
        /// Task with the request.
        task: TaskId,
        /// Cause of the refusal.
        reason: String,
    },
    /// A network is missing in the cluster view.
    #[error("task {task}: network {network} is not known on this node yet; try again")]
    UnknownNetwork {
        /// Task that uses the network.
        task: TaskId,
        /// Missing network.
        network: NetworkId,
    },
    /// The cluster view has invalid data for a network.
    #[error("network {network} (vni {vni}): {reason}")]
    BadNetwork {
        /// Invalid network.
        network: NetworkId,
        /// Its VNI.
        vni: u32,
        /// Cause of the refusal.
        reason: String,
    },
    /// A published port is in use on this node.
    #[error(
        "port {port}/{protocol} of this node is taken by {holder}; stop that, or publish another port"
    )]
    PortTaken {
        /// Transport protocol.
        protocol: Protocol,
        /// Port on the node.
        port: u16,
        /// Process or task that uses the port, as far as known.
        holder: String,
    },
    /// The task isn't attached on this node.
    #[error("task {0} has no network on this node")]
    UnknownTask(TaskId),
    /// Another call for the same task is in progress.
    #[error("task {0} is being attached or detached already; try again")]
    Busy(TaskId),
    /// The namespace of a task to adopt is gone.
    #[error("task {task}: its network namespace {} is gone; it can't be adopted", path.display())]
    NamespaceGone {
        /// Task to adopt.
        task: TaskId,
        /// Expected mount point of the namespace.
        path: PathBuf,
    },
    /// The kernel refused a netlink request.
    #[error("{action}: {source}")]
    Netlink {
        /// Action that failed.
        action: String,
        /// Cause of the failure.
        #[source]
        source: rtnetlink::Error,
    },
    /// A system call or file failed.
    #[error("{action}: {source}")]
    Io {
        /// Action that failed.
        action: String,
        /// Cause of the failure.
        #[source]
        source: io::Error,
    },
    /// This node can't encrypt.
    #[error("the network is encrypted, which this node can't do: {0}")]
    CantEncrypt(String),
    /// A container couldn't be linked to its overlay networks.
    #[error("can't join the overlay networks: {0}")]
    CantJoin(String),
    /// The firewall of another program refused changes.
    #[error("changing the firewall: {0}")]
    Firewall(String),
    /// The `nft` program refused rules.
    #[error("nft refused the rules of table ip clusterd: {0}")]
    Nft(String),
    /// Several steps of a teardown failed.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Many(Vec<Error>),
    /// The overlay has been shut down.
    #[error("the node's network service has stopped")]
    Stopped,
}

impl Error {
    /// Adds the failed action to an I/O error.
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Io { action, source }
    }

    /// Adds the failed action to an errno.
    pub(crate) fn errno(action: impl Into<String>) -> impl FnOnce(nix::Error) -> Self {
        let action = action.into();
        move |source| Self::Io {
            action,
            source: source.into(),
        }
    }

    /// Returns the error for an object that doesn't exist.
    pub(crate) fn not_found(object: impl std::fmt::Display) -> Self {
        Self::Io {
            action: format!("finding {object}"),
            source: io::ErrorKind::NotFound.into(),
        }
    }

    /// Adds the failed action to a netlink error.
    pub(crate) fn netlink(action: impl Into<String>) -> impl FnOnce(rtnetlink::Error) -> Self {
        let action = action.into();
        move |source| Self::Netlink { action, source }
    }

    /// Returns an error with the same text, for a second caller. The error itself can't be cloned.
    pub(crate) fn as_text(&self) -> Self {
        Self::Io {
            action: "attaching".into(),
            source: io::Error::other(self.to_string()),
        }
    }

    /// Returns `Ok` if `errors` is empty, else all errors as one.
    pub(crate) fn all(mut errors: Vec<Self>) -> Result<(), Self> {
        match errors.len() {
            0 => Ok(()),
            1 => Err(errors.remove(0)),
            _ => Err(Self::Many(errors)),
        }
    }
}
