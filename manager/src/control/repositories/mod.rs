//! Repositories, and the backups and restores of volumes. The nodes do the work, and `scheduler::volumes` decides.
//!
//! - Calls: `objects` (create, update, list, remove), `upkeep` (check, prune), `backup`, `snapshots` and `restore`. For the whole
//!   cluster: `resume`.
//! - Pure: `restore_plan` chooses snapshot, copies and node, and `put_back` copies that were set aside.
//! - `point_in_time` chooses the bases from which databases return to a time.

pub(super) mod backup;
pub(super) mod objects;
pub(super) mod point_in_time;
pub(super) mod put_back;
pub(super) mod restore;
pub(super) mod restore_plan;
pub(super) mod resume;
pub(super) mod snapshots;
#[cfg(test)]
mod tests;
pub(super) mod upkeep;

use super::Control;
use crate::ReplyStream;
use crate::leader::repositories::find;
use crate::refusal::Refusal;
use api::message;
use api::model::Repository;
use api::proto::RepositoryReport;
use api::state::State;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Returns the repository that the user has named, or else that of the volume's policy or last backup, or the only one.
pub(super) fn repository_for(
    state: &State,
    named: &str,
    volume: &str,
    option: &str,
) -> Result<Arc<Repository>, Refusal> {
    if !named.is_empty() {
        return find(state, named);
    }
    let policy = scheduler::volumes::policies(state).remove(volume);
    let of_policy = policy.and_then(|it| Some(&it.backup.as_ref()?.repository));
    let records = state.volumes().get(volume).into_iter();
    let mut backups = records.flat_map(|it| &it.backups);
    let of_last = backups.find_map(|record| Some(&record.last.as_ref()?.repository));
    let all = state.repositories();
    let known = of_policy.or(of_last).and_then(|it| all.get(it.as_str()));
    let only = all.values().next().filter(|_| all.len() == 1);
    known.or(only).cloned().ok_or_else(|| {
        Refusal::first(match all.is_empty() {
            true => message!("the cluster has no repository"; "run {command}" => any_repository_create()),
            false => message!("choose a repository with {option}"; "see {command}" => repository_ls()),
        })
    })
}

/// Receiver of the progress of [`reported`] work.
type Show = Box<dyn FnMut(RepositoryReport) + Send>;

/// Runs work until its caller disconnects, and returns its progress and its last report.
fn reported<F>(control: &Control, work: impl FnOnce(Show) -> F) -> ReplyStream<RepositoryReport>
where
    F: Future<Output = Result<RepositoryReport, Status>> + Send + 'static,
{
    let (reports, stream) = mpsc::channel(4);
    let progress = reports.clone();
    // A slow caller misses some progress.
    let work = work(Box::new(move |report| drop(progress.try_send(Ok(report)))));
    let stop = control.stop.clone();
    control.tasks.spawn(async move {
        let until_sent = async { drop(reports.send(work.await).await) };
        tokio::select! {
            () = until_sent => {}
            () = reports.closed() => {}
            () = stop.cancelled() => {}
        }
    });
    Box::pin(ReceiverStream::new(stream))
}
