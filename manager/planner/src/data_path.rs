//! Refusals of nodes that would not use the cluster's settings of the data path. Pure.

use api::model::{
    ClusterSpec, DATA_PATH_PORT, LEVEL_0_2, LEVEL_0_4, LEVEL_0_5, LEVEL_0_8, NodeDescription,
    data_path_port,
};
use api::state::State;
use api::status::refusal;
use api::{advice, message};
use tonic::{Code, Status};

/// Returns the refusal of a joining node whose release would ignore the settings.
pub fn refuse_join(spec: &ClusterSpec, level: u32) -> Option<Status> {
    if level >= LEVEL_0_2 {
        return None;
    }
    let setting = match (spec.data_path_port, spec.gateway_pool) {
        (DATA_PATH_PORT, None) => return None,
        (DATA_PATH_PORT, Some(pool)) => format!("--gateway-pool {pool}"),
        (port, _) => format!("--data-path-port {port}"),
    };
    Some(Status::failed_precondition(format!(
        "the cluster was created with {setting}, which this machine's clusterd doesn't support; upgrade it, then join again"
    )))
}

/// Returns the refusal of a joining node whose release would send plain traffic, open a port with `x-allow` to everyone, or let the
/// tasks of a rehearsal connect to the outside.
pub fn refuse_unguarded(state: &State, level: u32) -> Option<Status> {
    if level < LEVEL_0_8
        && state
            .cluster()
            .is_some_and(|cluster| cluster.recovery.is_rehearsal)
    {
        return Some(Status::failed_precondition(
            "the cluster is a rehearsal, which this machine's clusterd can't isolate; upgrade it, then join again",
        ));
    }
    let mut services = state.services().values();
    (level < LEVEL_0_4 && services.any(|it| !it.spec.port_access.is_empty())).then(|| {
        Status::failed_precondition("a published port has x-allow, which this machine's clusterd would ignore; upgrade it, then join again")
    }).or_else(|| refuse_plain(state, level))
}

fn refuse_plain(state: &State, level: u32) -> Option<Status> {
    let cause = "the cluster encrypts all traffic between nodes, which this machine's clusterd can't do; upgrade it";
    (level < LEVEL_0_5 && crate::encryption::is_on(state))
        .then(|| Status::failed_precondition(cause))
}

/// Returns the refusal of a member that uses another port than the cluster, as it does after a downgrade.
pub fn refuse_session(state: &State, node: &NodeDescription) -> Option<Status> {
    if let Some(refusal) = refuse_plain(state, node.feature_level()) {
        return Some(refusal);
    }
    let port = state.cluster()?.spec.data_path_port;
    let used = data_path_port(node.data_path_port.into()).filter(|used| *used != port)?;
    let cure = match node.feature_level() < LEVEL_0_2 {
        true => advice!("upgrade its clusterd"),
        false => advice!("run {command} on it, then join it again" => leave_force()),
    };
    let cause = message!(
        "the cluster's data path is on {port}/udp, but node {} uses {used}/udp",
        node.hostname
    );
    Some(refusal(Code::FailedPrecondition, cause.and(cure)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, cluster_state};
    use api::state::Op;

    #[test]
    fn an_older_release_joins_only_with_the_default_settings() {
        let mut spec = ClusterSpec::default();
        assert!(refuse_join(&spec, 0).is_none());
        spec.gateway_pool = "172.20.0.0/16".parse().ok();
        let refused = refuse_join(&spec, 0).unwrap();
        assert!(refused.message().contains("--gateway-pool 172.20.0.0/16"));
        spec.data_path_port = 7_789;
        let refused = refuse_join(&spec, 0).unwrap();
        assert!(refused.message().contains("--data-path-port 7789"));
        assert!(refuse_join(&spec, LEVEL_0_2).is_none());
    }

    #[test]
    fn a_member_with_another_port_gets_no_session() {
        let mut state = cluster_state();
        let mut node = NodeDescription::default();
        assert!(refuse_session(&state, &node).is_none());
        let mut cluster = (**state.cluster().unwrap()).clone();
        cluster.spec.data_path_port = 7_789;
        let change = Op::UpdateCluster {
            at_revision: cluster.meta.revision,
            cluster: Box::new(cluster),
        };
        apply(&mut state, vec![change]);
        let refused = refuse_session(&state, &node).unwrap();
        assert!(refused.message().contains("uses 4789/udp; upgrade"));
        node.data_path_port = 7_789;
        assert!(refuse_session(&state, &node).is_none());
    }
}
