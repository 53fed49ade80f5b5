//! The state of a machine, from which all decisions follow.

use super::session::Session;
use super::version::Version;
use crate::client::Client;
use anyhow::{Context, Result};
use api::convert;
use api::model::{ClusterId, NodeId};
use api::proto::{DaemonInfo, GetInfoRequest};
use ipnet::Ipv4Net;
use std::collections::BTreeSet;

/// Format of a system's packages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PackageFormat {
    Deb,
    Rpm,
}

/// The package clusterd, as the package manager knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Package {
    pub format: PackageFormat,
    /// `None` if the installation is incomplete.
    pub version: Option<Version>,
}

/// The running daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Daemon {
    pub version: Option<Version>,
    /// Host name at the daemon's start.
    pub hostname: String,
    pub member: Option<Member>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub cluster: ClusterId,
    pub node: NodeId,
}

#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// SSH destination, which names the machine in messages.
    pub name: String,
    pub kernel: String,
    /// Architecture, in the spelling of `uname -m`.
    pub arch: String,
    pub hostname: String,
    /// Differs even between machines that were cloned from one disk.
    pub boot_id: String,
    pub glibc: Option<Version>,
    pub has_systemd: bool,
    pub tools: BTreeSet<String>,
    /// Interfaces with their addresses.
    pub addresses: Vec<(String, Ipv4Net)>,
    /// Interfaces with the networks that are routed to them.
    pub routes: Vec<(String, Ipv4Net)>,
    pub package: Option<Package>,
    /// Version of the installed clusterd.
    pub installed: Option<Version>,
    /// SHA-256 of the installed clusterd and clusterctl.
    pub sums: Vec<String>,
    /// The state folder has a node's certificate.
    pub has_identity: bool,
    pub is_running: bool,
    /// The running daemon is the installed program, not an earlier one.
    pub runs_installed: bool,
    pub daemon: Option<Daemon>,
}

impl Facts {
    /// Reads the output of `probe.sh`.
    pub fn parse(name: &str, text: &str) -> Self {
        let mut facts = Self {
            name: name.to_owned(),
            ..Self::default()
        };
        let package = |format, version: Option<&str>| {
            let version = version.and_then(Version::parse);
            Some(Package { format, version })
        };
        for line in text.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["kernel", value] => facts.kernel = value.into(),
                ["arch", value] => facts.arch = value.into(),
                ["hostname", value] => facts.hostname = value.into(),
                ["boot", value] => facts.boot_id = value.into(),
                ["glibc", value] => facts.glibc = Version::parse(value),
                ["systemd", _] => facts.has_systemd = true,
                ["tool", value] => drop(facts.tools.insert(value.into())),
                ["addr", _, interface, "inet", net, ..] => {
                    facts
                        .addresses
                        .extend(network(net).map(|net| (interface.into(), net)));
                }
                ["route", net, ref rest @ ..] => {
                    let interface = rest.iter().skip_while(|word| **word != "dev").nth(1);
                    facts
                        .routes
                        .extend(interface.map(|name| (*name).to_owned()).zip(network(net)));
                }
                ["deb", "not-installed" | "config-files", ..] => {}
                ["deb", "installed", version] => {
                    facts.package = package(PackageFormat::Deb, Some(version))
                }
                ["deb", ..] => facts.package = package(PackageFormat::Deb, None),
                ["rpm", version] => facts.package = package(PackageFormat::Rpm, Some(version)),
                ["rpm", ..] => facts.package = package(PackageFormat::Rpm, None),
                ["installed", value] => facts.installed = Version::parse(value),
                ["sum", value] => facts.sums.push(value.into()),
                ["identity", _] => facts.has_identity = true,
                ["running", _] => facts.is_running = true,
                ["runs-installed", _] => facts.runs_installed = true,
                _ => {}
            }
        }
        facts
    }

    pub fn member(&self) -> Option<&Member> {
        self.daemon.as_ref()?.member.as_ref()
    }

    /// Returns the host name that the machine has as a node, or will have.
    pub fn node_name(&self) -> &str {
        match &self.daemon {
            Some(daemon) if daemon.member.is_some() => &daemon.hostname,
            _ => &self.hostname,
        }
    }
}

/// Parses a network as `ip` prints it.
fn network(text: &str) -> Option<Ipv4Net> {
    match text {
        "default" => Some(Ipv4Net::default()),
        _ if text.contains('/') => text.parse().ok(),
        _ => format!("{text}/32").parse().ok(),
    }
}

impl TryFrom<DaemonInfo> for Daemon {
    type Error = anyhow::Error;

    fn try_from(info: DaemonInfo) -> Result<Self> {
        let member = match info.node_id.is_empty() {
            true => None,
            false => Some(Member {
                cluster: convert::cluster_id(&info.cluster_id)?,
                node: convert::node_id(&info.node_id)?,
            }),
        };
        Ok(Self {
            version: Version::parse(&info.version),
            hostname: info.hostname,
            member,
        })
    }
}

pub async fn daemon_info(client: &Client) -> Result<DaemonInfo> {
    Ok(client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner())
}

/// A machine with its connection.
pub struct Machine {
    pub session: Session,
    pub facts: Facts,
}

impl Machine {
    /// Reads the facts of a machine.
    pub async fn probe(session: Session) -> Result<Self> {
        let name = session.destination.to_string();
        let read = async {
            let mut facts = Facts::parse(&name, &session.run(include_str!("probe.sh")).await?);
            if facts.is_running {
                facts.daemon = Some(daemon_info(&session.client().await?).await?.try_into()?);
            }
            anyhow::Ok(facts)
        };
        let facts = read.await.with_context(|| format!("can't check {name}"))?;
        Ok(Self { session, facts })
    }
}

#[cfg(test)]
impl Facts {
    /// Returns a fresh Debian machine, changed by further lines of the probe.
    pub fn sample(name: &str, more: &str) -> Self {
        let text = format!(
            "kernel Linux\narch x86_64\nhostname {name}\nboot {name}\nglibc 2.36\nsystemd yes\n\
             tool apt-get\ntool flock\ntool gzip\ntool sha256sum\n{more}"
        );
        Self::parse(name, &text)
    }

    /// Makes the machine a node of a cluster.
    pub fn joined(mut self, cluster: u128, node: u128) -> Self {
        self.daemon = Some(Daemon {
            version: self.installed.clone(),
            hostname: self.hostname.clone(),
            member: Some(Member {
                cluster: ClusterId(cluster),
                node: NodeId(node),
            }),
        });
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_package_with_files_on_the_machine_counts() {
        let package = |line| {
            Facts::sample("a", line)
                .package
                .map(|package| package.version)
        };
        assert_eq!(
            package("deb installed 0.2.0"),
            Some(Version::parse("0.2.0"))
        );
        assert_eq!(package("rpm 0.2.0 "), Some(Version::parse("0.2.0")));
        assert_eq!(package("deb half-configured 0.2.0"), Some(None));
        assert_eq!(package("rpm 0.2.0 0.3.0 "), Some(None));
        assert_eq!(package("deb config-files 0.2.0"), None);
        assert_eq!(package("deb not-installed "), None);
    }
}
