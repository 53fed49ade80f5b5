//! Standby copies on the leader. `scheduler::volumes::standby` decides.
//!
//! - This file has the calls of users, and the calls to nodes.
//! - `jobs` runs rounds, automatic promotions and removals, and `progress` has their results that the state doesn't store.
//! - `stop` hands volumes over before their node shuts down.
//! - `rows` and `notes` describe standbys for listings, the status and deploys.

pub(crate) mod jobs;
pub(in crate::control) mod notes;
mod progress;
mod rows;
pub(in crate::control) mod stop;

pub(crate) use progress::StandbyProgress;
pub(super) use rows::add_to_rows;

use super::{data_client, failed_on, find, moves, wait_until};
use crate::control::{Change, Control, lookup};
use crate::refusal::Refusal;
use api::convert;
use api::model::{Failover, Node, NodeState, Timestamp};
use api::proto::standby_change::Action;
use api::proto::{
    CopyName, MoveStatus, PromoteVolumeRequest, PullProgress, StandbyChange, StandbyInstants,
    StandbyNames, StandbyRound, SyncVolumeReply, SyncVolumeRequest, VolumePlace,
};
use api::state::State;
use futures_util::future::join_all;
use scheduler::volumes::standby::promote::{self, Instants, Request};
use scheduler::volumes::standby::{Set, work};
use scheduler::volumes::{Observed, observe, put};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Time in which a node has to name its instant. It may first have to apply a round.
const INSPECT_BOUND: Duration = Duration::from_secs(60);
/// Time in which a scheduling pass chooses the standbys.
const ASSIGN_BOUND: Duration = Duration::from_secs(2);

fn set_of<'a>(state: &'a State, observed: &Observed<'a>, name: &str) -> Result<Set<'a>, Refusal> {
    Set::of(state, observed, find(observed, name)?)
        .map_err(|reason| Refusal::first(format!("volume {name} has no standby copy: {reason}")))
}

pub async fn promote(
    control: &Control,
    request: PromoteVolumeRequest,
) -> Result<MoveStatus, Status> {
    let name = request.name;
    let read = |state: &State| {
        let node = (!request.node.is_empty()).then(|| lookup::node(state, &request.node));
        let node = node.transpose()?.map(|node| node.id);
        let moving = state.volumes().get(name.as_str()).and_then(|v| v.moving());
        let has_begun = moving
            .is_some_and(|own| own.promotion.is_some() && node.is_none_or(|node| node == own.to));
        Ok::<_, Refusal>((node, has_begun))
    };
    let (node, has_begun) = control.read(read).await??;
    if !has_begun {
        let request = Request {
            failover: Failover::Manual,
            node,
            is_forced: request.force,
        };
        begin_promotion(control, &name, request).await?;
    }
    let place = VolumePlace {
        name,
        ..VolumePlace::default()
    };
    moves::get(control, place).await
}

/// Asks the standbys of a volume for their instants, and starts to promote the best one.
async fn begin_promotion(control: &Control, name: &str, request: Request) -> Result<(), Status> {
    let refuse = |reason| Refusal::first(format!("volume {name} can't be promoted: {reason}"));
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
    let (names, nodes) = control.read(read).await??;
    let asked = nodes.iter().map(|node| async {
        let answer = inspect(control, node, names.clone()).await;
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
        Ok(Change {
            ops: ops.map_err(refuse)?,
            answer: (),
        })
    };
    control.change(change).await
}

async fn inspect(
    control: &Control,
    node: &Node,
    names: Vec<String>,
) -> Result<StandbyInstants, Status> {
    let mut client = data_client(control, node);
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

pub async fn sync(
    control: &Control,
    request: SyncVolumeRequest,
) -> Result<SyncVolumeReply, Status> {
    let name = &request.name;
    if request.start && request.overwrite {
        control.change(|state, _| overwrite(state, name)).await?;
        // A spare standby gets rounds only after a scheduling pass.
        wait_until(control, ASSIGN_BOUND, |state| {
            let observed = observe(state);
            let set = set_of(state, &observed, name);
            set.is_ok_and(|set| !work::targets(state, &observed, &set).is_empty())
        })
        .await;
    }
    let read = |state: &State| {
        let (observed, now) = (observe(state), rpc::now());
        let set = set_of(state, &observed, name)?;
        let targets = work::targets(state, &observed, &set);
        if targets.is_empty() {
            let reason = notes::why_no_rounds(state, &observed, &set);
            return Err(Refusal::first(format!("volume {name} {reason}")));
        }
        if request.start {
            control.standbys.request(set.name());
        }
        let volume = find(&observed, name)?;
        let standbys = targets.iter().filter_map(|node| volume.standby_on(*node));
        let row = |standby| rows::row(&control.standbys, volume, set.home, standby, now);
        Ok(SyncVolumeReply {
            standbys: standbys.map(row).collect(),
            volumes: Vec::from_iter(set.group.volumes),
            now: now.0,
        })
    };
    Ok(control.read(read).await??)
}

/// Lets the current volumes of a set overwrite the standbys that hold other data.
fn overwrite(state: &State, name: &str) -> Result<Change<()>, Refusal> {
    let observed = observe(state);
    let set = set_of(state, &observed, name)?;
    if let Some(loss) = set.loss(state, &observed) {
        return Err(Refusal::first(format!("volume {name}: {loss}")));
    }
    let changed = set.volumes(&observed).filter_map(|volume| {
        let (id, mut changed) = (set.id(volume), volume.clone());
        for standby in changed.standbys.iter_mut().filter(|own| own.is_held(id)) {
            (standby.follows, standby.is_outdated) = (id, true);
            standby.trouble.clear();
        }
        (changed != *volume).then(|| put(changed))
    });
    Ok(Change {
        ops: changed.collect(),
        answer: (),
    })
}

/// Runs a round, and returns the time of its instant. `report` gets the totals so far.
pub(super) async fn pull(
    control: &Control,
    to: &Node,
    round: StandbyRound,
    mut report: impl FnMut(&PullProgress),
) -> Result<Timestamp, Status> {
    let (mut client, failed) = (data_client(control, to), failed_on(to));
    let mut reports = client.pull_standby(round).await.map_err(&failed)?;
    loop {
        let progress = reports.get_mut().message().await.map_err(&failed)?;
        let interrupted = || failed(Status::unavailable("the transfer was interrupted"));
        let progress = progress.ok_or_else(interrupted)?;
        report(&progress);
        if progress.is_done {
            return Ok(Timestamp(progress.taken_at));
        }
    }
}

pub(super) async fn change(
    control: &Control,
    node: &Node,
    change: StandbyChange,
) -> Result<(), Status> {
    let changed = data_client(control, node).change_standby(change).await;
    changed.map(drop).map_err(failed_on(node))
}

/// Makes a node's standbys the new copies of a move, if they have this instant.
pub(super) async fn activate(
    control: &Control,
    node: &Node,
    copies: &[CopyName],
    taken_at: Timestamp,
) -> Result<(), Status> {
    for copy in copies {
        let request = StandbyChange {
            name: copy.name.clone(),
            action: Action::Activate.into(),
            id: Some(copy.id.clone()),
            taken_at: taken_at.0,
        };
        change(control, node, request).await?;
    }
    Ok(())
}
