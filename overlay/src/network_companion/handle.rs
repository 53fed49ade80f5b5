//! The daemon's calls.

use super::{
    service::NetworkService,
    settings::{Resolver, Settings},
};
use crate::{
    Error, Result,
    companion::{Companion, Entry},
    ipv6_ports::{self, Target},
    linux::{HostThread, Ns, ResolverSockets},
};
use std::{io, ops::Deref, os::fd::OwnedFd, path::Path};

/// Table of `clusterd-net`.
#[derive(Debug)]
pub(crate) struct NetworkCompanion(Companion);

impl Deref for NetworkCompanion {
    type Target = Companion;
    fn deref(&self) -> &Companion {
        &self.0
    }
}

impl NetworkCompanion {
    pub async fn open(host: Ns, run_dir: &Path) -> Self {
        Self(Companion::open::<NetworkService>(host, run_dir).await)
    }

    /// Returns duplicates of an entry's sockets; none if there is no such entry.
    pub fn sockets(&self, key: &str) -> Vec<OwnedFd> {
        let duplicate = |entry: &Entry| entry.fds.iter().flat_map(OwnedFd::try_clone).collect();
        self.get(key).as_deref().map(duplicate).unwrap_or_default()
    }

    /// Has the companion stand by for a resolver that the daemon serves.
    pub fn put_resolver(
        &self,
        key: String,
        resolver: Resolver,
        sockets: &ResolverSockets,
    ) -> Result<()> {
        self.put_settings(key, &Settings::Resolver(resolver), sockets.duplicate()?)
            .map_err(Error::io("encoding a resolver's settings"))
    }

    /// Opens a port on all IPv6 addresses of the host, or keeps the one that is open under this key.
    ///
    /// # Errors
    /// If the host has no IPv6, or a program uses the port.
    pub async fn open_port(
        &self,
        key: String,
        target: Target,
        host: &HostThread,
    ) -> io::Result<()> {
        let mut fds = self.sockets(&key);
        if fds.is_empty() {
            let bind = async || {
                host.run(move || ipv6_ports::bind(target))
                    .await
                    .map_err(io::Error::other)?
            };
            fds.push(match bind().await {
                // The companion may not have closed the port of an earlier container yet.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    self.settle().await;
                    bind().await?
                }
                bound => bound?,
            });
        }
        self.put_settings(key, &Settings::Port(target), fds)
    }

    fn put_settings(&self, key: String, settings: &Settings, fds: Vec<OwnedFd>) -> io::Result<()> {
        let attended = matches!(settings, Settings::Resolver(_));
        let settings = serde_json::to_string(settings)?;
        self.put(key, Entry { settings, fds }, attended);
        Ok(())
    }
}
