//! Fresh Debian machines with systemd and sshd, and a client that reaches them over SSH.
//!
//! Each machine is a `systemd-nspawn` container in the network of a [`Lab`]'s node, so the lab's code connects and removes
//! it. The machines are called `node1`, `node2` and so on. They accept the client's key for `root` and for `admin`, who may
//! use sudo. They have nothing of the product, and reach no other network.

mod cgroup;
mod client;
pub mod files;
mod machine;

pub use client::Client;
pub use machine::Machine;

use anyhow::Result;

use crate::{Builder, Lab};

/// Running machines and their client, removed on drop.
#[derive(Debug)]
pub struct Machines {
    // Dropped in this order: a cgroup can be removed only after its processes.
    lab: Lab,
    cgroup: cgroup::Cgroup,
}

impl Machines {
    /// Boots `count` machines, and waits until all accept SSH connections.
    pub fn up(count: usize) -> Result<Self> {
        Self::on(Lab::builder().nodes(count))
    }

    /// Boots a machine on each node of a lab, whose options describe the network.
    pub fn on(lab: Builder) -> Result<Self> {
        // The first call of these takes long, and needs no lab.
        files::root()?;
        files::binaries()?;
        let lab = lab.start(false).neighbour().up()?;
        let cgroup = cgroup::Cgroup::of(&lab.record().name);
        let machines = Self { lab, cgroup };
        machines.client().create_files()?;
        for machine in machines.all() {
            machine.create_files()?;
            machine.boot()?;
        }
        machines.all().try_for_each(Machine::wait_booted)?;
        Ok(machines)
    }

    /// Returns a machine by its number, counted from 1.
    ///
    /// # Panics
    /// If there is no such machine.
    #[must_use]
    pub fn machine(&self, number: usize) -> Machine<'_> {
        Machine::new(self, self.lab.node(number))
    }

    /// Returns all machines, node1 first.
    pub fn all(&self) -> impl Iterator<Item = Machine<'_>> {
        self.lab.nodes().map(|node| Machine::new(self, node))
    }

    /// Returns the lab that connects the machines, for servers beside them.
    #[must_use]
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    /// Returns the user's computer.
    #[must_use]
    pub fn client(&self) -> Client<'_> {
        Client::new(&self.lab)
    }

    /// Ends a test with the result of its scenario.
    ///
    /// # Panics
    /// If the scenario has failed. The last lines of each clusterd's journal are printed first.
    #[track_caller]
    pub fn passes(&self, scenario: Result<()>) {
        if let Err(error) = scenario {
            for machine in self.all() {
                let journal = machine.ok("journalctl --no-pager -n 40 -u 'clusterd*'");
                let journal = journal.unwrap_or_else(|error| format!("{error:#}"));
                eprintln!("{}:\n{journal}", machine.name());
            }
            panic!("{error:?}");
        }
    }
}
