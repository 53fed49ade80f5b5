//! Asks the nodes for the `external` volumes of a deploy that the state doesn't know.

use super::Control;
use super::powers::volumes_of;
use api::model::StackSpec;
use api::state::State;
use futures_util::future::join_all;
use planner::refusal::Refusal;
use planner::volumes::external;

/// Refuses a stack that mounts an external volume which no node has.
pub(super) async fn check(control: &Control, stack: &StackSpec) -> Result<(), Refusal> {
    let state = control.local.handle.read(State::clone);
    let mut missing = external::unknown(&state, stack);
    if missing.is_empty() {
        return Ok(());
    }
    let calls = state.nodes().values().map(|node| volumes_of(control, node));
    for reply in join_all(calls).await {
        match reply {
            Some(volumes) => missing.retain(|name| volumes.iter().all(|own| own.name != *name)),
            // The loss of a node must not prevent the deploys of a stack that has its volume there.
            None => missing.retain(|name| !external::is_mounted_by(&state, &stack.name, name)),
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(external::refusal(&state, &missing))
}
