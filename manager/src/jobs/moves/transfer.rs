//! Copies the volumes of a move to their new node.

use crate::jobs::spares;
use crate::jobs::standbys::calls;
use crate::leader::{Leader, address, failed_on};
use api::convert::id_bytes;
use api::model::{CopyId, MoveStep, Node, VolumeMove};
use api::proto::agent_client::AgentClient;
use api::proto::{AgentVolumesRequest, CopyName, PullProgress, PullVolumeRequest};
use api::state::State;
use planner::jobs::failure::Outcome;
use planner::jobs::moves::PATIENCE_STOPPED_MS;
use scheduler::volumes::moves;
use scheduler::volumes::standby::work;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// Maximum number of rounds while the services run.
const ROUNDS_MAX: usize = 5;
/// Length of a round after which another one wouldn't shorten the stop much.
const SHORT_ROUND: Duration = Duration::from_millis(200);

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
    async fn fetch_images(&self, leader: &Leader, state: &State) -> Result<(), Status> {
        let mut containers = Vec::new();
        for copy in &self.copies {
            let tasks = moves::tasks_with(state, self.moving.from, &copy.name)
                .filter(|task| task.is_running());
            containers.extend(tasks.filter_map(|task| Some(&state.template(task)?.container)));
        }
        for container in containers {
            let fetched = spares::fetch_image(leader, &self.to, container).await;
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
    fn count(&self, leader: &Leader, last: &PullProgress, now: &PullProgress) {
        leader.moves.update(self.moving.id, |progress| {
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
    async fn standby_round(&self, leader: &Leader, is_final: bool) -> Result<(), Status> {
        let handle = &leader.local.handle;
        let round = handle.read(|state| work::round_of_move(state, &self.moving, is_final));
        let mut last = PullProgress::default();
        let taken_at = calls::pull(leader, &self.to, round.ok_or_else(removed)?, |now| {
            self.count(leader, &last, now);
            last = *now;
        });
        let taken_at = taken_at.await?;
        match is_final {
            true => calls::activate(leader, &self.to, &self.copies, taken_at).await,
            false => Ok(()),
        }
    }

    /// Runs one round for each volume.
    async fn round(&self, leader: &Leader, is_final: bool) -> Result<(), Status> {
        if let Some(promotion) = &self.moving.promotion {
            // A user who forces a promotion beside the living volume wants the older copy.
            if !promotion.is_forced {
                futures_util::future::join_all(
                    self.copies
                        .iter()
                        .map(|copy| super::catch_up::run(leader, &self.moving, &copy.name)),
                )
                .await;
            }
            return calls::activate(leader, &self.to, &self.copies, promotion.taken_at).await;
        }
        if self.moving.uses_standby {
            return self.standby_round(leader, is_final).await;
        }
        let from = self.from.as_ref().ok_or_else(removed)?;
        let names = self.copies.iter().map(|copy| copy.name.clone()).collect();
        let mut source = AgentClient::new(leader.local.dialer.node(&address(from), from.id));
        let listed = source
            .list_volumes(AgentVolumesRequest {
                names,
                without_sizes: true,
                in_bin: false,
            })
            .await;
        let listed = listed.map_err(failed_on(from))?.into_inner().volumes;
        let (mut target, failed) = (leader.data_client(&self.to), failed_on(&self.to));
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
                self.count(leader, &last, &now);
                last = now;
            }
        }
        Ok(())
    }
}

fn removed() -> Status {
    Status::not_found("one of its nodes was removed")
}

/// Runs the rounds of a step.
pub(super) async fn run(leader: &Leader, state: State, id: CopyId, step: MoveStep) -> Outcome {
    let transfer = Transfer::of(&state, id).ok_or_else(removed)?;
    if step == MoveStep::Finishing {
        transfer.round(leader, true).await?;
        return match leader
            .wait_until(Duration::from_millis(PATIENCE_STOPPED_MS), |state| {
                Transfer::of(state, id).is_none()
            })
            .await
        {
            true => Ok(()),
            false => Err(failed_on(&transfer.to)(Status::unavailable(
                "it doesn't report the new copy",
            ))
            .into()),
        };
    }
    transfer.fetch_images(leader, &state).await?;
    drop(state);
    let mut before = Duration::MAX;
    for round in 0..ROUNDS_MAX {
        let start = Instant::now();
        transfer.round(leader, false).await?;
        let took = start.elapsed();
        if round == 0 {
            leader.moves.update(id, |progress| {
                progress.first_copy_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX)
            });
        }
        if took < SHORT_ROUND || took > before / 2 {
            break;
        }
        before = took;
    }
    Ok(())
}
