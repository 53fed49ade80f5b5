//! Findings for states that a lab can't make, or only slowly.

mod catalogue;

use super::*;
use crate::testing::{network, node, state_of};
use api::model::{NodeState, Role};
use api::proto::{PortUse, UsedPort};
use api::state::Op;

fn addr(id: u128) -> u32 {
    node(id, "").addr.into()
}

/// Returns the survey of three healthy managers, after `change` was applied to each.
fn survey_with(more: Vec<Op>, change: impl Fn(&mut Node)) -> Survey {
    let create = |id| {
        let mut node = node(id, &format!("node{id}"));
        (node.spec.role, node.cert.role) = (Role::Manager, Role::Manager);
        node.description.version = "0.2.0".into();
        change(&mut node);
        Op::CreateNode(Box::new(node))
    };
    let observe = |id| {
        let facts = MachineFacts {
            kernel: "6.12.3-amd64".into(),
            mtu: 1_500,
            ..MachineFacts::default()
        };
        let results = (1..=3).filter(|peer| *peer != id).map(|peer| PeerResult {
            addr: addr(peer),
            connect_error: Some(String::new()),
            data_path_bytes: 1_500,
            encrypted_bytes: 1_500,
        });
        let seen = Observation {
            probes: Probes::Done(results.collect()),
            has_session: true,
            clock_ahead_ms: Some(0),
            ..Observation::new(Answer::Facts(Box::new(facts)))
        };
        (NodeId(id), seen)
    };
    Survey {
        known: Vec::new(),
        now: api::model::Timestamp(0),
        state: state_of((1..=3).map(create).chain(more).collect()),
        examiner: NodeId(1),
        stale: false,
        mtu: 1_500,
        nodes: (1..=3).map(observe).collect(),
    }
}

fn healthy() -> Survey {
    survey_with(Vec::new(), |_| {})
}

impl Survey {
    fn seen(&mut self, id: u128) -> &mut Observation {
        self.nodes.get_mut(&NodeId(id)).unwrap()
    }

    fn facts(&mut self, id: u128) -> &mut MachineFacts {
        match &mut self.seen(id).answer {
            Answer::Facts(facts) => facts,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the results of the node `id` about `peer`.
    fn result(&mut self, id: u128, peer: u128) -> &mut PeerResult {
        let Probes::Done(results) = &mut self.seen(id).probes else {
            panic!("node{id} has no results");
        };
        results.iter_mut().find(|r| r.addr == addr(peer)).unwrap()
    }

    /// Removes all probes that the node has sent.
    fn silence(&mut self, id: u128, probes: Probes) {
        for other in (1..=3).filter(|other| *other != id) {
            let result = self.result(other, id);
            (result.data_path_bytes, result.encrypted_bytes) = (0, 0);
        }
        self.seen(id).probes = probes;
    }

    fn summary(&self) -> Vec<String> {
        let line = |f: &Finding| {
            let line = format!("{:?} {:?} {} {}", f.severity, f.kind, f.object.name, f.port);
            line.trim_end().to_owned()
        };
        judge(self).findings.iter().map(line).collect()
    }
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    let found = judge(&healthy());
    assert_eq!(
        (found.nodes.len(), found.pairs, found.findings),
        (3, 3, vec![])
    );
}

#[test]
fn status_has_the_defects_that_a_node_reports() {
    type Change = fn(&mut MachineFacts);
    let cases: [(Change, &str); 4] = [
        (|f| f.lacks_inodes = true, "Fault DiskFull"),
        (|f| f.has_few_inodes = true, "Warning DiskFull"),
        (|f| f.read_only = true, "Fault DiskReadOnly"),
        (|f| f.lacks_nft = true, "Fault MissingProgram"),
    ];
    for (change, expected) in cases {
        let (mut facts, mut node) = (MachineFacts::default(), crate::testing::node(1, "node1"));
        change(&mut facts);
        node.description.defects = super::defects(facts);
        let state = crate::testing::state_of(vec![api::state::Op::CreateNode(Box::new(node))]);
        let found = super::nodes::of_reports(&state, |_| None);
        let found = found
            .iter()
            .map(|it| format!("{:?} {:?}", it.severity, it.kind));
        assert_eq!(Vec::from_iter(found), [expected]);
    }
}

#[test]
fn a_node_that_has_rebooted_is_no_copy_of_itself() {
    let node = crate::testing::node(1, "node1");
    let state = crate::testing::state_of(vec![api::state::Op::CreateNode(Box::new(node.clone()))]);
    let count = |addr| super::nodes::of_reports(&state, |_| Some(addr)).len();
    assert_eq!((count(node.addr), count([192, 0, 2, 99].into())), (0, 1));
}

#[test]
fn each_lack_of_a_machine_is_a_finding() {
    type Change = fn(&mut MachineFacts);
    let cases: [(Change, &str); 12] = [
        (|f| f.lacks_overlayfs = true, "Fault Kernel"),
        (|f| f.lacks_vxlan = true, "Fault Kernel"),
        (|f| f.lacks_nf_tables = true, "Fault Kernel"),
        (|f| f.kernel = "5.4.0-1-generic".into(), "Warning Kernel"),
        (|f| f.lacks_nft = true, "Fault MissingProgram"),
        (|f| f.lacks_cgroups = true, "Fault Cgroups"),
        (
            |f| f.missing_controllers = vec!["memory".into()],
            "Warning Cgroups",
        ),
        (
            |f| (f.cgroup_v1, f.missing_controllers) = (true, vec!["memory".into()]),
            "Fault Cgroups",
        ),
        (|f| f.low_disk_bytes = Some(900_000_000), "Warning DiskFull"),
        (|f| f.low_disk_bytes = Some(0), "Fault DiskFull"),
        (|f| f.lacks_inodes = true, "Fault DiskFull"),
        (|f| f.read_only = true, "Fault DiskReadOnly"),
    ];
    for (change, expected) in cases {
        let mut survey = healthy();
        change(survey.facts(2));
        assert_eq!(survey.summary(), [format!("{expected} node2")]);
    }
}

#[test]
fn the_port_of_encrypted_networks_matters_once_one_exists() {
    let summary = |networks| {
        let mut survey = survey_with(networks, |_| {});
        survey.result(2, 1).encrypted_bytes = 0;
        survey.facts(3).used_ports.push(UsedPort {
            purpose: PortUse::Encrypted.into(),
            port: 4_790,
            holder: "another program".into(),
        });
        survey.summary()
    };
    assert_eq!(
        summary(Vec::new()),
        [
            "Warning PortInUse node3 4790/udp",
            "Warning PortClosed node2 4790/udp"
        ]
    );
    let mut secret = network(1, "secret", None);
    secret.spec.encrypted = true;
    let created = vec![Op::CreateNetwork(Box::new(secret))];
    assert_eq!(summary(created), ["Fault PortClosed node2 4790/udp"]);
}

#[test]
fn a_node_that_sent_no_probes_causes_a_note_and_no_fault() {
    let mut survey = healthy();
    survey.silence(3, Probes::Failed("no answer".into()));
    assert_eq!(survey.summary(), ["Note NotChecked node3"]);
    assert_eq!(judge(&survey).pairs, 1);
}

#[test]
fn an_earlier_release_is_judged_by_its_own_reports() {
    let mut survey = survey_with(Vec::new(), |node| {
        if node.id == NodeId(3) {
            node.description.version = "0.1.0".into();
            node.description.low_disk_bytes = Some(900_000_000);
        }
    });
    survey.seen(3).answer = Answer::EarlierRelease;
    survey.silence(3, Probes::NotRun);
    survey.result(2, 3).connect_error = Some("no answer".into());
    let expected = [
        "Fault PortClosed node3 2377/tcp",
        "Warning DiskFull node3",
        "Warning MixedVersions",
        "Note NotChecked node3",
    ];
    assert_eq!(survey.summary(), expected);
    let cause = &judge(&survey).findings[2].cause;
    assert!(
        cause.ends_with("0.1.0 on node3, and 0.2.0 on node1, node2"),
        "{cause}"
    );
}

#[test]
fn the_clock_that_differs_from_most_is_wrong_even_if_it_is_the_examiners() {
    let mut survey = healthy();
    survey.seen(2).clock_ahead_ms = Some(5_400_000);
    survey.seen(3).clock_ahead_ms = Some(5_400_020);
    assert_eq!(survey.summary(), ["Fault Clock node1"]);
    let cause = &judge(&survey).findings[0].cause;
    assert!(
        cause.starts_with("its clock is 1h 30m behind that of node2"),
        "{cause}"
    );
    // Of two clocks, the examiner's counts as right.
    survey.seen(2).clock_ahead_ms = Some(-20_000);
    survey.seen(3).clock_ahead_ms = None;
    assert_eq!(survey.summary(), ["Warning Clock node2"]);
    survey.seen(2).clock_ahead_ms = Some(i64::MIN);
    assert_eq!(survey.summary(), ["Fault Clock node2"]);
}

#[test]
fn a_node_that_answers_without_a_session_is_a_fault_once_it_is_down() {
    for (state, expected) in [(NodeState::Unknown, "Warning"), (NodeState::Down, "Fault")] {
        let mut survey = survey_with(Vec::new(), |node| node.status.state = state);
        survey.seen(2).has_session = false;
        assert_eq!(survey.summary(), [format!("{expected} NoSession node2")]);
    }
}

#[test]
fn routes_are_compared_with_the_pool_and_the_link_to_the_tasks() {
    let mut survey = healthy();
    survey.facts(1).routes = vec!["10.0.0.0/8".into()];
    for (id, route) in [(2, "172.30.5.0/24"), (3, "172.16.0.0/12")] {
        survey.facts(id).routes = vec![route.into()];
        survey.facts(id).gateway_subnet = "172.30.0.0/16".into();
    }
    assert_eq!(
        survey.summary(),
        ["Warning RouteOverlap node1", "Warning RouteOverlap node2"]
    );
}
