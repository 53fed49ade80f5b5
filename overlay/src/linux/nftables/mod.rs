//! The nftables rules of the host and of each task.
//!
//! - [`HostTable`]: published ports and the way out, in the host's namespace. It changes rarely, so the `nft` program
//!   applies it.
//! - [`IngressTable`]: published ports that every node accepts, in the host's namespace. The `nft` program adds
//!   ports and nodes; changes of tasks go over netlink.
//! - [`NftSocket`]: virtual addresses, in each task's namespace. They change whenever a task of the same networks
//!   starts or ends. A process per change would cost more than all the rest, so a netlink socket opened in the
//!   namespace stays open and carries the messages. It also removes flows that lead to a task which has ended.
//! - `resolver_table`: port 53 of the resolver's address, in each container's namespace.
//! - `route_fallback_table`: the proxies' way to a task's first address, in the namespace of a task with several networks.
//! - `shared_link_table`: the way from a task's `eth0` to the host, in the namespace of its first network.

pub(super) mod batch;
mod conntrack;
mod expressions;
mod forwarding;
mod guard_tables;
mod host_table;
mod ingress_table;
mod local_table;
mod port_rules;
mod program;
mod resolver_table;
mod route_fallback_table;
mod shared_link_table;
mod socket;
mod vips;

pub use forwarding::IpForwarding;
pub use guard_tables::GuardTables;
pub use host_table::HostTable;
pub use ingress_table::IngressTable;
pub use local_table::{has_local_rules, set_local_rules};
pub(super) use resolver_table::redirect_resolver;
pub use shared_link_table::Port;
pub use socket::NftSocket;
pub use vips::TABLE;
