//! Initial settings of a container's namespace.

use super::{
    loopback::loopback_up,
    sysctl::{keep_half_closed_connections, set_sysctl},
};
use crate::{Error, Result};

/// Sets the kernel parameters of a new namespace. Call it on a thread inside the namespace.
pub(crate) fn configure_container_netns() -> Result<()> {
    // Networks are IPv4 only. The loopback keeps ::1, which programs expect.
    set_sysctl("ipv6/conf/default/disable_ipv6", "1");
    // ICMP redirects from the host describe its own side of the address translation.
    set_sysctl("ipv4/conf/all/accept_redirects", "0");
    set_sysctl("ipv4/conf/default/accept_redirects", "0");
    // Any user in a container may bind any port and ping, as in Docker.
    set_sysctl("ipv4/ip_unprivileged_port_start", "0");
    set_sysctl("ipv4/ping_group_range", "0 2147483647");
    keep_half_closed_connections();
    loopback_up().map_err(Error::io("bringing up the loopback"))
}
