//! Starts a promotion. A move completes it.

use crate::leader::{Change, Leader, failed_on};
use api::convert;
use api::model::{Failover, Message, Node, NodeState, Timestamp};
use api::proto::{StandbyInstants, StandbyNames};
use api::state::State;
use futures_util::future::join_all;
use planner::lookup;
use planner::refusal::Refusal;
use rpc::auth::Principal;
use scheduler::volumes::standby::Set;
use scheduler::volumes::standby::promote::{self, Instants, Request};
use scheduler::volumes::{Observed, observe};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Time in which a node has to name its instant. It may first have to apply a round.
const INSPECT_BOUND: Duration = Duration::from_secs(60);

/// Returns the volumes that share their standbys with this one.
pub fn set_of<'a>(
    state: &'a State,
    observed: &Observed<'a>,
    name: &str,
) -> Result<Set<'a>, Refusal> {
    Set::of(state, observed, lookup::volume(observed, name)?).map_err(|reason| {
        Refusal::first(reason.after(format_args!("volume {name} has no standby copy: ")))
    })
}

/// Asks the standbys of a volume for their instants, and starts to promote the best one.
pub async fn begin(
    leader: &Leader,
    user: Option<&Principal>,
    name: &str,
    request: Request,
) -> Result<(), Status> {
    let refuse = |reason: Message| {
        Refusal::first(reason.after(format_args!("volume {name} can't be promoted: ")))
    };
    let read = |state: &State| {
        let observed = observe(state);
        let set = set_of(state, &observed, name)?;
        promote::check(state, &observed, &set, request, rpc::now()).map_err(refuse)?;
        let ids = set.nodes(&observed);
        let nodes = ids.iter().filter_map(|id| state.nodes().get(id));
        let ready = nodes.filter(|node| node.status.state == NodeState::Ready);
        let nodes: Vec<Arc<Node>> = ready.cloned().collect();
        Ok::<_, Refusal>((Vec::from_iter(set.group.volumes), nodes))
    };
    let (names, nodes) = leader.read(read).await??;
    let asked = nodes.iter().map(|node| async {
        let answer = inspect(leader, node, names.clone()).await;
        let logged = answer.inspect_err(|status| {
            tracing::warn!(reason = status.message(), "a standby copy is not available");
        });
        Some((node.id, logged.ok()?))
    });
    let mut answers = Vec::from_iter(join_all(asked).await.into_iter().flatten());
    if request.failover == Failover::Automatic && !answers.is_empty() {
        // Without a quorum, as when all machines reboot, the volume's node can't announce its orderly shutdown.
        answers.retain(|(_, it)| !it.instants.values().any(|it| it.is_of_earlier_boot));
        if answers.is_empty() {
            let reason = "its standby's node has rebooted since the last copy, so its own node may be rebooting too";
            return Err(refuse(reason.into()).into());
        }
    }
    let offers = answers
        .into_iter()
        .map(|(node, it)| (node, instants_of(it)));
    let offers = offers.collect();
    let change = |state: &State, now| {
        let observed = observe(state);
        let set = set_of(state, &observed, name)?;
        let choice = (request, &offers);
        let ops = promote::begin(state, &observed, &set, choice, now, &mut rand::random);
        Ok(Change::of(ops.map_err(refuse)?))
    };
    leader.change_by(user, change).await
}

async fn inspect(
    leader: &Leader,
    node: &Node,
    names: Vec<String>,
) -> Result<StandbyInstants, Status> {
    let mut client = leader.data_client(node);
    let answer = timeout(
        INSPECT_BOUND,
        client.inspect_standby(StandbyNames { names }),
    )
    .await;
    let answer = answer.unwrap_or_else(|_| Err(Status::unavailable("no answer")));
    Ok(answer.map_err(failed_on(node))?.into_inner())
}

fn instants_of(answer: StandbyInstants) -> Instants {
    let instants = answer.instants.into_iter().filter_map(|(name, instant)| {
        let source = convert::copy_id(&instant.source).ok()?;
        Some((name, (source, Timestamp(instant.taken_at))))
    });
    instants.collect()
}
