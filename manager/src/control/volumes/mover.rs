//! Carries out the steps of moves that need the nodes: the rounds of copying, and the deletion of the copy that is left.
//!
//! The state says which jobs are due. A job is cancelled when it no longer is, and each can be repeated, so a new leader
//! starts them again.

use super::{address, changed, data_client, failed_on, standby, wait_for_report, wait_until};
use crate::control::{Change, Control};
use api::convert::id_bytes;
use api::model::{CopyId, CopyState, MoveStep, Node, NodeId, NodeState, VolumeMove};
use api::proto::agent_client::AgentClient;
use api::proto::standby_change::Action;
use api::proto::{AgentVolumesRequest, CopyName, MoveStatus, PullProgress, PullVolumeRequest};
use api::state::{Event, State};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use scheduler::volumes::standby::work::{self, Removal};
use scheduler::volumes::{moves, observe, put};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// Maximum number of rounds while the services run.
const ROUNDS_MAX: usize = 5;
/// Length of a round after which another one wouldn't shorten the stop much.
const SHORT_ROUND: Duration = Duration::from_millis(200);
/// Time without progress after which a move is undone, while its services run. Long enough for a reboot.
const PATIENCE_RUNNING: Duration = Duration::from_secs(300);
/// The same while they are stopped.
const PATIENCE_STOPPED: Duration = Duration::from_secs(10);
/// Time for which the old copy waits for the tasks to run with the new one.
const START_BOUND: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(500);
/// Number of moves whose progress is kept.
const PROGRESS_MAX: usize = 256;

/// Progress of the last moves. Only the leader has it.
#[derive(Default)]
pub(crate) struct MoveProgress(Mutex<VecDeque<(CopyId, MoveStatus)>>);

impl MoveProgress {
    pub fn of(&self, id: CopyId) -> MoveStatus {
        self.update(id, |status| status.clone())
    }

    fn update<T>(&self, id: CopyId, change: impl FnOnce(&mut MoveStatus) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = all
            .iter()
            .position(|(known, _)| *known == id)
            .unwrap_or_else(|| {
                all.push_front((id, MoveStatus::default()));
                all.truncate(PROGRESS_MAX);
                0
            });
        change(&mut all[at].1)
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    /// The rounds of a move's step.
    Copy(CopyId, MoveStep),
    /// The deletion of an obsolete copy.
    Discard(String, NodeId, CopyId),
}

fn due(state: &State) -> BTreeSet<Job> {
    let is_ready = |id| {
        state
            .nodes()
            .get(&id)
            .is_some_and(|node| node.status.state == NodeState::Ready)
    };
    let mut jobs = BTreeSet::new();
    for volume in state.volumes().values() {
        let moving = volume
            .moving()
            .filter(|moving| moving.step != MoveStep::Stopping);
        jobs.extend(moving.map(|moving| Job::Copy(moving.id, moving.step)));
        // The source stays while the target, which has taken over, is lost.
        let done = volume
            .last_move
            .as_ref()
            .filter(|last| last.step == MoveStep::Done);
        let target = done.and_then(|last| volume.copy_on(last.to));
        if target.is_none_or(|copy| copy.state != CopyState::Missing && is_ready(copy.node)) {
            let obsolete = volume
                .copies
                .iter()
                .filter(|copy| copy.state == CopyState::Obsolete && is_ready(copy.node));
            jobs.extend(
                obsolete.filter_map(|copy| {
                    Some(Job::Discard(volume.name.clone(), copy.node, copy.id?))
                }),
            );
        }
    }
    jobs
}

/// Runs until it is dropped.
pub(crate) async fn run(control: &Control) {
    let mut watcher = control.local.handle.watch();
    let (mut started, mut running) = (BTreeMap::new(), FuturesUnordered::new());
    loop {
        let due = control.local.handle.read(due);
        started.retain(|job, _| due.contains(job));
        for job in due {
            started.entry(job.clone()).or_insert_with(|| {
                let cancel = CancellationToken::new();
                running.push(
                    cancel
                        .clone()
                        .run_until_cancelled_owned(perform(control, job)),
                );
                cancel.drop_guard()
            });
        }
        tokio::select! {
            is_open = changed(&mut watcher, |event| matches!(event, Event::Volume(..) | Event::Node(..))) => {
                if !is_open {
                    return;
                }
            }
            Some(_) = running.next() => {}
        }
    }
}

async fn perform(control: &Control, job: Job) {
    match job {
        Job::Copy(id, step) => copy(control, id, step).await,
        Job::Discard(name, node, id) => {
            while let Err(status) = discard(control, &name, node, id).await {
                tracing::warn!(
                    volume = name,
                    reason = status.message(),
                    "can't delete the copy that a move has left"
                );
                sleep(RETRY * 10).await;
            }
        }
    }
}

/// Repeats a step until the state leaves it, or undoes the move.
async fn copy(control: &Control, id: CopyId, step: MoveStep) {
    let patience = if step == MoveStep::Copying {
        PATIENCE_RUNNING
    } else {
        PATIENCE_STOPPED
    };
    let mut failing: Option<(Instant, u64)> = None;
    let reason = loop {
        let Err(status) = attempt(control, id, step).await else {
            return;
        };
        let reason = status.message().to_owned();
        let bytes = control.moves.update(id, |progress| {
            progress.trouble.clone_from(&reason);
            progress.bytes
        });
        failing = failing.filter(|(_, before)| *before == bytes || step != MoveStep::Copying);
        let (since, _) = *failing.get_or_insert((Instant::now(), bytes));
        if since.elapsed() > patience
            || matches!(status.code(), Code::FailedPrecondition | Code::NotFound)
        {
            break reason;
        }
        sleep(RETRY).await;
    };
    tracing::warn!(reason, "undoing the move of a volume");
    while enter(control, id, MoveStep::Undone, &reason).await.is_err() {
        sleep(RETRY).await;
    }
}

async fn enter(control: &Control, id: CopyId, step: MoveStep, message: &str) -> Result<(), Status> {
    let ops = |state: &State| {
        moves::enter(&observe(state), id, step, message)
            .into_iter()
            .map(put)
            .collect()
    };
    control
        .change(|state, _| {
            Ok(Change {
                ops: ops(state),
                answer: (),
            })
        })
        .await
}

/// Nodes and new copies of a move.
struct Transfer {
    moving: VolumeMove,
    /// Absent if the node was removed, which only a promotion survives.
    from: Option<Arc<Node>>,
    to: Arc<Node>,
    copies: Vec<CopyName>,
}

impl Transfer {
    fn of(state: &State, id: CopyId) -> Option<Self> {
        let volumes = || {
            state
                .volumes()
                .values()
                .filter(|volume| volume.moving().is_some_and(|moving| moving.id == id))
        };
        let moving = volumes().next()?.moving()?;
        let copies = volumes().map(|volume| {
            Some(CopyName {
                name: volume.name.clone(),
                id: id_bytes(volume.copy_on(moving.to)?.id?.0),
            })
        });
        Some(Self {
            moving: moving.clone(),
            from: state.nodes().get(&moving.from).cloned(),
            to: state.nodes().get(&moving.to)?.clone(),
            copies: copies.collect::<Option<_>>()?,
        })
    }

    /// Copies the images of the running tasks, so that the stop doesn't include that time.
    async fn fetch_images(&self, control: &Control, state: &State) -> Result<(), Status> {
        let mut containers = Vec::new();
        for copy in &self.copies {
            let tasks = moves::tasks_with(state, self.moving.from, &copy.name)
                .filter(|task| task.is_running());
            containers.extend(tasks.filter_map(|task| Some(&state.template(task)?.container)));
        }
        for container in containers {
            let fetched = super::spares::fetch_image(control, &self.to, container).await;
            // A task can pull with credentials that this call doesn't have.
            if container
                .pinned_image
                .as_ref()
                .is_some_and(|pinned| pinned.digest.is_none())
            {
                fetched?;
            }
        }
        Ok(())
    }

    /// Adds the difference between two reports of a round to the move's progress.
    fn count(&self, control: &Control, last: &PullProgress, now: &PullProgress) {
        control.moves.update(self.moving.id, |progress| {
            progress.files = progress
                .files
                .saturating_add(now.files.saturating_sub(last.files));
            progress.bytes = progress
                .bytes
                .saturating_add(now.bytes.saturating_sub(last.bytes));
            if now != last {
                progress.trouble.clear();
            }
        });
    }

    /// Brings the target's standbys up to date. After the last round, they become the volumes.
    async fn standby_round(&self, control: &Control, is_final: bool) -> Result<(), Status> {
        let handle = &control.local.handle;
        let round = handle.read(|state| work::round_of_move(state, &self.moving, is_final));
        let mut last = PullProgress::default();
        let taken_at = standby::pull(control, &self.to, round.ok_or_else(removed)?, |now| {
            self.count(control, &last, now);
            last = *now;
        });
        let taken_at = taken_at.await?;
        match is_final {
            true => standby::activate(control, &self.to, &self.copies, taken_at).await,
            false => Ok(()),
        }
    }

    /// Runs one round for each volume.
    async fn round(&self, control: &Control, is_final: bool) -> Result<(), Status> {
        if let Some(promotion) = &self.moving.promotion {
            return standby::activate(control, &self.to, &self.copies, promotion.taken_at).await;
        }
        if self.moving.uses_standby {
            return self.standby_round(control, is_final).await;
        }
        let from = self.from.as_ref().ok_or_else(removed)?;
        let names = self.copies.iter().map(|copy| copy.name.clone()).collect();
        let mut source = AgentClient::new(control.local.dialer.node(&address(from), from.id));
        let listed = source
            .list_volumes(AgentVolumesRequest {
                names,
                without_sizes: true,
            })
            .await;
        let listed = listed.map_err(failed_on(from))?.into_inner().volumes;
        let (mut target, failed) = (data_client(control, &self.to), failed_on(&self.to));
        for copy in &self.copies {
            let request = PullVolumeRequest {
                copy: Some(copy.clone()),
                source: id_bytes(from.id.0),
                addr: address(from),
                is_final,
                labels: listed
                    .iter()
                    .find(|volume| volume.name == copy.name)
                    .map(|volume| volume.labels.clone())
                    .unwrap_or_default(),
            };
            let mut reports = target
                .pull_volume(request)
                .await
                .map_err(&failed)?
                .into_inner();
            let mut last = PullProgress::default();
            while !last.is_done {
                let now = reports.message().await.map_err(&failed)?;
                let now =
                    now.ok_or_else(|| failed(Status::unavailable("the transfer was interrupted")))?;
                self.count(control, &last, &now);
                last = now;
            }
        }
        Ok(())
    }
}

fn removed() -> Status {
    Status::not_found("one of its nodes was removed")
}

async fn attempt(control: &Control, id: CopyId, step: MoveStep) -> Result<(), Status> {
    let state = control.local.handle.read(State::clone);
    let transfer = Transfer::of(&state, id).ok_or_else(removed)?;
    if step == MoveStep::Finishing {
        transfer.round(control, true).await?;
        // The target's report completes the move.
        return match wait_until(control, PATIENCE_STOPPED, |state| {
            Transfer::of(state, id).is_none()
        })
        .await
        {
            true => Ok(()),
            false => Err(failed_on(&transfer.to)(Status::unavailable(
                "it doesn't report the new copy",
            ))),
        };
    }
    transfer.fetch_images(control, &state).await?;
    drop(state);
    let mut before = Duration::MAX;
    for round in 0..ROUNDS_MAX {
        let start = Instant::now();
        transfer.round(control, false).await?;
        let took = start.elapsed();
        if round == 0 {
            control.moves.update(id, |progress| {
                progress.first_copy_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX)
            });
        }
        if took < SHORT_ROUND || took > before / 2 {
            break;
        }
        before = took;
    }
    enter(control, id, MoveStep::Stopping, "").await
}

/// Returns true unless a slot with this volume is about to run.
fn has_started(state: &State, name: &str) -> bool {
    let slots = state
        .volumes()
        .get(name)
        .into_iter()
        .flat_map(|volume| volume.homes());
    slots
        .into_iter()
        .all(|(slot, _)| match state.find_task(slot) {
            api::state::Lookup::Found(task) => {
                task.is_running() || task.status.state == api::model::TaskState::Complete
            }
            _ => true,
        })
}

async fn discard(control: &Control, name: &str, node: NodeId, id: CopyId) -> Result<(), Status> {
    // The standby of an undone promotion may be needed again at once.
    let is_standby = |state: &State| {
        let volume = state.volumes().get(name);
        volume.and_then(|volume| work::demotion(volume, node)) == Some(Action::Deactivate)
    };
    wait_until(control, START_BOUND, |state| {
        has_started(state, name) || is_standby(state)
    })
    .await;
    // A read with a quorum: a former leader deletes nothing.
    let job = Job::Discard(name.to_owned(), node, id);
    let holder = control
        .read(|state| {
            let demotion = work::demotion(state.volumes().get(name)?, node);
            let holder = state.nodes().get(&node)?;
            due(state)
                .contains(&job)
                .then(|| (holder.clone(), demotion))
        })
        .await?;
    let (holder, demotion) = holder.ok_or_else(|| Status::unavailable("a node is not ready"))?;
    if let Some(action) = demotion {
        let removal = Removal {
            name: name.to_owned(),
            node,
            action,
            id: Some(id),
        };
        standby::change(control, &holder, removal.request()).await?;
    }
    let request = CopyName {
        name: name.to_owned(),
        id: id_bytes(id.0),
    };
    data_client(control, &holder)
        .discard_copy(request)
        .await
        .map_err(failed_on(&holder))?;
    // With an earlier report, the copy would be adopted again.
    if !wait_for_report(control, node, |known| {
        known
            .volume_reports
            .get(name)
            .is_none_or(|report| report.id != id)
    })
    .await
    {
        return Err(Status::unavailable("its node still reports it"));
    }
    let remove = |state: &State, _| {
        let ops = state.volumes().get(name).map(|volume| {
            let mut volume = (**volume).clone();
            volume
                .copies
                .retain(|copy| (copy.id, copy.state) != (Some(id), CopyState::Obsolete));
            put(volume)
        });
        Ok(Change {
            ops: Vec::from_iter(ops),
            answer: (),
        })
    };
    control.change(remove).await
}
