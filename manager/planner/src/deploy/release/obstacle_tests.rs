//! Releases that don't serve, although no task has failed.

use crate::testing::{apply, deploy, new_id, two_nodes, web_stack};
use api::model::{FailureCause, NodeId, Protocol, Release, ReleaseResult, TakenPort, Timestamp};
use api::state::{Op, State};

/// Lets the scheduler run for a minute, and returns the newest release.
fn judged(state: &mut State, minute: i64) -> Release {
    for second in 0..60 {
        let now = Timestamp((minute * 60 + second) * 1_000);
        for transaction in scheduler::schedule(state, now, &mut new_id).transactions {
            state.apply(state.revision() + 1, transaction).unwrap();
        }
    }
    state.releases("shop").next().unwrap().content.clone()
}

fn set_taken_ports(state: &mut State, ports: &[u16]) {
    let node = state.nodes()[&NodeId(2)].clone();
    let mut description = node.description.clone();
    let taken = ports.iter().map(|port| TakenPort {
        protocol: Protocol::Tcp,
        port: *port,
        holder: "nginx".into(),
    });
    description.taken_ports = taken.collect();
    let op = Op::SetNodeStatus {
        id: node.id,
        status: node.status.clone(),
        description: Some(description.into()),
        addr: None,
    };
    apply(state, vec![op]);
}

#[test]
fn a_global_service_on_no_node_fails_its_release() {
    let mut state = two_nodes();
    let keys = "deploy: {mode: global, placement: {constraints: [node.hostname==node3]}}";
    deploy(&mut state, &web_stack("shop", keys, ""), "");
    let release = judged(&mut state, 1);
    assert_eq!(release.result, ReleaseResult::Failed);
    assert_eq!(release.cause, FailureCause::NoNode);
}

#[test]
fn a_new_port_that_a_program_holds_fails_a_release_until_it_is_free() {
    let mut state = two_nodes();
    let file = |version| {
        let keys = format!("ports: ['8080:80'], scale: 0, command: v{version}");
        web_stack("shop", &keys, "")
    };
    set_taken_ports(&mut state, &[8080]);
    deploy(&mut state, &file(1), "");
    let release = judged(&mut state, 1);
    assert_eq!(release.result, ReleaseResult::Failed);
    assert!(
        release.reason.contains("where nginx uses it"),
        "{release:?}"
    );

    set_taken_ports(&mut state, &[]);
    assert_eq!(judged(&mut state, 2).result, ReleaseResult::Succeeded);

    set_taken_ports(&mut state, &[8080]);
    deploy(&mut state, &file(2), "");
    assert_eq!(judged(&mut state, 3).result, ReleaseResult::Succeeded);
}
