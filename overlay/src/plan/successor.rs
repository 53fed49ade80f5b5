//! The view that follows another one. Fills in what a manager didn't send, and shares unchanged networks with the old view.

use crate::{NetworkId, View};
use std::{collections::BTreeSet, sync::Arc};

/// Returns the view `latest`, with these corrections:
/// - Networks that local tasks use, `used`, and that it lacks, keep their last state.
/// - An encrypted network stays encrypted, and the nodes' keys stay. A leader of an earlier release knows neither.
/// - The data path keeps the settings that `latest` lacks. Without a list of members, they are the nodes that it names.
#[must_use]
pub fn successor(old: &View, latest: &View, used: &BTreeSet<&NetworkId>) -> View {
    let mut view = latest.clone();
    for (id, network) in &mut view.networks {
        let Some(known) = old.networks.get(id) else {
            continue;
        };
        if known.encrypted && !network.encrypted {
            Arc::make_mut(network).encrypted = true;
        }
        if known == network {
            *network = known.clone();
        }
    }
    if view.keys.is_empty() && view.networks.values().any(|network| network.encrypted) {
        view.keys.clone_from(&old.keys);
    }
    for id in used {
        if !view.networks.contains_key(*id)
            && let Some(known) = old.networks.get(*id)
        {
            tracing::warn!(network = %id, "the managers sent no data for a network in use; keeping its last state");
            view.networks.insert((*id).clone(), known.clone());
        }
    }
    if view.data_path.members.is_empty() {
        let endpoints = view
            .networks
            .values()
            .flat_map(|network| network.endpoints.values());
        let mut named = view.ingress.nodes.clone();
        named.extend(endpoints.map(|endpoint| endpoint.node));
        view.data_path.members = match named.is_empty() {
            true => old.data_path.members.clone(),
            false => named,
        };
    }
    view.data_path.mtu = latest.data_path.mtu.or(old.data_path.mtu);
    view
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Network;
    use std::{collections::BTreeMap, net::Ipv4Addr};

    #[test]
    fn a_view_without_data_for_used_networks_and_keys_keeps_them() {
        let network = |name: &str, encrypted| {
            Arc::new(Network {
                name: name.into(),
                vni: 1,
                subnet: "10.0.0.0/24".parse().unwrap(),
                subnet6: None,
                internal: false,
                encrypted,
                mtu: None,
                endpoints: BTreeMap::new(),
                services: BTreeMap::new(),
            })
        };
        let ids = ["a", "b", "c", "d"].map(|id| NetworkId::new(id).unwrap());
        let [a, b, c, d] = ids.each_ref();
        let old = View {
            networks: [
                (a, "a", true),
                (b, "b", false),
                (c, "c", false),
                (d, "d", false),
            ]
            .map(|(id, name, encrypted)| (id.clone(), network(name, encrypted)))
            .into(),
            keys: [(Ipv4Addr::LOCALHOST, [7; 32])].into(),
            ..View::default()
        };
        let latest = View {
            revision: 5,
            networks: [
                (a.clone(), network("a", false)),
                (b.clone(), network("b", false)),
            ]
            .into(),
            ..View::default()
        };
        let view = successor(&old, &latest, &BTreeSet::from([a, c]));
        assert_eq!(view.revision, 5);
        assert!(view.networks[a].encrypted);
        assert_eq!(view.keys, old.keys);
        assert!(Arc::ptr_eq(&view.networks[b], &old.networks[b]));
        let known: Vec<&NetworkId> = view.networks.keys().collect();
        assert_eq!(known, [a, b, c]);
    }
}
