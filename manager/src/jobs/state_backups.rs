//! Scheduled backups of the cluster's state, to a folder on the leader's machine or to a repository. The state has results and
//! failures, so that the next leader continues the schedule. A repository also gets a backup after each release.

use super::Work;
use super::state_upload::{self, Series};
use crate::backup::key::Key;
use crate::backup::{Maker, schedule, seal};
use crate::leader::{Change, Leader};
use api::model::{BackupFailure, BackupNote, BackupSchedule, RecordKind, Timestamp};
use api::proto::BackupKdf;
use api::state::{Event, Op, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::{Failure, Outcome};
use planner::jobs::{Due, Next, Rules};
use planner::repositories::find;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

/// The next backup.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Job;

impl Rules for Job {
    // The old files are deleted after the state has the new one.
    const FINISHES: bool = true;

    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let next_at = scheduled_at(state, now)
            .into_iter()
            .chain(schedule::after_release(state, now))
            .min();
        Due {
            next_at: next_at.filter(|at| *at > now),
            ..Due::new((next_at == Some(now)).then_some(Self))
        }
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(1_000)
    }
}

fn scheduled_at(state: &State, now: Timestamp) -> Option<Timestamp> {
    schedule::next(&state.cluster()?.recovery, now)
}

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        match event {
            Event::Record(key, ..) => matches!(
                key.kind,
                RecordKind::Release | RecordKind::Timeline | RecordKind::RemovedStack
            ),
            other => matches!(other, Event::Cluster(..) | Event::Volume(..)),
        }
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let schedule = state.cluster().and_then(|it| it.recovery.schedule.clone());
        let schedule = schedule.ok_or_else(Failure::outdated)?;
        let to = (!schedule.repository.is_empty()).then(|| find(&state, &schedule.repository));
        let now = rpc::now();
        let series = if to.is_none() || scheduled_at(&state, now) == Some(now) {
            Series::Scheduled {
                keep: schedule.keep,
            }
        } else {
            Series::AfterRelease
        };
        drop(state);
        let made = match to {
            None => make(leader, &schedule).await,
            Some(to) => {
                let saved = async { state_upload::save(leader, &*to?, series, drop).await };
                let saved = saved.await.map(|(note, _)| note);
                saved.map_err(|status| status.message().to_owned())
            }
        };
        let made = made.map_err(|why| {
            tracing::error!(%why, "the scheduled backup was not made");
            let (at, node) = (rpc::now(), leader.local.id);
            BackupFailure { at, node, why }
        });
        match leader
            .change_by(None, |it, _| Ok(record(it, series, &made)))
            .await
        {
            Ok(gone) => remove(gone).await,
            Err(error) => tracing::warn!(%error, "the backup could not be recorded"),
        }
        Ok(())
    }
}

/// Returns the change that records a result, with the files that the schedule doesn't keep.
fn record(
    state: &State,
    series: Series,
    made: &Result<BackupNote, BackupFailure>,
) -> Change<Vec<String>> {
    let mut gone = Vec::new();
    let ops = Vec::from_iter(state.cluster().map(|cluster| {
        let mut changed = (**cluster).clone();
        if let (Ok(note), Series::AfterRelease) = (made, series) {
            changed.recovery.after_release = Some(note.clone());
        } else if let Ok(note) = made {
            let is_node = |id| state.nodes().contains_key(&id);
            (changed.recovery.made, gone) =
                schedule::keep(&cluster.recovery, note.clone(), is_node);
        }
        changed.recovery.failure = made.clone().err();
        Op::UpdateCluster {
            at_revision: cluster.meta.revision,
            cluster: Box::new(changed),
        }
    }));
    Change { ops, answer: gone }
}

async fn make(leader: &Leader, schedule: &BackupSchedule) -> Result<BackupNote, String> {
    let _one_at_a_time = leader.backups.lock().await;
    let maker = Maker::read(&leader.local.handle, leader.local.id).await;
    let maker = Arc::new(maker.map_err(|e| e.to_string())?);
    let mut key = Key::default();
    let given = schedule.key.get(..key.len());
    key.copy_from_slice(given.ok_or("its key is damaged; set the schedule again")?);
    let kdf = BackupKdf {
        salt: schedule.salt.clone().into(),
        memory_kib: schedule.memory_kib,
        passes: schedule.passes,
        lanes: schedule.lanes,
    };
    let (sealing, with) = (maker.clone(), key.clone());
    let sealed = support::task::spawn_blocking(move || sealing.seal_with(kdf, &with)).await;
    let file = sealed
        .map_err(|e| e.to_string())?
        .map_err(|e| e.to_string())?;
    let opened = seal::open_with(&file, &key).map_err(|e| e.to_string())?;
    let verified = maker.verify(opened, &leader.scratch).await;
    let header = verified.map_err(|e| e.to_string())?;
    let cluster = maker.tables.cluster.as_ref();
    let cluster = cluster.map(|c| c.id.to_string()).unwrap_or_default();
    let name = schedule::file_name(&cluster, maker.at);
    let path = Path::new(&schedule.dir).join(name);
    let bytes = file.len() as u64;
    let target = path.clone();
    support::task::spawn_blocking(move || write(&target, &file))
        .await
        .map_err(|e| e.to_string())?
        .map_err(|e| format!("can't write {}: {e}", path.display()))?;
    tracing::info!(path = %path.display(), revision = header.revision, "backup made");
    Ok(BackupNote {
        at: maker.at,
        node: leader.local.id,
        path: path.display().to_string(),
        bytes,
        revision: header.revision,
        repository: String::new(),
        warning: String::new(),
    })
}

async fn remove(paths: Vec<String>) {
    for path in paths {
        match tokio::fs::remove_file(&path).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path, %error, "an old backup can't be removed");
            }
            _ => tracing::info!(path, "an old backup was removed"),
        }
    }
}

/// Writes the file atomically, after reading it back.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("/"));
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    support::atomic_file::Options::DURABLE
        .mode(0o600)
        .read_back()
        .write(path, bytes)
}
