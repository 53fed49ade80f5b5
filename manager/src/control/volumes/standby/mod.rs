//! Requests about standby copies. `stop` hands volumes over before their node shuts down.

pub(in crate::control) mod stop;

use super::moves;
use crate::control::{Change, Control};
use crate::jobs::standbys::promotion::{self, set_of};
use api::model::{Command, CopyKind, Cure, DataCopy, Doubt, Failover, NodeId, Ranking, data_title};
use api::proto::{
    MoveStatus, PromoteVolumeRequest, SyncVolumeReply, SyncVolumeRequest, VolumePlace,
};
use api::state::State;
use planner::findings::standbys::why_no_rounds;
use planner::lookup;
use planner::lookup::volume as find;
use planner::refusal::Refusal;
use scheduler::volumes::standby::{promote::Request, work};
use scheduler::volumes::{observe, put};
use std::time::Duration;
use tonic::Status;

/// Time in which a scheduling pass chooses the standbys.
const ASSIGN_BOUND: Duration = Duration::from_secs(2);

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
        let ranking = control
            .read(|state| candidates(control, state, &name, node))
            .await??;
        let choices = ranking.copies.iter();
        let choices = choices.map(|copy| choice(copy, &name, request.force));
        control.settle(&ranking.to_message(&data_title(&name)), choices.collect())?;
        let request = Request {
            failover: Failover::Manual,
            node,
            is_forced: request.force,
        };
        promotion::begin(control, Some(&control.principal), &name, request).await?;
    }
    let place = VolumePlace {
        name,
        ..VolumePlace::default()
    };
    moves::get(control, place).await
}

/// Returns the copies of a volume, with a doubt if the standby that a promotion would take isn't of its present data.
fn candidates(
    control: &Control,
    state: &State,
    name: &str,
    node: Option<NodeId>,
) -> Result<Ranking, Refusal> {
    let observed = observe(state);
    let (set, volume) = (set_of(state, &observed, name)?, find(&observed, name)?);
    let Some(home) = volume.copy_on(set.home) else {
        return Ok(Ranking::default());
    };
    let copies = control.standbys.ranked(state, volume, home).copies;
    let named = node
        .and_then(|id| volume.standby_on(id))
        .map(|it| &it.hostname);
    let taken = copies
        .iter()
        .find(|it| it.kind == CopyKind::Standby && named.is_none_or(|name| it.hostname == *name));
    let doubt = taken
        .filter(|it| it.is_replaced(&volume.line(home)))
        .map(|_| Doubt::Replaced);
    Ok(Ranking {
        rivals: copies.len().saturating_sub(1),
        copies,
        doubt,
    })
}

/// Returns a copy as a choice in a refused promotion. The command for a standby answers the question that it would raise again.
fn choice(copy: &DataCopy, name: &str, is_forced: bool) -> Cure {
    let command = match copy.kind {
        CopyKind::Standby => Command::volume_promote_anyway(is_forced, &copy.hostname, name),
        CopyKind::Snapshot | CopyKind::Dump | CopyKind::Aside => copy.command(name),
    };
    copy.choice(command, rpc::now())
}

pub async fn sync(
    control: &Control,
    request: SyncVolumeRequest,
) -> Result<SyncVolumeReply, Status> {
    let name = &request.name;
    if request.start && request.overwrite {
        control.change(|state, _| overwrite(state, name)).await?;
        // A spare standby gets rounds only after a scheduling pass.
        control
            .wait_until(ASSIGN_BOUND, |state| {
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
            let reason = why_no_rounds(state, &observed, &set);
            return Err(Refusal::first(reason.after(format_args!("volume {name} "))));
        }
        if request.start {
            control.standbys.request(set.name());
        }
        let volume = find(&observed, name)?;
        let standbys = targets.iter().filter_map(|node| volume.standby_on(*node));
        let row = |standby| {
            planner::standbys::row(&control.standbys.results(), volume, set.home, standby, now)
        };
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
