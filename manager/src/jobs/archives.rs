//! Gives nodes the repositories for the archives of their databases, and stores their reports.

use super::Work;
use crate::leader::Leader;
use crate::leader::repositories::Session;
use api::convert::id_bytes;
use api::model::{
    CopyId, LEVEL_0_6, LogArchive, NodeId, NodeState, ServiceId, Timestamp, is_folder,
};
use api::proto::{ArchiveRequest, FlushArchiveRequest};
use api::state::{Event, State};
use api::text::printable;
use planner::jobs::agenda::History;
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::{Due, Next, Rules};
use planner::repositories::{check_archives, cluster_of, find, holder};
use scheduler::volumes::{archives, backups, observe, put};
use std::time::Duration;

const RETRY_MS: u64 = 1_000;

/// The archive of a volume on a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    volume: String,
    node: NodeId,
    writers: Vec<ServiceId>,
    every_ms: Option<u64>,
    /// Line of the data, and name and revision of the repository. `None` removes the replication slot.
    wanted: Option<(CopyId, String, u64)>,
}

impl Rules for Job {
    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let mut records = state.volumes().values().flat_map(|volume| &volume.backups);
        if !state.all_policies().any(|(_, policy)| policy.is_archived())
            && records.all(|record| record.archive.is_none())
        {
            return Due {
                is_used: false,
                ..Due::new([])
            };
        }
        let (observed, mut jobs) = (observe(state), Vec::new());
        let scheduled = backups::scheduled(state, &observed, now);
        for (name, volume) in &observed.volumes {
            for (copy, on) in backups::current_copies(&observed, volume) {
                let own = scheduled
                    .iter()
                    .find(|own| own.node == on.node && own.volume.name == *name);
                let wanted = own
                    .filter(|own| own.policy.point_in_time_ms.is_some())
                    .and_then(|own| {
                        let repository =
                            state.repositories().get(own.policy.repository.as_str())?;
                        Some((
                            volume.line(on).start.line?,
                            repository.name.clone(),
                            repository.meta.revision,
                        ))
                    });
                let has_slot = volume
                    .backups_of(&copy)
                    .is_some_and(|record| record.archive.is_some());
                let is_up = state
                    .nodes()
                    .get(&on.node)
                    .is_some_and(|node| node.status.state != NodeState::Down);
                // The line of a new volume is known once its node has reported it.
                if (wanted.is_some() || has_slot) && is_up && (on.id.is_some() || is_folder(name)) {
                    let writers = Vec::from_iter(
                        archives::services(&observed, name)
                            .iter()
                            .map(|service| service.id),
                    );
                    jobs.extend((!writers.is_empty()).then(|| Self {
                        volume: name.clone(),
                        node: on.node,
                        writers,
                        wanted,
                        every_ms: own.and_then(|own| own.policy.options.archive_every_ms),
                    }));
                }
            }
        }
        Due::new(jobs)
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(RETRY_MS)
    }
}

impl Work for Job {
    const SETTLE_MS: u64 = 200;

    fn matters(event: &Event, is_used: bool) -> bool {
        planner::jobs::backups::Job::matters(event, is_used)
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let mut request = ArchiveRequest {
            cluster: cluster_of(&state),
            name: self.volume.clone(),
            writers: Vec::from_iter(self.writers.iter().map(|id| id_bytes(id.0))),
            every_ms: self.every_ms,
            ..ArchiveRequest::default()
        };
        let Some((line, name, _)) = &self.wanted else {
            let records = state
                .volumes()
                .get(self.volume.as_str())
                .map(|volume| &volume.backups);
            let known = records
                .into_iter()
                .flatten()
                .find_map(|record| record.archive.clone())
                .unwrap_or_default();
            drop(state);
            let left = match Session::without_repository(leader, self.node)?
                .client
                .end_archive(request)
                .await
                .map_err(Failure::from)
            {
                Ok(_) => None,
                Err(failure) if failure.cause == Cause::Refused => Some(LogArchive {
                    trouble: failure.text.printable(1_000),
                    ..known
                }),
                Err(failure) => return Err(failure),
            };
            return self.store(leader, left).await;
        };
        let repository = find(&state, name)?;
        let new = LogArchive {
            line: Some(*line),
            repository: name.clone(),
            ..LogArchive::default()
        };
        let volume = state.volumes().get(self.volume.as_str());
        let known = volume
            .and_then(|volume| archives::of(&state, volume, volume.copy_on(self.node)?))
            .unwrap_or(&new)
            .clone();
        let nodes = repository.node.into_iter().chain([self.node]);
        if let Err(refusal) =
            holder(&state, &repository).and_then(|_| check_archives(&state, nodes))
        {
            return self
                .store(
                    leader,
                    Some(LogArchive {
                        trouble: refusal.text,
                        ..known
                    }),
                )
                .await;
        }
        let has_details = state.level() >= LEVEL_0_6;
        drop(state);
        let mut session = Session::on(leader, &repository, self.node).await?;
        (request.access, request.known) = (session.access.take(), Some((&known).into()));
        let mut reports = session.client.archive(request).await?.into_inner();
        loop {
            let report = tokio::select! {
                report = reports.message() => report?,
                () = session.loan_ended() => None,
            };
            let report: LogArchive = report
                .and_then(|report| report.try_into().ok())
                .ok_or_else(Failure::outdated)?;
            let mut checked = LogArchive {
                line: new.line,
                repository: name.clone(),
                id: report
                    .id
                    .chars()
                    .filter(char::is_ascii_hexdigit)
                    .take(64)
                    .collect(),
                base: format!("{:.64}", printable(&report.base)),
                trouble: report.trouble.printable(1_000),
                warnings: report
                    .warnings
                    .iter()
                    .take(2)
                    .map(|text| format!("{:.1000}", printable(text)))
                    .collect(),
                ..report
            };
            if !has_details {
                checked.is_emptied = false;
                checked.warnings.clear();
            }
            self.store(leader, Some(checked)).await?;
            tokio::time::sleep(Duration::from_millis(Self::SETTLE_MS)).await;
        }
    }
}

impl Job {
    async fn store(&self, leader: &Leader, report: Option<LogArchive>) -> Outcome {
        let note = |state: &State, now| {
            Vec::from_iter(
                archives::note(
                    &observe(state),
                    (&self.volume, self.node),
                    report.as_ref(),
                    now,
                )
                .map(put),
            )
        };
        Ok(leader.commit(note).await?)
    }
}

/// Lets a node upload a volume's log. Returns the time up to which the archive is complete, unless that fails or takes too long.
pub(crate) async fn flush(
    leader: &Leader,
    node: NodeId,
    request: FlushArchiveRequest,
    bound: Duration,
) -> Option<Timestamp> {
    let mut session = Session::without_repository(leader, node).ok()?;
    let flushed = tokio::time::timeout(bound, session.client.flush_archive(request)).await;
    Some(Timestamp(flushed.ok()?.ok()?.into_inner().at))
}

/// Brings the archives of a volume up to date, or all if the name is empty, and lets their nodes look for gaps.
pub(crate) async fn refresh(leader: &Leader, name: &str) {
    let mut jobs = leader
        .local
        .handle
        .read(|state| Job::due(state, rpc::now()).jobs);
    jobs.retain(|job| name.is_empty() || job.volume == name);
    let calls = jobs.into_iter().map(|job| {
        flush(
            leader,
            job.node,
            FlushArchiveRequest {
                name: job.volume,
                examine: true,
            },
            Duration::from_secs(5),
        )
    });
    futures_util::future::join_all(calls).await;
}
