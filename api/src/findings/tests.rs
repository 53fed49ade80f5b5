//! The rules for managers and nodes, and the form of a list. The rules for services are tested with the manager's.

use super::*;
use crate::convert::id_bytes;
use crate::model::{NodeState, NodeStatus};
use crate::proto::{ManagerStatus, NodeTrouble, ServiceTrouble};

const NOW: Timestamp = Timestamp(600_000);

fn lines(findings: &[Finding]) -> Vec<String> {
    let line = |found: &Finding| {
        let (severity, kind) = (found.severity.as_str(), found.kind.as_str());
        format!("{severity} {kind}: {}", found.text())
    };
    findings.iter().map(line).collect()
}

#[track_caller]
fn check(findings: &[Finding], begins: &[&str]) {
    let lines = lines(findings);
    assert_eq!(lines.len(), begins.len(), "{lines:#?}");
    for (line, begin) in lines.iter().zip(begins) {
        assert!(line.starts_with(begin), "{line}");
    }
}

fn managers(reachable: &[bool]) -> ClusterStatus {
    let manager = |(reachable, number): (&bool, u128)| ManagerStatus {
        node_id: id_bytes(number),
        hostname: format!("node{number}"),
        addr: format!("10.0.0.{number}:2377"),
        leader: number == 1,
        voter: true,
        reachable: *reachable,
        ..ManagerStatus::default()
    };
    ClusterStatus {
        managers: reachable.iter().zip(1..).map(manager).collect(),
        ..ClusterStatus::default()
    }
}

fn trouble(number: u128) -> NodeTrouble {
    NodeTrouble {
        node_id: id_bytes(number),
        hostname: format!("node{number}"),
        addr: format!("10.0.0.{number}"),
        ..NodeTrouble::default()
    }
}

#[test]
fn a_quorum_without_reserve_is_a_warning_and_a_lost_one_a_fault() {
    let found = |reachable: &[bool]| of_status(&managers(reachable), NOW);
    check(&found(&[true]), &[]);
    check(&found(&[true, true, true]), &[]);
    check(
        &found(&[true, true]),
        &["warning quorum: the cluster has two managers"],
    );
    let third = "warning manager_unreachable: manager node3 (10.0.0.3:2377) can't be reached; check that clusterd runs";
    let no_reserve =
        "warning quorum: if one more manager fails, the cluster can't be changed; bring back node3";
    check(&found(&[true, true, false]), &[no_reserve, third]);
    check(&found(&[true, true, false, true, true]), &[third]);
    check(
        &found(&[true, false, false]),
        &[
            "fault quorum: the quorum is lost: node1 reaches 1 of 3",
            "warning",
            third,
        ],
    );

    let mut removed = managers(&[true, true, false]);
    removed.managers[2].trouble = "it was removed".into();
    let refuses = "warning manager_unreachable: manager node3 (10.0.0.3:2377) is not part of the quorum: it was removed";
    check(&of_status(&removed, NOW), &[no_reserve, refuses]);
}

#[test]
fn findings_name_the_node_and_its_problem() {
    let not_ready = |number, state, since| {
        let status = NodeStatus {
            state,
            message: "no heartbeat for 3004 ms".into(),
            since: Timestamp(since),
            ..NodeStatus::default()
        };
        NodeTrouble {
            status: Some((&status).into()),
            ..trouble(number)
        }
    };
    let status = ClusterStatus {
        nodes_ready: 7,
        wrong_clocks: 1,
        troubles: vec![
            not_ready(2, NodeState::Down, 480_000),
            not_ready(3, NodeState::Unknown, 0),
            not_ready(4, NodeState::Unknown, 599_000),
            NodeTrouble {
                clock_ahead_ms: -5_400_000,
                low_disk_bytes: Some(900_000_000),
                route_clashes: vec!["network a and its route b".into()],
                ..trouble(5)
            },
        ],
        ..ClusterStatus::default()
    };
    let begins = [
        "fault node_down: node node2 (10.0.0.2) went down 2 minutes ago; if node2 can come back",
        "fault clock: the clock of node node5 (10.0.0.5) is 1 hour 30 minutes behind the leader's,",
        "warning no_session: node node3 (10.0.0.3) has joined but not connected yet;",
        "warning disk_full: the disk of node node5 (10.0.0.5) is almost full: 900.0 MB free;",
        "warning route_overlap: on node node5 (10.0.0.5), network a and its route b overlap:",
        "note no_session: node node4",
    ];
    check(&settle(of_status(&status, NOW)), &begins);
}

#[test]
fn if_most_clocks_differ_the_leaders_may_be_wrong() {
    let ahead = |number| NodeTrouble {
        clock_ahead_ms: 3_600_000,
        ..trouble(number)
    };
    let mut status = managers(&[true]);
    (status.nodes_ready, status.wrong_clocks) = (3, 2);
    status.troubles = vec![ahead(2), ahead(3)];
    let all = "fault clock: the clocks of 2 of 3 nodes differ from that of the leader node1,";
    check(&of_status(&status, NOW), &[all]);
    // With two nodes, either clock may be the wrong one.
    (status.nodes_ready, status.wrong_clocks) = (2, 1);
    status.troubles.pop();
    check(
        &of_status(&status, NOW),
        &["fault clock: the clock of node node2"],
    );
}

#[test]
fn the_status_of_an_earlier_release_gives_findings() {
    let mut status = managers(&[true]);
    check(&of_earlier_release(&status, NOW), &[]);
    status.services_short = vec![ServiceTrouble {
        name: "db".into(),
        running: 0,
        wanted: 1,
        message: "exit code 1".into(),
    }];
    status.services_short_count = 4;
    status.data_warnings = vec!["volume a is gone; restore it".into()];
    let begins = [
        "fault tasks_missing: service db runs 0 of 1 task: exit code 1; to see its tasks: `clusterctl service ps db`",
        "warning omitted: 3 more services run fewer tasks than configured",
        "warning other: volume a is gone; restore it",
    ];
    check(&of_earlier_release(&status, NOW), &begins);
}

#[test]
fn a_list_has_each_key_once_and_a_limited_length() {
    let about = |name: &str, severity, text: &str| {
        let object = Subject::named(SubjectKind::Volume, name, None);
        object.finding_of(
            severity,
            FindingKind::Standby,
            &crate::earlier::read(text),
            "",
        )
    };
    let twice = vec![
        about("a", Severity::Note, "one; first cure"),
        about("a", Severity::Fault, "two; second cure"),
    ];
    check(
        &settle(twice),
        &["fault standby: one; two; first cure; second cure"],
    );

    let mut many: Vec<Finding> = (0..FINDINGS_MAX + 4)
        .map(|number| about(&number.to_string(), Severity::Warning, "late"))
        .collect();
    many.push(about("z", Severity::Fault, "lost"));
    let settled = settle(many);
    assert_eq!(settled.len(), FINDINGS_MAX + 1);
    check(&settled[..1], &["fault standby: lost"]);
    check(
        &settled[FINDINGS_MAX..],
        &["warning omitted: 5 more findings are left out"],
    );
}

#[test]
fn names_are_those_of_json() {
    for number in 1..=300 {
        let known = Subject::cluster().not_checked("", "");
        let mut wire = crate::proto::Finding::from(&known);
        wire.kind = number;
        let kind = Finding::try_from(wire).unwrap().kind;
        assert_eq!(serde_json::to_value(kind).unwrap(), kind.as_str());
    }
}
