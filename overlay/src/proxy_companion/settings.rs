//! The entries of the proxy.

use crate::{TaskId, companion::Entry};
use nix::{
    fcntl::{FcntlArg, SealFlag, fcntl},
    sys::memfd::{MFdFlags, memfd_create},
};
use proxy::{Certificate, Route, Secret, Table};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, Write},
    os::{fd::OwnedFd, unix::fs::FileExt},
};

/// Key of the entry with a [`Table`].
pub const TABLE: &str = "table";
/// Key of the entry with the [`RouteKeys`].
pub const KEYS: &str = "keys";
/// Key of the entry with the listener for queries.
pub const QUERIES: &str = "queries";
/// Prefix of the keys of the entries with a listener for clients. Their settings are a [`proxy::Scheme`].
pub const PORT: &str = "port/";

/// The routes that a node serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Routes {
    /// Id of the proxy among the endpoints of networks.
    pub endpoint: TaskId,
    /// TCP ports of the host to listen on. Port 443 gets TLS.
    pub ports: BTreeSet<u16>,
    /// Contains no secret: the `htpasswd` and the `error_page` of a route are keys of [`RouteKeys::passwords`].
    pub table: Table,
    /// Route to the [`DashboardSocket`](super::DashboardSocket), without its back end.
    pub dashboard: Option<Route>,
}

/// The secrets of a node's routes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteKeys {
    pub certificates: Vec<Certificate>,
    /// Files in the format of `htpasswd`, and error pages.
    pub passwords: BTreeMap<String, Secret>,
}

impl RouteKeys {
    /// Returns a table with its secrets. A route whose passwords are missing admits nobody.
    pub(super) fn complete(&self, mut table: Table) -> Table {
        table.certificates.clone_from(&self.certificates);
        for file in table
            .routes
            .iter_mut()
            .flat_map(|route| route.htpasswd.iter_mut().chain(&mut route.error_page))
        {
            let known = self.passwords.get(&file.0).cloned();
            *file = known.unwrap_or(Secret(String::new()));
        }
        table
    }
}

/// Returns an entry for one descriptor.
pub fn entry_of(settings: String, fd: impl Into<OwnedFd>) -> Entry {
    let fds = vec![fd.into()];
    Entry { settings, fds }
}

/// Returns a duplicate of an entry's descriptor.
pub fn descriptor(entry: &Entry) -> io::Result<OwnedFd> {
    let fd = entry.fds.first().ok_or(io::ErrorKind::InvalidData)?;
    fd.try_clone()
}

/// Returns an entry whose value is in a file in memory, because it may be too large for a message.
pub fn seal(value: &impl Serialize) -> io::Result<Entry> {
    let flags = MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING;
    let mut file = File::from(memfd_create(c"routes", flags)?);
    file.write_all(&serde_json::to_vec(value)?)?;
    let seals = SealFlag::F_SEAL_WRITE | SealFlag::F_SEAL_GROW | SealFlag::F_SEAL_SHRINK;
    fcntl(&file, FcntlArg::F_ADD_SEALS(seals))?;
    Ok(entry_of(String::new(), file))
}

/// Reads the value of an entry from [`seal`].
pub fn unseal<T: DeserializeOwned>(entry: &Entry) -> io::Result<T> {
    let file = File::from(descriptor(entry)?);
    let len = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_whose_passwords_are_missing_is_not_open() {
        let route = |file: &str| Route {
            host: "a.test".into(),
            htpasswd: Some(Secret(file.into())),
            ..Route::default()
        };
        let line = "a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
        let keys = RouteKeys {
            passwords: [("known".into(), Secret(line.into()))].into(),
            ..RouteKeys::default()
        };
        let keys: RouteKeys = unseal(&seal(&keys).unwrap()).unwrap();
        let table = keys.complete(Table {
            routes: vec![route("known"), route("missing")],
            ..Table::default()
        });
        assert_eq!(table.routes[0], route(line));
        assert!(table.routes[1].check().is_err());
    }
}
