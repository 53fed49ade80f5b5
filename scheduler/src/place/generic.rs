//! Counts the generic resources of a node, and chooses the units that a task gets.

use api::model::GenericResource;
use std::collections::BTreeMap;

/// Numbers of units by kind and name. The empty name has all units of its kind, also those with a name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Units(BTreeMap<(String, String), u64>);

impl Units {
    pub fn of(resources: &[GenericResource]) -> Self {
        let mut units = Self::default();
        for GenericResource { kind, count, name } in resources {
            units.raise((kind.clone(), String::new()), *count);
            if !name.is_empty() {
                units.raise((kind.clone(), name.clone()), *count);
            }
        }
        units
    }

    fn raise(&mut self, key: (String, String), count: u64) {
        let own = self.0.entry(key).or_default();
        *own = own.saturating_add(count);
    }

    fn count(&self, key: &(String, String)) -> u64 {
        self.0.get(key).copied().unwrap_or_default()
    }

    pub fn add(&mut self, other: &Self) {
        for (key, count) in &other.0 {
            self.raise(key.clone(), *count);
        }
    }

    /// Returns the units that exceed `other`.
    pub fn less(&self, other: &Self) -> Self {
        let all = self.0.iter();
        let left = all.map(|(key, count)| (key.clone(), count.saturating_sub(other.count(key))));
        Self(left.collect())
    }

    /// Returns the first of these needs that a node can't meet, with the free and the needed number.
    pub fn shortage(
        &self,
        of_node: &[GenericResource],
        reserved: &Self,
    ) -> Option<(String, u64, u64)> {
        if self.0.is_empty() {
            return None;
        }
        let free = Self::of(of_node).less(reserved);
        let (key, needed) = self
            .0
            .iter()
            .find(|(key, needed)| free.count(key) < **needed)?;
        let what = match key {
            (kind, name) if name.is_empty() => kind.clone(),
            (kind, name) => format!("{kind}={name}"),
        };
        Some((what, free.count(key), *needed))
    }

    /// Returns the units of a node that meet these needs: first those that are needed by name, then any free ones.
    pub fn choose(&self, of_node: &[GenericResource], reserved: &Self) -> Vec<GenericResource> {
        let key = |unit: &GenericResource| (unit.kind.clone(), unit.name.clone());
        let mut chosen = Vec::new();
        for ((kind, _), needed) in self.0.iter().filter(|((_, name), _)| name.is_empty()) {
            let is_free = |unit: &&GenericResource| {
                unit.kind == *kind && !unit.name.is_empty() && reserved.count(&key(unit)) == 0
            };
            let mut named: Vec<_> = of_node.iter().filter(is_free).cloned().collect();
            named.sort_by_key(|unit| self.count(&key(unit)) == 0);
            named.truncate(usize::try_from(*needed).unwrap_or(usize::MAX));
            let rest = needed - named.len() as u64;
            chosen.append(&mut named);
            chosen.extend((rest > 0).then(|| GenericResource::counted(kind, rest)));
        }
        chosen
    }
}
