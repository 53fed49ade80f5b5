//! CPU time, memory and generic resources that tasks reserve on their nodes.

use super::generic::Units;
use crate::view::ClusterView;
use api::model::{GenericResource, Task, TaskTemplate};
use api::state::State;

/// Reserved or free resources.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Amounts {
    pub nano_cpus: u64,
    pub memory_bytes: u64,
    pub generic: Units,
}

impl Amounts {
    /// Returns what each task of a template reserves.
    pub fn of(template: &TaskTemplate) -> Self {
        let resources = &template.container.resources;
        Self {
            nano_cpus: resources.nano_cpus_reserved.unwrap_or_default(),
            memory_bytes: resources.memory_bytes_reserved.unwrap_or_default(),
            generic: Units::of(&resources.generic),
        }
    }

    /// Returns what a task holds on its node.
    pub fn of_task(state: &State, task: &Task) -> Self {
        let of_template = state.template(task).map(|template| Self::of(template));
        of_template.unwrap_or_default().holding(&task.resources)
    }

    /// Returns these amounts with the generic resources that a node has given.
    fn holding(&self, resources: &[GenericResource]) -> Self {
        Self {
            generic: Units::of(resources),
            ..*self
        }
    }

    pub fn is_zero(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the amounts that exceed `other`.
    pub fn less(&self, other: &Self) -> Self {
        Self {
            nano_cpus: self.nano_cpus.saturating_sub(other.nano_cpus),
            memory_bytes: self.memory_bytes.saturating_sub(other.memory_bytes),
            generic: self.generic.less(&other.generic),
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.nano_cpus = self.nano_cpus.saturating_add(other.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
        self.generic.add(&other.generic);
    }
}

/// Resource of which a node has too little.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shortage {
    Cpus {
        free: u64,
        needed: u64,
    },
    Memory {
        free: u64,
        needed: u64,
    },
    Generic {
        free: u64,
        needed: u64,
        what: String,
    },
}

impl std::fmt::Display for Shortage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            Self::Generic {
                free,
                needed,
                ref what,
            } => write!(f, "{free} of {what} free, {needed} needed"),
            Self::Cpus { free, needed } => {
                write!(
                    f,
                    "{} CPUs free, {} needed",
                    cpus(free, false),
                    cpus(needed, true)
                )
            }
            Self::Memory { free, needed } => {
                write!(
                    f,
                    "{} of memory free, {} needed",
                    bytes(free, false),
                    bytes(needed, true)
                )
            }
        }
    }
}

/// Divides and rounds, so that free amounts are never shown as too large and needed ones never as too small.
fn divide(number: u64, by: u64, up: bool) -> u64 {
    if up { number.div_ceil(by) } else { number / by }
}

/// Returns a number of CPUs with at most two decimals.
fn cpus(nano_cpus: u64, up: bool) -> String {
    decimal(divide(nano_cpus, 10_000_000, up), 100)
}

/// Returns an amount of memory with at most one decimal, such as `1.5 GiB`.
fn bytes(bytes: u64, up: bool) -> String {
    let (unit, name) = match bytes {
        0x4000_0000.. => (1 << 30, "GiB"),
        0x10_0000.. => (1 << 20, "MiB"),
        _ => (1 << 10, "KiB"),
    };
    // In two steps, so that the multiplication can't overflow.
    let tenths = (bytes / unit) * 10 + divide((bytes % unit) * 10, unit, up);
    format!("{} {name}", decimal(tenths, 10))
}

/// Returns a number of parts as a decimal number without trailing zeros. `parts` is 10 or 100.
fn decimal(number: u64, parts: u64) -> String {
    let (whole, rest) = (number / parts, number % parts);
    match (rest, parts) {
        (0, _) => whole.to_string(),
        (rest, 100) if rest % 10 != 0 => format!("{whole}.{rest:02}"),
        (rest, 100) => format!("{whole}.{}", rest / 10),
        (rest, _) => format!("{whole}.{rest}"),
    }
}

/// Reserved resources of all nodes, as of now in the pass.
pub(super) struct Reservations(Vec<Amounts>);

impl Reservations {
    /// Adds up what tasks reserve that have not ended.
    pub fn new(view: &ClusterView<'_>) -> Self {
        let mut reserved = Self(vec![Amounts::default(); view.nodes.len()]);
        for service in view.services() {
            let version = service.service.template_revision;
            let own = Amounts::of(&service.service.spec.template);
            for on in service.tasks {
                let is_current = on.task.template_revision == version;
                if (is_current && own.is_zero())
                    || on.task.status.state.is_ended()
                    || on.task.is_prefetch()
                {
                    continue;
                }
                if let Some(node) = on.node {
                    let amounts = if is_current {
                        own.holding(&on.task.resources)
                    } else {
                        Amounts::of_task(view.state, on.task)
                    };
                    reserved.add(node, &amounts);
                }
            }
        }
        for task in &view.ownerless {
            if let Some(node) = task.node.and_then(|id| view.node_index(id)) {
                reserved.add(node, &Amounts::of_task(view.state, task));
            }
        }
        reserved
    }

    /// Reserves resources of a node for a task, and returns its generic ones.
    pub fn take(
        &mut self,
        view: &ClusterView<'_>,
        node: u32,
        needed: &Amounts,
    ) -> Vec<GenericResource> {
        let (Some(on), Some(reserved)) = (view.nodes.get(node as usize), self.0.get(node as usize))
        else {
            return Vec::new();
        };
        let given = needed
            .generic
            .choose(&on.node.description.generic_resources, &reserved.generic);
        self.add(node, &needed.holding(&given));
        given
    }

    fn add(&mut self, node: u32, amounts: &Amounts) {
        if let Some(reserved) = self.0.get_mut(node as usize) {
            reserved.add(amounts);
        }
    }

    /// Returns what a node lacks for a task, or none if the task fits. `freed` is released before the task starts, and
    /// `promised` is taken.
    pub fn shortage(
        &self,
        view: &ClusterView<'_>,
        node: u32,
        needed: &Amounts,
        freed: &Amounts,
        promised: &Amounts,
    ) -> Option<Shortage> {
        let description = &view.nodes.get(node as usize)?.node.description;
        let mut reserved = self.0.get(node as usize)?.less(freed);
        reserved.add(promised);
        let memory = description
            .memory_bytes
            .saturating_sub(reserved.memory_bytes);
        if needed.memory_bytes > memory {
            let (free, needed) = (memory, needed.memory_bytes);
            return Some(Shortage::Memory { free, needed });
        }
        if let Some((what, free, needed)) = needed
            .generic
            .shortage(&description.generic_resources, &reserved.generic)
        {
            return Some(Shortage::Generic { free, needed, what });
        }
        let free = description.nano_cpus.saturating_sub(reserved.nano_cpus);
        let needed = needed.nano_cpus;
        (needed > free).then_some(Shortage::Cpus { free, needed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_short_and_rounded_to_the_safe_side() {
        let memory = |free, needed| Shortage::Memory { free, needed }.to_string();
        assert_eq!(
            memory(512 << 20, 1 << 30),
            "512 MiB of memory free, 1 GiB needed"
        );
        assert_eq!(
            memory((1 << 30) - 1, (1 << 30) + 1),
            "1023.9 MiB of memory free, 1.1 GiB needed"
        );
        assert_eq!(
            memory(0, u64::MAX),
            "0 KiB of memory free, 17179869184 GiB needed"
        );
        let cpus = |free, needed| Shortage::Cpus { free, needed }.to_string();
        assert_eq!(
            cpus(1_500_000_000, 2_000_000_000),
            "1.5 CPUs free, 2 needed"
        );
        assert_eq!(cpus(49_999_999, 250_000_001), "0.04 CPUs free, 0.26 needed");
    }
}
