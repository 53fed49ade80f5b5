//! A lab that is removed when its test ends.

use std::{
    path::PathBuf,
    sync::atomic::{AtomicU32, Ordering},
};

use anyhow::Result;

use super::{
    Options, Wiring, down,
    node::{self, Node},
    record::Record,
    up,
};
use crate::{paths, procfs::ProcessId};

/// A running lab, removed on drop. During a panic, the logs are kept and their last lines are printed.
#[derive(Debug)]
pub struct Lab {
    record: Record,
}

/// Options of a lab. The default is a cluster of two nodes, one of them a manager.
#[derive(Debug)]
pub struct Builder {
    nodes: usize,
    managers: usize,
    start: bool,
    init: bool,
    bin_dir: Option<PathBuf>,
    clusterd_args: Vec<String>,
    false_clocks: bool,
    own_disks: bool,
    wiring: Wiring,
}

impl Lab {
    /// Returns the default options.
    #[must_use]
    pub fn builder() -> Builder {
        Builder {
            nodes: 2,
            managers: 1,
            start: true,
            init: true,
            bin_dir: None,
            clusterd_args: vec![],
            false_clocks: false,
            own_disks: false,
            wiring: Wiring::default(),
        }
    }

    /// Ends a test with the result of its scenario.
    ///
    /// # Panics
    /// If the scenario has failed. The last lines of the nodes' logs are printed first.
    #[track_caller]
    pub fn passes(&self, scenario: Result<()>) {
        if let Err(error) = scenario {
            for node in self.nodes() {
                eprintln!("{}:\n{}", node.name(), node.log_tail(40));
            }
            panic!("{error:?}");
        }
    }

    /// Returns a node by its number, counted from 1.
    ///
    /// # Panics
    /// If the lab has no such node.
    #[must_use]
    pub fn node(&self, number: usize) -> Node<'_> {
        match Node::find(&self.record, &format!("node{number}")) {
            Ok(node) => node,
            Err(e) => panic!("{e}"),
        }
    }

    /// Returns the host that is no member, in a lab with [`Builder::neighbour`].
    pub fn neighbour(&self) -> Result<Node<'_>> {
        Node::find(&self.record, super::names::NEIGHBOUR)
    }

    /// Returns all nodes, node1 first.
    pub fn nodes(&self) -> impl Iterator<Item = Node<'_>> {
        (1..=self.record.nodes.len()).map(|number| self.node(number))
    }

    /// Returns the lab's record.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Returns the machine's address in the lab.
    pub fn host_address(&self) -> Result<std::net::Ipv4Addr> {
        super::names::host_address(self.record.subnet)
    }

    /// Creates a cluster of all nodes, after `init(false)`.
    pub fn create_cluster(&self) -> Result<()> {
        node::create_cluster(&self.record, &|_| ())
    }

    /// Waits until node1 lists every node as ready.
    pub fn wait_ready(&self) -> Result<()> {
        node::wait_ready(&self.record)
    }
}

impl Builder {
    /// Sets the number of nodes.
    #[must_use]
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the number of managers, counted from node1.
    #[must_use]
    pub fn managers(mut self, managers: usize) -> Self {
        self.managers = managers;
        self
    }

    /// Sets whether to create a cluster of the nodes.
    #[must_use]
    pub fn init(mut self, init: bool) -> Self {
        self.init = init;
        self
    }

    /// Sets whether to start clusterd, which a cluster needs.
    #[must_use]
    pub fn start(mut self, start: bool) -> Self {
        self.start = start;
        self
    }

    /// Adds an argument to every clusterd's command line.
    #[must_use]
    pub fn clusterd_arg(mut self, arg: impl Into<String>) -> Self {
        self.clusterd_args.push(arg.into());
        self
    }

    /// Gives every clusterd its own wall clock, which [`Node::set_clock`] changes.
    #[must_use]
    pub fn false_clocks(mut self) -> Self {
        self.false_clocks = true;
        self
    }

    /// Gives every node its own file system. The machine then reaches a node's files only through the node.
    #[must_use]
    pub fn own_disks(mut self) -> Self {
        self.own_disks = true;
        self
    }

    /// Gives every node an `eth1` in a private network, on which the cluster is created.
    #[must_use]
    pub fn second_interface(mut self) -> Self {
        self.wiring.second_interface = true;
        self
    }

    /// Sets the MTU of a node's interfaces in bytes. Nodes are counted from 1.
    #[must_use]
    pub fn mtu(mut self, node: usize, mtu: u32) -> Self {
        self.wiring.mtus.insert(node, mtu);
        self
    }

    /// Puts a node's `eth0` behind 1:1 NAT. Nodes are counted from 1.
    #[must_use]
    pub fn nat(mut self, node: usize) -> Self {
        self.wiring.nat.insert(node);
        self
    }

    /// Adds a host without clusterd to the lab's subnet; see [`Lab::neighbour`].
    #[must_use]
    pub fn neighbour(mut self) -> Self {
        self.wiring.neighbour = true;
        self
    }

    /// Sets the folder of the binaries. The default is that of the running test.
    #[must_use]
    pub fn bin_dir(mut self, dir: PathBuf) -> Self {
        self.bin_dir = Some(dir);
        self
    }

    /// Creates the lab, after removing the labs of killed tests.
    pub fn up(self) -> Result<Lab> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        down::down_orphans()?;
        let own = ProcessId::own()?;
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let bin_dir = self.bin_dir.map_or_else(paths::bin_dir, Ok)?;
        let mut options = Options::new(format!("t{}-{count}", own.pid), bin_dir);
        options.nodes = self.nodes;
        options.managers = self.managers;
        options.start = self.start;
        options.init = self.start && self.init;
        options.clusterd_args = self.clusterd_args;
        options.false_clocks = self.false_clocks;
        options.own_disks = self.own_disks;
        options.wiring = self.wiring;
        options.owner = Some(own);
        Ok(Lab {
            record: up(&options, &|_| ())?,
        })
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let panicking = std::thread::panicking();
        if panicking {
            for node in self.nodes() {
                eprintln!(
                    "--- last lines of {}'s log ---\n{}",
                    node.name(),
                    node.log_tail(40)
                );
            }
        }
        match down::down(&self.record.name, panicking) {
            Ok(logs) => logs
                .iter()
                .for_each(|log| eprintln!("complete log: {}", log.display())),
            // A test fails if its lab can't be removed completely.
            Err(e) if !panicking => panic!("{e:#}"),
            Err(e) => eprintln!("{e:#}"),
        }
    }
}
