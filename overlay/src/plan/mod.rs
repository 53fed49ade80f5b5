//! Computes the node's desired network state and the changes that lead to it. Pure: no clock, no I/O.
//!
//! [`desired`] makes a [`NodeState`] from the cluster view and the local tasks. [`diff`] returns the ordered [`Op`]s
//! that change the actual state to the desired one; [`apply`] has the same effect on a remembered state.

mod apply;
mod desired;
mod diff;
mod firewall;
mod flows;
mod forwarding;
mod gateway;
mod guards;
mod ingress;
mod ipv6;
mod local_rules;
mod names;
mod port_rule;
mod route_fallback;
mod shared_link;
mod slots;
mod state;
mod successor;
mod validate;
mod vips;

pub use apply::apply;
pub use desired::{
    KernelFeatures, LocalTask, NodeParams, WIREGUARD_OVERHEAD, add_guest, add_proxy, desired,
    is_internal, keep_inherited,
};
pub use diff::{NetworkOp, Op, TaskOp, diff, diff_network, diff_task};
pub use firewall::{
    FIREWALL_CHAINS, Filter, ForeignChain, dropping_chain, dropping_filter, examine_filter,
    link_patterns, removal_changes,
};
pub use flows::Flow;
pub use forwarding::{FORWARDING_TABLE, forwarding_table, is_link_of_others};
pub use gateway::{check_pool, choose_pool, gateway_of, next_address, private_routes};
pub use guards::{GUARD_TABLES, guard_tables};
pub use ingress::{
    INGRESS_IF, INGRESS_TABLE, INGRESS_VNI, IngressNode, IngressRules, ingress_addr, ingress_mark,
    is_port_chain, rule_counts,
};
pub use ipv6::ipv6_of;
pub use local_rules::{LOCAL_PREFIX, LOCAL_TABLE, LocalRules, local_bridge, local_veth};
pub use names::{
    BRIDGE, FIRST_IF, GATEWAY_BRIDGE, GATEWAY_IF, GATEWAY_PORT_PREFIX, HOST_VETH_PREFIX, VXLAN,
    host_veth, mac_of, network_port, peer_mac,
};
pub use port_rule::PortRule;
pub use route_fallback::RouteFallback;
pub use shared_link::SharedLink;
pub use slots::EndpointChange;
pub use state::{
    HostRules, HostState, LinkState, Mac, NetworkState, NodeState, PeerNs, PublishedPorts,
    TaskNetState, Vxlan,
};
pub use successor::successor;
pub use validate::{validate_network, validate_task};
pub use vips::{Vip, VipChange, VipTable, vip_change, vip_table};
