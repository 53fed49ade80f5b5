//! Settings that open or close the cluster's network: published ports, and subnets that containers may not reach. Pure.

use crate::refusal::{OLD_MANAGER, Refusal};
use api::model::{Feature, Message, Protocol, ServiceSpec};
use api::state::{Op, State};
use api::warning;
use ipnet::Ipv4Net;
use std::collections::BTreeSet;

const SUBNETS_MAX: usize = 64;
const DATABASES: [(u16, &str); 11] = [
    (1433, "SQL Server"),
    (2379, "etcd"),
    (3306, "MySQL"),
    (5432, "PostgreSQL"),
    (5984, "CouchDB"),
    (6379, "Redis"),
    (8123, "ClickHouse"),
    (9042, "Cassandra"),
    (9200, "Elasticsearch"),
    (11211, "Memcached"),
    (27017, "MongoDB"),
];

/// Returns a warning for each port of a database that a change publishes for everyone.
pub fn warnings(state: &State, ops: &[Op]) -> Vec<Message> {
    let changed = ops.iter().filter_map(|op| match op {
        Op::CreateService(new) => Some((None, &new.spec)),
        Op::UpdateService { id, spec, .. } => Some((state.services().get(id), &**spec)),
        _ => None,
    });
    let mut found = Vec::new();
    for (old, new) in changed {
        let open = new
            .published()
            .filter(|(port, allow)| allow.is_none() && port.addr.is_none());
        for (port, _) in open {
            let mut before = old.into_iter().flat_map(|it| it.spec.published());
            let is_new =
                before.all(|it| (it.0.protocol, it.0.target) != (port.protocol, port.target));
            let database = DATABASES
                .iter()
                .find(|it| it.0 == port.target && port.protocol == Protocol::Tcp);
            let Some((_, name)) = database.filter(|_| is_new) else {
                continue;
            };
            found.push(warning!(
                "service {} opens port {} ({name}) to everyone who reaches a node, even with ufw. Services reach each other without \
                 it. To admit only some clients, give the port `x-allow: [ADDRESS]` in a Compose file",
                new.name, port.published
            ));
        }
    }
    found
}

/// Returns the reason why a service can't have its `x-allow`.
pub fn problem(state: &State, spec: &ServiceSpec) -> Option<String> {
    let name = &spec.name;
    spec.port_access.first()?;
    for allow in spec.port_access.iter().map(|it| &it.allow) {
        let is_valid = |text: &String| api::syntax::route::subnet(text).as_ref() == Ok(text);
        if !(1..=SUBNETS_MAX).contains(&allow.len()) || !allow.iter().all(is_valid) {
            return Some(format!(
                "service {name}: x-allow needs 1 to {SUBNETS_MAX} subnets, such as 192.0.2.0/24"
            ));
        }
    }
    let mut nodes = state.nodes().values().map(|it| &it.description);
    let old = nodes
        .find(|node| !node.version.is_empty() && Feature::PORT_ACCESS.is_missing_at(node.level))?;
    Some(format!(
        "service {name}: node {} would ignore x-allow and admit everyone; upgrade clusterd there first",
        old.hostname
    ))
}

/// Returns a warning if a new list of closed subnets leaves out some of the old one.
pub fn opened(old: &[Ipv4Net], new: &[Ipv4Net]) -> Option<Message> {
    let left = old
        .iter()
        .filter(|old| !new.iter().any(|it| it.contains(*old)));
    let left = Vec::from_iter(left.map(ToString::to_string));
    let all = new.iter().map(ToString::to_string).chain(left.clone());
    (!left.is_empty()).then(|| {
        warning!(
            "containers may reach {} again, because --closed-subnet replaces the list.", left.join(", ");
            "To keep that closed, run {command}" => set_closed_subnets(all.collect())
        )
    })
}

/// Reads the subnets that containers may not reach.
pub fn closed_subnets(state: &State, texts: &[String]) -> Result<Vec<Ipv4Net>, Refusal> {
    let invalid = |text| Refusal::invalid(format!("--closed-subnet: {text}"));
    if Feature::CLOSED_SUBNETS.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("--closed-subnet: {OLD_MANAGER}")));
    }
    if texts.len() > SUBNETS_MAX {
        return Err(invalid(format!("give at most {SUBNETS_MAX}")));
    }
    let read = |text: &String| {
        let subnet = api::syntax::route::subnet(text)?;
        subnet.parse().map_err(|_| {
            format!("containers reach no IPv6 address such as {subnet} anyway; leave it out")
        })
    };
    let subnets: Result<BTreeSet<Ipv4Net>, String> = texts.iter().map(read).collect();
    subnets.map(Vec::from_iter).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{service, state_of};
    use api::model::{IngressPort, PortAccess};

    #[test]
    fn a_port_is_named_once_when_it_opens_a_database() {
        let with = |target, is_limited: bool| {
            let (mut service, protocol) = (service(1, "db"), Protocol::Tcp);
            service.spec.ingress_ports = vec![IngressPort {
                protocol,
                published: 9000,
                target,
                addr: None,
            }];
            let allow = vec!["192.0.2.0/24".into()];
            service
                .spec
                .port_access
                .extend(is_limited.then_some(PortAccess {
                    protocol,
                    target,
                    allow,
                }));
            service
        };
        for (old, new, expected) in [
            (
                (80, false),
                (5432, false),
                "opens port 9000 (PostgreSQL) to everyone",
            ),
            ((5432, false), (5432, false), ""),
            ((80, false), (5432, true), ""),
            ((5432, false), (80, false), ""),
        ] {
            let (old, new) = (with(old.0, old.1), with(new.0, new.1));
            let op = Op::UpdateService {
                id: new.id,
                spec: Box::new(new.spec),
                vips: new.vips,
                at_revision: 0,
                update: None,
            };
            let said = Message::list(warnings(
                &state_of(vec![Op::CreateService(Box::new(old))]),
                &[op],
            ))
            .to_string();
            assert!(
                said.contains(expected) && said.is_empty() == expected.is_empty(),
                "{said}"
            );
        }
    }
}
