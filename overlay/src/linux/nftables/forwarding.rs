//! IP forwarding on the host. Calls may run the `nft` program and block for a few milliseconds.
//!
//! If forwarding was off, a table limits it to containers' packets. A file in the run folder remembers that until the next
//! boot, because neither the setting nor a flushed table shows who has turned it on.

use super::program;
use crate::{
    Error, Result,
    linux::{
        netns::Ns,
        sysctl::{keep_half_closed_connections, read_sysctl, set_sysctl},
    },
    plan::{FORWARDING_TABLE, forwarding_table, is_link_of_others, rule_counts},
};
use nix::net::if_::{InterfaceFlags, if_nametoindex};
use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

const SETTING: &str = "ipv4/ip_forward";

/// Keeps the overlay and the local networks from changing the setting at once.
static CHANGING: Mutex<()> = Mutex::new(());

/// The forwarding setting of a host.
#[derive(Debug, Clone)]
pub struct IpForwarding {
    host: Ns,
    /// File with the id of the boot in which the daemon has turned forwarding on.
    record: PathBuf,
}

impl IpForwarding {
    /// Returns a handle for the host's namespace. Changes nothing yet.
    #[must_use]
    pub fn new(host: Ns, run_dir: &Path) -> Self {
        let record = run_dir.join("ip_forward");
        Self { host, record }
    }

    /// Turns forwarding on, and repairs the table that limits it.
    ///
    /// # Errors
    /// If nft refuses the rules. Forwarding stays off then.
    pub fn enable(&self) -> Result<()> {
        let _changing = CHANGING.lock().unwrap_or_else(PoisonError::into_inner);
        self.host.run(|| {
            let is_off = read_sysctl(SETTING) == Some(0);
            if is_off {
                let action = format!("writing {}", self.record.display());
                fs::write(&self.record, boot_id()).map_err(Error::io(action))?;
            }
            if self.is_ours() {
                let table = forwarding_table();
                let wanted: usize = rule_counts(&table).values().sum();
                if is_off || program::count_rules(&self.host, FORWARDING_TABLE)? != wanted {
                    program::apply(&self.host, &table)?;
                }
            }
            if is_off {
                set_sysctl(SETTING, "1");
            }
            keep_half_closed_connections();
            Ok(())
        })
    }

    /// If the node's address is that of a tunnel, lets packets return into it: the node may be the hub of the user's VPN.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn relay_within_tunnel(&self, own: Ipv4Addr) -> Result<()> {
        let _changing = CHANGING.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.is_ours() {
            return Ok(());
        }
        self.host.run(|| {
            let links = nix::ifaddrs::getifaddrs().map_err(Error::errno("listing links"))?;
            let mut tunnels =
                links.filter(|link| link.flags.contains(InterfaceFlags::IFF_POINTOPOINT));
            let tunnel = tunnels.find(|link| {
                link.address
                    .is_some_and(|it| it.as_sockaddr_in().is_some_and(|it| it.ip() == own))
            });
            match tunnel.and_then(|link| if_nametoindex(&*link.interface_name).ok()) {
                Some(index) => program::apply(
                    &self.host,
                    &format!("add element ip {FORWARDING_TABLE} same {{ {index} . {index} }}\n"),
                ),
                None => Ok(()),
            }
        })
    }

    /// Undoes [`enable`](Self::enable). Forwarding stays on if the containers of another program need it by now.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn restore(&self) -> Result<()> {
        let _changing = CHANGING.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.is_ours() {
            return Ok(());
        }
        self.host.run(|| {
            let mut links = nix::ifaddrs::getifaddrs().map_err(Error::errno("listing links"))?;
            if !links.any(|link| is_link_of_others(&link.interface_name)) {
                set_sysctl(SETTING, "0");
            }
            Ok(())
        })?;
        let removal = format!("table ip {FORWARDING_TABLE}\ndelete table ip {FORWARDING_TABLE}\n");
        program::apply(&self.host, &removal)?;
        let action = format!("removing {}", self.record.display());
        fs::remove_file(&self.record).map_err(Error::io(action))
    }

    fn is_ours(&self) -> bool {
        fs::read(&self.record).is_ok_and(|boot| boot == boot_id())
    }
}

fn boot_id() -> Vec<u8> {
    fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}
