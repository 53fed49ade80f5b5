//! Rules that keep a node from becoming a router when the daemon turns IP forwarding on.

use super::{ingress::INGRESS_IF, names::HOST_VETH_PREFIX};
use std::fmt::Write as _;

/// Table with the rules, in the host's namespace.
pub const FORWARDING_TABLE: &str = "clusterd_forwarding";

/// Name prefixes of the links of other container and virtual machine managers. These would have turned forwarding on
/// themselves, had they started first, and they filter their own packets.
const OTHERS: [&str; 9] = [
    "docker", "br-", "podman", "virbr", "lxc", "lxdbr", "incusbr", "cni", "cali",
];

/// Returns true for a link of another container or virtual machine manager.
#[must_use]
pub fn is_link_of_others(name: &str) -> bool {
    OTHERS.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the commands that create the table, or replace it.
///
/// With `br_netfilter`, frames within one bridge pass the same hook, although they need no forwarding. nftables can't
/// compare two fields, so the set `same` collects each bridge as a pair with itself.
#[must_use]
pub fn forwarding_table() -> String {
    let mut accepted = String::new();
    for prefix in [HOST_VETH_PREFIX, INGRESS_IF].into_iter().chain(OTHERS) {
        for side in ["iifname", "oifname"] {
            let _ = writeln!(accepted, "\t\t{side} \"{prefix}*\" accept");
        }
    }
    format!(
        r#"table ip {FORWARDING_TABLE}
delete table ip {FORWARDING_TABLE}
table ip {FORWARDING_TABLE} {{
	comment "managed by clusterd, which has turned net.ipv4.ip_forward on for containers only"
	set same {{
		type iface_index . iface_index
		size 4096
		flags dynamic
	}}
	chain through {{
		type filter hook forward priority 10; policy drop;
{accepted}		ct status dnat accept
		meta iifkind "bridge" add @same {{ iif . iif }}
		iif . oif @same accept
	}}
}}
"#
    )
}
