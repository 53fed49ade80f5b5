//! Numbers the endpoints of a virtual address from 0 without gaps, so that a random number selects one. An endpoint that
//! comes or goes changes at most two numbers.

use std::net::IpAddr;

/// Difference between two sets of endpoints. Both lists are sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EndpointChange {
    pub added: Vec<IpAddr>,
    pub removed: Vec<IpAddr>,
}

impl EndpointChange {
    /// Compares two sorted lists.
    #[must_use]
    pub fn between(old: &[IpAddr], new: &[IpAddr]) -> Self {
        let mut change = Self::default();
        let mut old = old.iter().peekable();
        for addr in new {
            change
                .removed
                .extend(std::iter::from_fn(|| old.next_if(|old| *old < addr)));
            if old.next_if_eq(&addr).is_none() {
                change.added.push(*addr);
            }
        }
        change.removed.extend(old);
        change
    }

    /// Changes a numbering. Returns the numbers that are new, have another endpoint, or exist no longer.
    pub fn renumber(&self, slots: &mut Vec<IpAddr>) -> Vec<usize> {
        let before = slots.len();
        let mut changed = Vec::new();
        slots.extend(&self.added);
        for at in (0..before).rev() {
            if changed.len() == self.removed.len() {
                break;
            }
            if self.removed.contains(&slots[at]) {
                slots.swap_remove(at);
                changed.push(at);
            }
        }
        changed.retain(|at| *at < slots.len());
        changed.extend(before.min(slots.len())..before.max(slots.len()));
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_change_touches_few_numbers_and_names_each_once(
            steps in prop::collection::vec(prop::collection::btree_set(0..12_u8, 0..12), 1..6)
        ) {
            let (mut slots, mut old) = (Vec::new(), Vec::new());
            for step in steps {
                let new: Vec<IpAddr> = step.iter().map(|n| [10, 0, 0, *n].into()).collect();
                let (change, before) = (EndpointChange::between(&old, &new), slots.clone());
                let mut changed = change.renumber(&mut slots);
                changed.sort_unstable();
                prop_assert!(changed.len() <= change.added.len() + 2 * change.removed.len());
                let differing: Vec<_> = (0..12).filter(|at| before.get(*at) != slots.get(*at)).collect();
                prop_assert_eq!(changed, differing);
                old = slots.clone();
                old.sort_unstable();
                prop_assert_eq!(&old, &new);
            }
        }
    }
}
