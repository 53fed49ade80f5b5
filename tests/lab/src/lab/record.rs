//! The record of a lab, stored in `<labs>/<name>/lab.json`.
//!
//! Each part of a lab is recorded before it is created. After a crash at any point, the record covers all parts.

use std::{
    fs,
    io::Write,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use ipnet::Ipv4Net;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use crate::{paths, procfs::ProcessId};

const FILE: &str = "lab.json";
const FORMAT: u32 = 1;

/// The record of a lab.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Version of this file's format.
    pub format: u32,
    pub name: String,
    pub subnet: Ipv4Net,
    /// The machine's interface to the lab.
    pub link: String,
    /// Folder of `clusterd` and `clusterctl`.
    pub bin_dir: PathBuf,
    /// Arguments of every clusterd.
    pub clusterd_args: Vec<String>,
    /// The library that changes clusterd's wall clock, in labs with false clocks.
    #[serde(default)]
    pub false_clock: Option<PathBuf>,
    /// The machine's paths that are mounted below the nodes' own folders.
    #[serde(default)]
    pub shared: Vec<PathBuf>,
    /// The process after whose end the lab is removed; `None` for a lab that a person created.
    pub owner: Option<ProcessId>,
    /// Holder of the bridge's namespace.
    pub switch: Option<ProcessId>,
    /// All nodes, node1 first.
    pub nodes: Vec<NodeRecord>,
    /// The host that is no member of the cluster.
    #[serde(default)]
    pub neighbour: Option<NodeRecord>,
}

/// The record of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Name and hostname, such as `node1`.
    pub name: String,
    /// Address in the lab's subnet: that of eth0, or the outer one of the node's NAT.
    pub address: Ipv4Addr,
    /// Address of eth1, if the node has one.
    #[serde(default)]
    pub second_address: Option<Ipv4Addr>,
    /// Subnet of eth0, if the node is behind NAT.
    #[serde(default)]
    pub inner_subnet: Option<Ipv4Net>,
    /// MTU of the node's interfaces in bytes, unless it is the default.
    #[serde(default)]
    pub mtu: Option<u32>,
    /// The node joins the cluster as a manager.
    pub manager: bool,
    /// Holder of the node's namespaces when the record was read. [`Record::holder`] returns the current one.
    pub holder: Option<ProcessId>,
}

impl NodeRecord {
    /// Returns the record of a worker with one interface.
    #[must_use]
    pub fn new(name: String, address: Ipv4Addr) -> Self {
        Self {
            name,
            address,
            second_address: None,
            inner_subnet: None,
            mtu: None,
            manager: false,
            holder: None,
        }
    }
}

impl Record {
    /// Returns a record without nodes.
    #[must_use]
    pub fn new(name: String, subnet: Ipv4Net, link: String, bin_dir: PathBuf) -> Self {
        Self {
            format: FORMAT,
            name,
            subnet,
            link,
            bin_dir,
            clusterd_args: vec![],
            false_clock: None,
            shared: vec![],
            owner: None,
            switch: None,
            nodes: vec![],
            neighbour: None,
        }
    }

    /// Returns the nodes and the neighbour.
    pub fn hosts(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.iter().chain(&self.neighbour)
    }

    /// Sets the holder of a node or the neighbour.
    pub fn set_holder(&mut self, name: &str, holder: ProcessId) {
        let mut hosts = self.nodes.iter_mut().chain(&mut self.neighbour);
        if let Some(host) = hosts.find(|host| host.name == name) {
            host.holder = Some(holder);
        }
    }

    /// Returns the lab's folder.
    pub fn dir(&self) -> Result<PathBuf> {
        Ok(paths::labs()?.join(&self.name))
    }

    /// Returns a node's folder.
    pub fn node_dir(&self, node: &str) -> Result<PathBuf> {
        Ok(self.dir()?.join(node))
    }

    /// Returns the node with this name, or the neighbour. `1` is short for `node1`.
    pub fn node(&self, name: &str) -> Result<&NodeRecord> {
        let all: Vec<&str> = self.hosts().map(|n| n.name.as_str()).collect();
        match self
            .hosts()
            .find(|n| n.name == name || n.name.strip_prefix("node") == Some(name))
        {
            Some(node) => Ok(node),
            None => bail!(
                "lab {} has no node {name:?}; it has {}",
                self.name,
                all.join(", ")
            ),
        }
    }

    /// Returns the holder of a node's namespaces. Reads the stored record, because a reboot replaces the holder.
    pub fn holder(&self, node: &str) -> Result<Option<ProcessId>> {
        let stored = Self::load(&self.name)?;
        Ok(stored.as_ref().unwrap_or(self).node(node)?.holder)
    }

    /// Reads the record of a lab, or returns `None` if it doesn't exist.
    pub fn load(name: &str) -> Result<Option<Self>> {
        let path = paths::labs()?.join(name).join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(e).with_context(|| format!("cannot read {}", path.display())),
        };
        let record: Self = serde_json::from_str(&text).with_context(|| {
            format!(
                "{} is damaged: remove it and run `lab down`",
                path.display()
            )
        })?;
        if record.format != FORMAT {
            bail!(
                "{} has format {}, this lab tool reads {FORMAT}",
                path.display(),
                record.format
            );
        }
        Ok(Some(record))
    }

    /// Reads the record of a lab that must exist.
    pub fn find(name: &str) -> Result<Self> {
        super::names::check(name)?;
        match Self::load(name)? {
            Some(record) => Ok(record),
            None => bail!("lab {name} doesn't exist: create it with `lab up --name {name}`"),
        }
    }

    /// Writes the record atomically.
    pub fn save(&self) -> Result<()> {
        let dir = self.dir()?;
        let write = || -> std::io::Result<()> {
            fs::create_dir_all(&dir)?;
            let new = dir.join("lab.json.new");
            let mut file = fs::File::create(&new)?;
            file.write_all(&serde_json::to_vec_pretty(self)?)?;
            file.sync_data()?;
            fs::rename(new, dir.join(FILE))
        };
        write().with_context(|| format!("cannot write {}", dir.join(FILE).display()))
    }
}

/// Returns the names of all labs that have a folder, with or without a readable record.
pub fn all() -> Result<Vec<String>> {
    let labs = paths::labs()?;
    let entries = match fs::read_dir(&labs) {
        Ok(entries) => entries,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(vec![]),
        Err(e) => return Err(e).with_context(|| format!("cannot read {}", labs.display())),
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() && super::names::check(&name).is_ok() {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Machine-wide lock, held while a lab's name and subnet are chosen, while a holder is replaced and while
/// labs are removed.
pub struct Lock(#[expect(dead_code, reason = "held for its drop")] Flock<fs::File>);

/// Waits for the lock.
pub fn lock() -> Result<Lock> {
    let labs = paths::labs()?;
    let path: &Path = &labs.join(".lock");
    let open = || -> std::io::Result<fs::File> {
        fs::create_dir_all(&labs)?;
        fs::File::options().create(true).append(true).open(path)
    };
    let file = open().with_context(|| format!("cannot open {}", path.display()))?;
    match Flock::lock(file, FlockArg::LockExclusive) {
        Ok(lock) => Ok(Lock(lock)),
        Err((_, e)) => Err(e).with_context(|| format!("cannot lock {}", path.display())),
    }
}
