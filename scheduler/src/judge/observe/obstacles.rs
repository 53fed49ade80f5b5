//! Finds the reasons why a service of a release doesn't serve, although none of its tasks has failed.

use crate::judge::Obstacle;
use crate::slot_status::idle_reason;
use api::message;
use api::model::{FailureCause, NodeState, Service, ServiceSpec};
use api::state::State;

/// Returns the obstacle of a service as a whole. `served` is its configuration in the release that served before.
pub(super) fn of_service(
    state: &State,
    service: &Service,
    served: Option<&ServiceSpec>,
) -> Option<Obstacle> {
    if service.is_stopped() {
        return None;
    }
    match idle_reason(state, service) {
        Some(reason) => Some(Obstacle {
            cause: FailureCause::NoNode,
            reason,
            is_repeated_refusal: false,
        }),
        None => taken_port(state, &service.spec, served),
    }
}

/// Returns the obstacle of a newly published port that a program of a node holds. An older port is not the release's fault (rule 1).
fn taken_port(state: &State, spec: &ServiceSpec, served: Option<&ServiceSpec>) -> Option<Obstacle> {
    for port in &spec.ingress_ports {
        let mut earlier = served.iter().flat_map(|served| &served.ingress_ports);
        if earlier.any(|old| old.protocol == port.protocol && old.published == port.published) {
            continue;
        }
        let ready = state
            .nodes()
            .values()
            .filter(|node| node.status.state == NodeState::Ready);
        for node in ready {
            let mut taken = node.description.taken_ports.iter();
            let Some(taken) =
                taken.find(|taken| taken.protocol == port.protocol && taken.port == port.published)
            else {
                continue;
            };
            return Some(Obstacle {
                cause: FailureCause::Conflict,
                reason: message!(
                    "port {}/{} of {} doesn't answer on {}, where {} uses it",
                    port.published, port.protocol.as_str(), spec.name, node.description.hostname, taken.holder;
                    "stop that program, or publish another port"
                ),
                is_repeated_refusal: false,
            });
        }
    }
    None
}
