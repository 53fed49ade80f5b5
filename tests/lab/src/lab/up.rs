//! Creates a lab.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use ipnet::Ipv4Net;
use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};

use super::{
    Wiring, clock, daemon, disk, down, folders,
    holder::{self, Role},
    links, names,
    node::{self, ROOT_HINT},
    record::{self, NodeRecord, Record},
};
use crate::{paths, procfs::ProcessId};

/// Options of a lab.
#[derive(Clone, Debug)]
pub struct Options {
    pub name: String,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of managers, counted from node1.
    pub managers: usize,
    /// Addresses of the lab; `None` selects a free /24.
    pub subnet: Option<Ipv4Net>,
    /// Further interfaces and hosts, MTUs and NAT.
    pub wiring: Wiring,
    /// Folder of `lab`, `clusterd` and `clusterctl`.
    pub bin_dir: PathBuf,
    /// Start clusterd on every node.
    pub start: bool,
    /// Create a cluster of all nodes (needs `start`).
    pub init: bool,
    /// Arguments of every clusterd.
    pub clusterd_args: Vec<String>,
    /// Give every clusterd its own wall clock, which is right at first.
    pub false_clocks: bool,
    /// Give every node its own file system.
    pub own_disks: bool,
    /// The process after whose end the lab is removed.
    pub owner: Option<ProcessId>,
}

impl Options {
    /// Returns the options for a cluster of two nodes, one of them a manager.
    #[must_use]
    pub fn new(name: String, bin_dir: PathBuf) -> Self {
        Self {
            name,
            nodes: 2,
            managers: 1,
            subnet: None,
            wiring: Wiring::default(),
            bin_dir,
            start: true,
            init: true,
            clusterd_args: vec![],
            false_clocks: false,
            own_disks: false,
            owner: None,
        }
    }

    fn check(&self) -> Result<()> {
        if !nix::unistd::geteuid().is_root() {
            bail!("{ROOT_HINT}");
        }
        names::check(&self.name)?;
        if !(1..=200).contains(&self.nodes) {
            bail!("a lab has 1 to 200 nodes, not {}", self.nodes);
        }
        if !(1..=self.nodes).contains(&self.managers) {
            bail!(
                "a lab of {} nodes has 1 to {} managers, not {}",
                self.nodes,
                self.nodes,
                self.managers
            );
        }
        self.wiring.check(self.nodes)?;
        paths::binary(&self.bin_dir, "lab")?;
        if self.start {
            paths::binary(&self.bin_dir, "clusterd")?;
        }
        if self.init {
            paths::binary(&self.bin_dir, "clusterctl")?;
        }
        let labs = paths::labs()?;
        fs::create_dir_all(&labs).with_context(|| format!("cannot create {}", labs.display()))?;
        if statfs(&labs)?.filesystem_type() == OVERLAYFS_SUPER_MAGIC {
            bail!(
                "{} is on an overlay file system, which can't contain the containers' own overlays: \
                 set {} to a folder on ext4, xfs or tmpfs",
                labs.display(),
                paths::LABS_VARIABLE
            );
        }
        Ok(())
    }
}

/// Creates a lab, and reports each step to `print`. Removes the lab again if a step fails.
pub fn up(options: &Options, print: &dyn Fn(&str)) -> Result<Record> {
    options.check()?;
    let mut record = reserve(options)?;
    let result = create(options, &mut record, print);
    if let Err(error) = result {
        return match down::down(&record.name, false) {
            Ok(_) => Err(error),
            Err(second) => Err(error.context(format!(
                "the lab can't be removed after this error: {second:#}"
            ))),
        };
    }
    Ok(record)
}

/// Records the lab's name and subnet, so that no other lab uses them.
fn reserve(options: &Options) -> Result<Record> {
    let name = &options.name;
    let _lock = record::lock()?;
    if let Some(old) = Record::load(name)? {
        let alive = old
            .nodes
            .iter()
            .filter_map(|n| n.holder)
            .any(|h| h.is_alive());
        let state = if alive {
            "is already up"
        } else {
            "is left over from a crash"
        };
        bail!("lab {name} {state}: run `lab down --name {name}` first, or choose another --name");
    }
    let link = names::link(name);
    if links::exists(&link) {
        bail!("interface {link} already exists: run `lab down --name {name}` first");
    }
    let subnet = choose_subnet(options)?;
    let mut record = Record::new(name.clone(), subnet, link, options.bin_dir.clone());
    record.owner = options.owner;
    record.clusterd_args.clone_from(&options.clusterd_args);
    if options.false_clocks {
        record.false_clock = Some(clock::library(&options.bin_dir)?);
    }
    for number in 1..=options.nodes {
        record.nodes.push(NodeRecord {
            manager: number <= options.managers,
            ..options.wiring.node(subnet, number)?
        });
    }
    if options.wiring.neighbour {
        let address = names::neighbour_address(subnet)?;
        record.neighbour = Some(NodeRecord::new(names::NEIGHBOUR.into(), address));
    }
    record.save()?;
    Ok(record)
}

fn choose_subnet(options: &Options) -> Result<Ipv4Net> {
    let mut used = links::used_subnets()?;
    for other in record::all()? {
        used.extend(Record::load(&other).ok().flatten().map(|r| r.subnet));
    }
    let wanted = match options.subnet {
        Some(subnet) => subnet.trunc(),
        None if options.name == names::DEFAULT => names::default_subnet(),
        None => return names::free_subnet(&used),
    };
    match names::overlap(wanted, &used) {
        Some(taken) => {
            bail!(
                "subnet {wanted} overlaps {taken}, which is in use on this machine: use another --subnet"
            )
        }
        None => Ok(wanted),
    }
}

fn create(options: &Options, record: &mut Record, print: &dyn Fn(&str)) -> Result<()> {
    let dir = record.dir()?;
    print(&format!(
        "lab {}: {} nodes in {} ({})",
        record.name,
        options.nodes,
        record.subnet,
        dir.display()
    ));
    write_files(record, &dir)?;
    record.shared = folders::shared(&record.bin_dir)?;
    record.switch = Some(holder::spawn(record, Role::Switch, &dir.join("switch"))?);
    record.save()?;
    let hosts: Vec<String> = record.hosts().map(|host| host.name.clone()).collect();
    for name in hosts {
        if options.own_disks {
            disk::create(&dir.join(&name))?;
        }
        let holder = holder::spawn(record, Role::Node, &dir.join(&name))?;
        record.set_holder(&name, holder);
        record.save()?;
    }
    links::create(record)?;
    if options.start {
        print("starting clusterd on every node");
        for node in &record.nodes {
            daemon::start(record, &node.name)?;
        }
        if options.init {
            node::create_cluster(record, print)?;
        }
    }
    Ok(())
}

fn write_files(record: &Record, dir: &Path) -> Result<()> {
    let mut hosts = String::from("127.0.0.1 localhost\n");
    for node in record.hosts() {
        hosts += &format!("{} {}\n", node.address, node.name);
    }
    let write = || -> std::io::Result<()> {
        for node in record.hosts() {
            let node_dir = dir.join(&node.name);
            fs::create_dir_all(node_dir.join("log"))?;
            for (_, name) in folders::ON_DISK {
                fs::create_dir_all(node_dir.join(name))?;
            }
        }
        fs::write(dir.join("hosts"), hosts)?;
        // No DNS server runs there unless a test starts one, and the loopback interface refuses each request
        // immediately. On the machine's address in the lab, the kernel limits the rate of refusals, and other
        // requests would time out, for example when dockerd resolves a registry.
        fs::write(dir.join("resolv.conf"), "nameserver 127.0.0.1\n")
    };
    write().with_context(|| format!("cannot create the files of the lab in {}", dir.display()))
}
