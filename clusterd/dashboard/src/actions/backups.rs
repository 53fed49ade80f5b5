//! Backups that users have started in this manager's dashboard.
//!
//! A backup ends when its caller closes the stream. So a task of the daemon holds the stream, not the browser's request.

use crate::session::{Client, reason};
use crate::view::parts::{self, Tone};
use crate::view::text;
use api::Streaming;
use api::model::{Timestamp, short_snapshot};
use api::proto::{BackUpVolumeRequest, RepositoryReport};
use maud::{Markup, html};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{oneshot, watch};
use tonic::Status;

/// Backups in the list. A new one replaces the oldest that has ended.
const BACKUPS_MAX: usize = 16;
/// Milliseconds for which the list shows a result.
const RESULT_MS: u64 = 3_600_000;

#[derive(Clone, Default)]
pub(crate) struct Backups(Arc<Mutex<Vec<Backup>>>);

struct Backup {
    volume: String,
    started_at: Timestamp,
    progress: watch::Receiver<Progress>,
}

enum Progress {
    Running(String),
    Ended(Timestamp, Result<String, String>),
}

impl Backup {
    fn ended_at(&self) -> Option<Timestamp> {
        match *self.progress.borrow() {
            Progress::Running(_) => None,
            Progress::Ended(at, _) => Some(at),
        }
    }
}

impl Backups {
    /// Returns the list without old results.
    fn list(&self) -> MutexGuard<'_, Vec<Backup>> {
        let mut list = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        list.retain(|backup| {
            backup
                .ended_at()
                .is_none_or(|at| rpc::now().since_ms(at) < RESULT_MS)
        });
        list
    }

    fn add(&self, volume: &str) -> Result<watch::Sender<Progress>, Status> {
        let mut list = self.list();
        if list.len() >= BACKUPS_MAX {
            let ended = list.iter().position(|backup| backup.ended_at().is_some());
            list.remove(ended.ok_or_else(|| {
                Status::resource_exhausted(format!(
                    "{BACKUPS_MAX} backups are running; wait for one to end"
                ))
            })?);
        }
        let (report, progress) = watch::channel(Progress::Running("starting".into()));
        list.push(Backup {
            volume: volume.to_owned(),
            started_at: rpc::now(),
            progress,
        });
        Ok(report)
    }

    /// Returns when the leader has accepted the backup. It continues if this future is dropped.
    pub(super) async fn start(
        &self,
        mut client: Client,
        volume: &str,
        request: BackUpVolumeRequest,
    ) -> Result<(), Status> {
        let (backups, volume) = (self.clone(), volume.to_owned());
        let (accept, accepted) = oneshot::channel();
        tokio::spawn(async move {
            // Listed only once it is accepted, so that a refused user leaves no entry.
            let opened = client.back_up_volume(request).await;
            // The browser's request may have ended, so sending may fail.
            match opened.and_then(|reports| Ok((reports.into_inner(), backups.add(&volume)?))) {
                Err(status) => drop(accept.send(Err(status))),
                Ok((reports, progress)) => {
                    let _ = accept.send(Ok(()));
                    let result = follow(reports, &progress).await;
                    let result = result.map_err(|status| reason(&status).to_owned());
                    progress.send_replace(Progress::Ended(rpc::now(), result));
                }
            }
        });
        accepted
            .await
            .unwrap_or_else(|_| Err(Status::unavailable("clusterd is stopping")))
    }

    /// Returns a card with the backups, the newest first; nothing without any.
    pub fn card(&self) -> Markup {
        let list = self.list();
        if list.is_empty() {
            return html! {};
        }
        let rows = html! { @for backup in list.iter().rev() { (row(backup)) } };
        parts::card(
            "backups",
            "Backups started here",
            &parts::table(&["Volume", "State", "Started", "Progress"], &rows),
        )
    }
}

fn row(backup: &Backup) -> Markup {
    let progress = backup.progress.borrow();
    let (tone, word, message) = match &*progress {
        Progress::Running(message) => (Tone::Busy, "running", message),
        Progress::Ended(_, Ok(message)) => (Tone::Good, "saved", message),
        Progress::Ended(_, Err(message)) => (Tone::Bad, "failed", message),
    };
    html! {
        tr {
            td { strong { (backup.volume) } }
            td { (parts::badge(tone, word)) }
            td { (text::ago(backup.started_at.0)) }
            td.reason { (parts::prose(message)) }
        }
    }
}

/// Reads the reports to their end, and returns the result as text.
async fn follow(
    mut reports: Streaming<RepositoryReport>,
    progress: &watch::Sender<Progress>,
) -> Result<String, Status> {
    let mut saved = None;
    while let Some(report) = reports.message().await? {
        progress.send_replace(Progress::Running(format!(
            "{}: {}",
            report.activity,
            text::bytes(report.bytes)
        )));
        saved = report.saved.or(saved);
    }
    let saved = saved.ok_or_else(|| Status::aborted("the backup was interrupted"))?;
    let snapshot = saved.snapshot.unwrap_or_default();
    let result = format!(
        "snapshot {} in {}: {}, {} new",
        short_snapshot(&snapshot.id),
        saved.repository,
        text::bytes(snapshot.bytes),
        text::bytes(snapshot.bytes_added)
    );
    let lines = std::iter::once(result)
        .chain(saved.warnings)
        .chain(saved.notes);
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_bounded_and_keeps_running_backups() {
        let backups = Backups::default();
        let running: Vec<_> = (0..BACKUPS_MAX)
            .map(|n| backups.add(&format!("v{n}")).unwrap())
            .collect();
        assert!(backups.add("more").is_err());
        running[3].send_replace(Progress::Ended(rpc::now(), Ok(String::new())));
        assert!(backups.add("more").is_ok());
        assert!(backups.list().iter().all(|backup| backup.volume != "v3"));
        running[4].send_replace(Progress::Ended(Timestamp(1), Ok(String::new())));
        assert_eq!(backups.list().len(), BACKUPS_MAX - 1);
    }
}
