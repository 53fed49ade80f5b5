//! Starts, shows and cancels moves of volumes, and plans the drain of a node.

use crate::control::{Change, Control};
use api::message;
use api::model::{CopyState, EffectKind, MoveStep, NodeId};
use api::proto::{DrainPlan, MoveStatus, PlanDrainRequest, VolumePlace};
use api::state::{Op, State};
use planner::lookup::data_node;
use planner::lookup::volume as find;
use planner::refusal::Refusal;
use planner::volumes::moves::{begin, left_behind};
use planner::{drain, lookup};
use scheduler::volumes::{moves, observe, put};
use tonic::Status;

pub async fn start(control: &Control, place: VolumePlace) -> Result<MoveStatus, Status> {
    control
        .change(|state, _| {
            Ok(Change {
                ops: begin(state, &place, &mut rand::random)?,
                answer: (),
            })
        })
        .await?;
    get(control, place).await
}

pub async fn get(control: &Control, place: VolumePlace) -> Result<MoveStatus, Status> {
    Ok(control
        .read(|state| status(control, state, &place.name))
        .await??)
}

fn status(control: &Control, state: &State, name: &str) -> Result<MoveStatus, Refusal> {
    let observed = observe(state);
    let last = find(&observed, name)?.last_move.as_ref();
    let last = last.ok_or_else(|| Refusal::not_found(format!("volume {name} is not moving")))?;
    let volumes = || {
        observed.volumes.values().filter(|volume| {
            volume
                .last_move
                .as_ref()
                .is_some_and(|own| own.id == last.id)
        })
    };
    let hostname = |id| {
        state
            .nodes()
            .get(&id)
            .map_or_else(|| format!("{id}"), |node| lookup::name(node))
    };
    let holder = if last.step == MoveStep::Done {
        last.to
    } else {
        last.from
    };
    let group = moves::group(state, &observed, name, holder);
    let tasks = state
        .tasks_of_node(last.from)
        .filter(|task| task.is_running() && group.services.contains_key(&*task.service_name));
    // The guard names these files when a move begins.
    let notes = tasks
        .filter(|task| last.promotion.is_some() && !task.status.slot_data.is_empty())
        .map(|task| left_behind(task));
    Ok(MoveStatus {
        state: Some(last.into()),
        volumes: volumes().map(|volume| volume.name.clone()).collect(),
        from: match &last.promotion {
            Some(promotion) => promotion.from.clone(),
            None => hostname(last.from),
        },
        to: hostname(last.to),
        services: group
            .services
            .keys()
            .map(|name| (*name).to_owned())
            .collect(),
        has_obsolete: volumes()
            .flat_map(|volume| &volume.copies)
            .any(|copy| copy.state == CopyState::Obsolete && data_node(state, copy.node).is_ok()),
        notes: notes.collect(),
        ..control.moves.of(last.id)
    })
}

pub async fn cancel(control: &Control, place: VolumePlace) -> Result<MoveStatus, Status> {
    control
        .change(|state, _| {
            let observed = observe(state);
            let moving = find(&observed, &place.name)?.moving();
            let moving = moving.ok_or_else(|| {
                Refusal::first(
                    message!("volume {} is not moving", place.name; "see {command}" => volume_ls()),
                )
            })?;
            let undone = moves::enter(
                &observed,
                moving.id,
                MoveStep::Undone,
                "a user has cancelled it",
            );
            Ok(Change {
                ops: undone.into_iter().map(put).collect(),
                answer: (),
            })
        })
        .await?;
    get(control, place).await
}

pub async fn plan_drain(control: &Control, request: PlanDrainRequest) -> Result<DrainPlan, Status> {
    let state = control.read(State::clone).await?;
    if let Some(worker) = control.worker {
        return before_leaving(control, &state, worker, &request);
    }
    let node = lookup::node(&state, &request.node)?;
    let mut plan = rpc::blocking(|| drain::plan(&state, &node));
    let mut steps = Vec::new();
    if request.with_moves {
        steps.extend(plan.volumes.iter().filter_map(|volume| {
            let place = VolumePlace {
                name: volume.clone(),
                node: String::new(),
                from: node.id.to_string(),
            };
            // A move that can't begin reports its reason when it is tried.
            begin(&state, &place, &mut rand::random).ok()
        }));
    }
    if request.is_dry_run {
        steps.push(drain::ops(&node));
    }
    if request.with_removal {
        steps.push(vec![Op::RemoveNode(node.id)]);
    }
    for ops in steps {
        let effects = control
            .review(&state, ops)?
            .question()
            .unwrap_or_default()
            .effects;
        for effect in effects {
            let known = &mut plan.question.get_or_insert_default().effects;
            if known.iter().all(|other| other.id != effect.id) {
                known.push(effect);
            }
        }
    }
    Ok(plan)
}

/// Answers a worker that is about to leave. It learns only of the repositories in its own folders.
fn before_leaving(
    control: &Control,
    state: &State,
    worker: NodeId,
    request: &PlanDrainRequest,
) -> Result<DrainPlan, Status> {
    if !request.with_removal || request.node != worker.to_string() {
        return Err(Status::permission_denied(
            "this node is a worker: run the command on a manager",
        ));
    }
    let review = control.review(state, vec![Op::RemoveNode(worker)])?;
    let mut question = review.question().unwrap_or_default();
    question
        .effects
        .retain(|effect| EffectKind::NoRepository.is_kind_of(&effect.id));
    Ok(DrainPlan {
        question: (!question.effects.is_empty()).then_some(question),
        ..DrainPlan::default()
    })
}
