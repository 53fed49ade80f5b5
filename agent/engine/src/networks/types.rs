//! Networks, and the requests and results of attaching a container.

use crate::{Error, Result};
use api::model::{Labels, NetworkSpec};
use ipnet::{Ipv4Net, Ipv6Net};
use jiff::Timestamp;
use overlay::{ContainerLink, ContainerNet, MacAddr, PortBinding, Segment, SegmentKind};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

/// Network of containers that name none.
pub(super) const DEFAULT: &str = "bridge";
/// Hidden network that leads containers with only overlay networks to the outside. No user can choose this name.
pub(super) const UPLINK: &str = "_uplink";
/// Length of an id as `docker` shows it.
pub(super) const SHORT_ID_LEN: usize = 12;
/// Networks that every node has.
pub(super) const PREDEFINED: [(&str, Driver); 4] = [
    (DEFAULT, Driver::Bridge),
    ("host", Driver::Host),
    ("none", Driver::Null),
    (UPLINK, Driver::Bridge),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Driver {
    Bridge,
    Host,
    Null,
    Overlay,
}

impl Driver {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Bridge => "bridge",
            Self::Host => "host",
            Self::Null => "null",
            Self::Overlay => "overlay",
        }
    }
}

/// Settings of a network, as the user chose them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NetworkSettings {
    pub spec: NetworkSpec,
    /// Absent for the subnet's first address.
    pub gateway: Option<Ipv4Addr>,
    /// IPv6 address that no container gets. IPv6 has no route to the outside.
    #[serde(default)]
    pub gateway6: Option<Ipv6Addr>,
    /// Part of the IPv6 subnet from which containers get their addresses.
    #[serde(default)]
    pub ip_range6: Option<Ipv6Net>,
    /// Further IPv6 addresses that no container gets.
    #[serde(default)]
    pub reserved6: Vec<Ipv6Addr>,
    /// Keeps the network's containers from reaching each other.
    pub separates: bool,
    /// Driver options and names of reserved addresses, only to be shown again.
    pub options: Labels,
    pub aux_addresses: Labels,
}

impl NetworkSettings {
    /// Returns the chosen IPv6 gateway, or else the first host address of the IPv6 subnet.
    pub fn ipv6_gateway(&self) -> Option<Ipv6Addr> {
        self.gateway6.or_else(|| self.spec.subnet6?.hosts().nth(1))
    }
}

/// A network of this node or of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NetworkInfo {
    pub id: String,
    pub name: String,
    pub driver: Driver,
    pub created: Timestamp,
    /// Address of the gateway, with the prefix length of the subnet. Absent for `host` and `none`.
    pub gateway: Option<Ipv4Net>,
    pub settings: NetworkSettings,
    /// True if a service or a running container is on the network.
    #[serde(skip)]
    pub in_use: bool,
}

impl NetworkInfo {
    pub(super) fn predefined(name: &str, driver: Driver, created: Timestamp) -> Self {
        Self {
            id: data_encoding::HEXLOWER.encode(&Sha256::digest(name)),
            name: name.to_owned(),
            driver,
            created,
            gateway: None,
            settings: NetworkSettings {
                separates: name == UPLINK,
                ..NetworkSettings::default()
            },
            in_use: false,
        }
    }

    pub fn is_predefined(&self) -> bool {
        PREDEFINED.contains(&(self.name.as_str(), self.driver))
    }

    pub(super) fn segment(&self) -> Result<Segment> {
        let name = self.name.clone();
        let kind = match self.driver {
            Driver::Overlay => SegmentKind::Overlay,
            Driver::Bridge if self.settings.separates => SegmentKind::Routed,
            Driver::Bridge => SegmentKind::Bridged,
            Driver::Host | Driver::Null => {
                return Err(Error::Invalid(format!(
                    "the network {name} can't be combined with other networks"
                )));
            }
        };
        let Some(gateway) = self.gateway else {
            return Err(Error::Failed(format!(
                "network {name}: this host routes all default subnets elsewhere; use a network made with --subnet"
            )));
        };
        let spec = &self.settings.spec;
        Ok(Segment {
            id: overlay::NetworkId::new(&self.id)?,
            name,
            kind,
            gateway,
            internal: spec.internal,
            mtu: spec.mtu,
        })
    }
}

/// Network settings of a container.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AttachRequest {
    /// Id of the container, 64 hex digits.
    pub id: String,
    pub name: String,
    pub hostname: String,
    /// Empty for a container that has only its loopback.
    pub endpoints: Vec<EndpointRequest>,
    pub ports: Vec<PortBinding>,
    pub dns_servers: Vec<IpAddr>,
}

impl AttachRequest {
    /// Returns the names that resolve to the container on one network.
    pub(super) fn names(&self, endpoint: &EndpointRequest) -> Vec<String> {
        let short_id = self.id.chars().take(SHORT_ID_LEN).collect();
        let mut names = Vec::new();
        for name in [&self.name, &short_id, &self.hostname]
            .into_iter()
            .chain(&endpoint.aliases)
        {
            if !name.is_empty() && !names.contains(name) {
                names.push(name.clone());
            }
        }
        names
    }
}

/// Settings of a container on one network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRequest {
    /// Name or id.
    pub network: String,
    pub aliases: Vec<String>,
    /// Absent for any free address.
    pub addr: Option<Ipv4Addr>,
    #[serde(default)]
    pub options: EndpointOptions,
}

/// Settings that few containers have on a network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointOptions {
    /// Absent for any free address.
    pub addr6: Option<Ipv6Addr>,
    pub mac: Option<MacAddr>,
    pub link_local: Vec<IpAddr>,
    /// Other containers, each with a name that resolves to it in this container.
    pub links: Vec<(String, String)>,
    /// The local network with the highest number has the default route and the published ports.
    pub gateway_priority: i64,
    /// Driver options, only to be shown again.
    pub driver_opts: Labels,
}

/// Network of a running container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Sandbox {
    pub netns: PathBuf,
    /// Address at which the container reaches the node.
    pub host_addr: Ipv4Addr,
    pub endpoints: Vec<Endpoint>,
    /// Published ports with their chosen numbers.
    pub ports: Vec<PortBinding>,
}

impl Sandbox {
    pub(super) fn new(netns: PathBuf, net: &ContainerNet) -> Self {
        let shown = net.links.iter().filter(|link| link.network.name != UPLINK);
        Self {
            netns,
            host_addr: net
                .uplink()
                .map_or(Ipv4Addr::LOCALHOST, |link| link.network.gateway.addr()),
            endpoints: shown.map(Endpoint::from).collect(),
            ports: net.ports.clone(),
        }
    }
}

/// Address of a running container on one network.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Endpoint {
    pub network_id: String,
    pub network_name: String,
    pub addr: Ipv4Addr,
    pub prefix_len: u8,
    /// Unspecified on an overlay network.
    pub gateway: Ipv4Addr,
    pub mac: String,
    /// IPv6 address, with the prefix length of its subnet.
    #[serde(default)]
    pub addr6: Option<Ipv6Net>,
}

impl From<&ContainerLink> for Endpoint {
    fn from(link: &ContainerLink) -> Self {
        Self {
            network_id: link.network.id.to_string(),
            network_name: link.network.name.clone(),
            addr: link.addr,
            prefix_len: link.network.gateway.prefix_len(),
            gateway: match link.is_local() {
                true => link.network.gateway.addr(),
                false => Ipv4Addr::UNSPECIFIED,
            },
            mac: link.mac().to_string(),
            addr6: link.options.addr6,
        }
    }
}

impl From<overlay::Error> for Error {
    fn from(error: overlay::Error) -> Self {
        Self::Failed(match error {
            // Clients search for Docker's words.
            overlay::Error::PortTaken { .. } => format!("port is already allocated: {error}"),
            _ => error.to_string(),
        })
    }
}

impl From<overlay::InvalidId> for Error {
    fn from(error: overlay::InvalidId) -> Self {
        Self::Invalid(error.to_string())
    }
}
