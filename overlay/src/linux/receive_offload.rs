//! Lets a link merge TCP segments that arrive one by one (generic receive offload).
//!
//! WireGuard in user space hands each packet to the kernel separately. Merged, a series of them passes the bridge, the
//! task's firewall and TCP once, and is acknowledged once.

use super::netns::Ns;
use crate::{Error, Result};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};
use std::fs;

/// Nanoseconds for which a segment waits for the next one. The last segment of a message doesn't wait.
const WAIT_NS: &str = "50000";

/// Changes the setting of a link in `ns`.
pub(crate) fn merge_segments(ns: &Ns, link: &str) -> Result<()> {
    with_sysfs(ns, || {
        let path = setting(link);
        fs::write(&path, WAIT_NS).map_err(Error::io(format!("writing {path}")))
    })
}

fn setting(link: &str) -> String {
    format!("/sys/class/net/{link}/gro_flush_timeout")
}

/// Runs `f` on a thread whose `/sys` shows the links of `ns`. The mount ends with the thread.
fn with_sysfs<T: Send>(ns: &Ns, f: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    const NONE: Option<&str> = None;
    ns.run(|| {
        unshare(CloneFlags::CLONE_NEWNS)
            .and_then(|()| mount(NONE, "/sys", NONE, MsFlags::MS_SLAVE, NONE))
            .and_then(|()| mount(Some("sysfs"), "/sys", Some("sysfs"), MsFlags::empty(), NONE))
            .map_err(Error::errno("mounting sysfs"))?;
        f()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_link_in_the_namespace_is_changed() {
        let read = || fs::read_to_string(setting("lo")).unwrap();
        let (ns, of_host) = (Ns::anonymous().unwrap(), read());
        merge_segments(&ns, "lo").unwrap();
        assert_eq!(with_sysfs(&ns, || Ok(read())).unwrap().trim(), WAIT_NS);
        assert_eq!(read(), of_host);
    }
}
