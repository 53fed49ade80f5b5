//! Address of a task on the link to its node, which the managers show for a task without networks.

use api::model::{Task, TaskStatus, TaskTemplate};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The address as a number; 0 until the task is attached.
#[derive(Debug, Clone, Default)]
pub(crate) struct LinkAddr(Arc<AtomicU32>);

impl LinkAddr {
    pub fn set(&self, addr: Ipv4Addr) {
        self.0.store(addr.into(), Ordering::Relaxed);
    }

    /// Adds the address to a status if the task has no other, and has not ended.
    pub fn add_to(&self, status: &mut TaskStatus, task: &Task, template: &TaskTemplate) {
        let addr = Ipv4Addr::from(self.0.load(Ordering::Relaxed));
        let is_only = task.addresses.is_empty() && template.network_mode.is_default();
        let is_shown = is_only && !addr.is_unspecified() && !status.state.is_ended();
        status.link_addr = is_shown.then_some(addr);
    }
}
