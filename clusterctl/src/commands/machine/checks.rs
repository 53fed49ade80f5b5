//! Finds the reasons for which machines can't form or join a cluster. Pure.

use super::facts::Facts;
use super::logins;
use super::version::Version;
use crate::commands::rows::NodeRow;
use api::model::{ClusterId, Message, Role};
use api::{advice, message};

/// Programs that the installation uses.
const TOOLS: [&str; 3] = ["flock", "gzip", "sha256sum"];

/// Returns the problems that keep clusterd from being installed on a machine.
pub fn machine(facts: &Facts) -> Vec<Message> {
    let name = &facts.name;
    if facts.kernel != "Linux" {
        return vec![message!(
            "{name} runs {}, and clusterd needs Linux",
            facts.kernel
        )];
    }
    let missing = TOOLS.iter().filter(|tool| !facts.tools.contains(**tool));
    let mut problems: Vec<_> = missing
        .map(|tool| message!("{name} lacks the program {tool}"; "install it"))
        .collect();
    if !facts.has_systemd {
        problems.push(message!(
            "{name} doesn't run systemd";
            "start clusterd there with its init system, and run {command} or `join` on it" => init()
        ));
    }
    if facts.has_identity && facts.member().is_none() {
        problems.push(match facts.installed {
            Some(_) => message!(
                "{name} belongs to a cluster, but its clusterd doesn't run as a node";
                "run {command} there, and see {command}" => daemon_start(), daemon_log()
            ),
            None => message!(
                "{name} belongs to a cluster, but clusterd was uninstalled";
                "install it there to bring the node back, and then run {command} if it should join anew" => leave_force()
            ),
        });
    }
    problems
}

/// Returns the problems of adding machines to a cluster with these nodes, or to a new one.
pub fn joining(machines: &[&Facts], cluster: Option<ClusterId>, nodes: &[NodeRow]) -> Vec<Message> {
    let mut problems: Vec<Message> = Vec::new();
    for (index, facts) in machines.iter().enumerate() {
        let (name, hostname, earlier) = (&facts.name, facts.node_name(), &machines[..index]);
        if let Some(same) = earlier
            .iter()
            .find(|other| !facts.boot_id.is_empty() && other.boot_id == facts.boot_id)
        {
            problems
                .push(message!("{} and {name} are the same machine", same.name; "name it once"));
            continue;
        }
        problems.extend(machine(facts));
        let node = |facts: &Facts| facts.member().map(|member| member.node);
        if let Some(twin) = earlier
            .iter()
            .find(|other| node(other).is_some() && node(other) == node(facts))
        {
            problems.push(message!(
                "{} and {name} both report to be the same node", twin.name;
                "run {command} on the copy" => leave_force()
            ));
        }
        let rename = "run `hostnamectl set-hostname NAME` on";
        match facts.member() {
            Some(member) if Some(member.cluster) != cluster => problems.push(message!(
                "{name} belongs to another cluster, {}", member.cluster;
                "to add machines to that cluster, use {command} with its context" => any_machine_add();
                "to move this one, take it out with {command} first" => any_machine_rm()
            )),
            Some(member) if !nodes.iter().any(|row| row.node.id == member.node) => problems.push(message!(
                "{name} was removed from this cluster without leaving it";
                "run {command} on it" => leave_force()
            )),
            Some(_) => {}
            None if nodes.iter().any(|row| row.node.description.hostname == hostname) => problems.push(message!(
                "the cluster already has a node {hostname}";
                "{rename} {name},";
                "or {command} if that node is gone" => machine_replace(&hostname, &name)
            )),
            None => problems.extend(earlier.iter().find(|other| other.node_name() == hostname).map(|twin| {
                message!("{} and {name} both have the host name {hostname}", twin.name; "{rename} one of them")
            })),
        }
    }
    problems
}

/// Returns the problem of an `init` whose first machine already has a cluster with these nodes. It can come from an earlier
/// run only if the command names all of them.
pub fn resuming(machines: &[&Facts], nodes: &[NodeRow]) -> Option<Message> {
    let is_named = |row: &&NodeRow| {
        machines
            .iter()
            .filter_map(|facts| facts.member())
            .any(|member| member.node == row.node.id)
    };
    let other = nodes.iter().find(|row| !is_named(row))?;
    let first = &machines.first()?.name;
    Some(message!(
        "{first} already belongs to a cluster with other nodes, such as {}", other.node.description.hostname;
        "add machines to that cluster with {command}" => machine_add_through(&first)
    ))
}

/// Returns true if a machine that reports to be this node may become its SSH destination. An upgrade sends the unlock key to
/// the destinations of managers, so a machine's own word replaces none, and counts for a manager only if `is_vouched_for`.
pub fn may_be_destination(row: &NodeRow, is_vouched_for: bool) -> bool {
    !row.node.spec.labels.contains_key(logins::LABEL)
        && (is_vouched_for || row.node.spec.role == Role::Worker)
}

/// Returns the problem of adding a machine with this release to a cluster with these nodes.
pub fn release(offered: &Version, nodes: &[NodeRow]) -> Option<Message> {
    let mut managers = nodes
        .iter()
        .filter(|row| row.node.spec.role == Role::Manager);
    managers.find_map(|row| {
        let node = &row.node.description;
        let has = Version::parse(&node.version).filter(|has| has != offered)?;
        let cure = match has < *offered {
            true => advice!("run {command} first" => machine_upgrade()),
            false => advice!("use a newer clusterctl, or newer --packages"),
        };
        Some(
            message!(
                "manager {} has clusterd {has}, and new machines would get {offered}",
                node.hostname
            )
            .and(cure),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::cluster::sample_nodes;
    use super::*;

    #[test]
    fn each_problem_of_a_machine_is_found() {
        let (first, nodes) = (Facts::sample("a", ""), sample_nodes("L"));
        let mut without_systemd = Facts::sample("b", "");
        without_systemd.has_systemd = false;
        for (second, expected) in [
            (Facts::sample("b", ""), None),
            (
                Facts::sample("b", "hostname node1\nidentity yes").joined(7, 1),
                None,
            ),
            (without_systemd, Some("doesn't run systemd")),
            (Facts::sample("b", "kernel FreeBSD"), Some("needs Linux")),
            (
                Facts::sample("b", "boot a\nhostname a"),
                Some("the same machine"),
            ),
            (
                Facts::sample("b", "hostname a"),
                Some("both have the host name a"),
            ),
            (
                Facts::sample("b", "hostname node1"),
                Some("already has a node node1"),
            ),
            (
                Facts::sample("b", "identity yes\ninstalled 0.2.0"),
                Some("systemctl start clusterd"),
            ),
            (Facts::sample("b", "identity yes"), Some("was uninstalled")),
            (Facts::sample("b", "").joined(8, 1), Some("another cluster")),
            (Facts::sample("b", "").joined(7, 2), Some("without leaving")),
        ] {
            let problems = joining(&[&first, &second], Some(ClusterId(7)), &nodes);
            assert_eq!(
                problems.len(),
                usize::from(expected.is_some()),
                "{problems:?}"
            );
            assert!(
                Message::list(problems.clone()).contains(expected.unwrap_or_default()),
                "{problems:?}"
            );
        }
    }

    #[test]
    fn a_machine_takes_no_other_nodes_place() {
        let mut nodes = sample_nodes("Lw");
        let [a, b] = ["a", "b"].map(|name| Facts::sample(name, "").joined(7, 1));
        let problems = joining(&[&a, &b], Some(ClusterId(7)), &nodes);
        assert!(
            Message::list(problems.clone()).contains("the same node"),
            "{problems:?}"
        );
        assert!(may_be_destination(&nodes[0], true) && may_be_destination(&nodes[1], false));
        assert!(!may_be_destination(&nodes[0], false));
        nodes[0]
            .node
            .spec
            .labels
            .insert(logins::LABEL.into(), "a".into());
        assert!(!may_be_destination(&nodes[0], true));
    }

    #[test]
    fn init_continues_only_a_cluster_of_the_named_machines() {
        let (a, b) = (Facts::sample("a", "").joined(7, 1), Facts::sample("b", ""));
        assert_eq!(resuming(&[&a, &b], &sample_nodes("L")), None);
        assert!(
            resuming(&[&a, &b], &sample_nodes("Lw"))
                .unwrap()
                .contains("machine add")
        );
    }

    #[test]
    fn new_machines_get_the_release_of_the_managers() {
        let problem = |version| release(&Version::parse(version).unwrap(), &sample_nodes("Lw"));
        assert_eq!(problem("0.2.0"), None);
        assert!(problem("0.3.0").unwrap().contains("machine upgrade"));
        assert!(problem("0.1.0").unwrap().contains("newer clusterctl"));
    }
}
