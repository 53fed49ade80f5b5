//! Uploads a database's new log every few seconds. The repository's process reads it, so none passes through the daemon.
//!
//! ```text
//! advance the slot, and read the server's position ─► does the log continue the archive? ─► upload
//!                                                              └─ no: a new slot and archive ──┘
//! ```

use super::server::{Server, Trouble, failed};
use super::slot::{self, Facts};
use super::upkeep::FOLD_WEIGHT;
use super::{Archive, Flush};
use crate::repositories::dump::path_of;
use api::message;
use api::model::Message;
use repository::archive::Span;
use repository::postgres::DataFolder;
use repository::{LastPiece, Ship};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

pub(super) const INTERVAL: Duration = Duration::from_secs(3);
/// Time without a complete upload after which the archive counts as late.
const LATE: Duration = Duration::from_secs(30);
/// Time between the empty pieces of an idle database.
const IDLE_MS: i64 = 300_000;
/// Amount of log after which the slot advances, also while more is waiting.
const ROUND_BYTES: u64 = 256 << 20;
/// Time for which ended work waits for the shutdown of its database, and the limit of its last upload.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(12);

pub(super) struct Shipper<'a> {
    archive: &'a Archive,
    /// Stays after the server has ended, until the rest of its log is uploaded.
    server: Option<Server>,
    has_answered: bool,
    /// Room on the disk from which the server's limit was computed.
    limited_for: Option<u64>,
    /// Last piece of the archive. Before the first one, an empty span at the slot's position.
    last: Option<Span>,
}

fn spare_bytes(folder: &DataFolder) -> u64 {
    volume_data::spare_bytes(&folder.path()).unwrap_or(u64::MAX)
}

/// Returns true if a log has the bytes with which a piece ends. Files that were replaced by hand have others.
fn continues(folder: &DataFolder, piece: &Span, end: u64) -> bool {
    piece.end <= end
        && rpc::blocking(|| folder.log()?.tail(piece.end)).is_ok_and(|tail| tail == piece.tail)
}

impl<'a> Shipper<'a> {
    pub fn new(archive: &'a Archive) -> Self {
        Self {
            archive,
            server: None,
            has_answered: false,
            limited_for: None,
            last: None,
        }
    }

    /// Runs until it is dropped. It may be dropped at any point: the slot only advances over pieces that are stored.
    pub async fn run(&mut self, mut flushes: mpsc::Receiver<Flush>) {
        let archive = self.archive;
        // The time from which the archive is late, and the last error.
        let delay = watch::Sender::new((Instant::now() + LATE, None));
        let rounds = async {
            let mut waiting: Vec<Flush> = Vec::new();
            loop {
                let next = Instant::now() + INTERVAL;
                let result = self.round(!waiting.is_empty()).await;
                self.has_answered &= result.is_ok();
                match &result {
                    Ok(None) => continue,
                    Ok(Some(_)) => report(archive, Message::default(), false),
                    Err(Trouble::Unsuitable(reason)) => report(archive, reason.clone(), true),
                    Err(_) => {}
                }
                for (flush, at) in waiting.drain(..).zip(result.iter().flatten().cycle()) {
                    let _ = flush.send(*at);
                }
                delay.send_modify(|delay| match result {
                    Err(trouble @ (Trouble::NoData | Trouble::Failed(_))) => {
                        delay.1 = Some(trouble)
                    }
                    _ => *delay = (Instant::now() + LATE, None),
                });
                tokio::select! {
                    () = sleep_until(next) => {}
                    _ = flushes.recv_many(&mut waiting, usize::MAX) => {}
                }
            }
        };
        tokio::select! {
            () = rounds => {}
            () = report_delays(archive, &delay) => {}
        }
    }

    /// Returns the time up to which the archive is complete, or `None` if more log is waiting.
    async fn round(&mut self, is_requested: bool) -> Result<Option<i64>, Trouble> {
        let archive = self.archive;
        if !self.has_answered {
            self.upload_rest().await?;
            let writers = archive.orders.borrow().1.clone();
            let found = Server::find(&archive.node, &archive.name, &writers).await;
            if matches!(found, Err(Trouble::Stopped)) {
                self.upload_rest().await?;
                self.server = None;
            }
            let server = found?;
            if self
                .server
                .as_ref()
                .is_none_or(|known| known.container != server.container)
            {
                self.limited_for = None;
            }
            (self.server, self.has_answered) = (Some(server), true);
        }
        let server = self.server.as_ref().ok_or(Trouble::Stopped)?;
        let mut facts = slot::advance(server, self.last.as_ref()).await?;
        if let Err(unsuitable) = facts.check(server) {
            if facts.has_slots() {
                slot::remove(server).await?;
                self.limited_for = None;
            }
            return Err(unsuitable);
        }
        let room = spare_bytes(&server.folder)
            .saturating_add(facts.held_bytes())
            .max(4 * slot::HELD_BYTES_MIN);
        if self
            .limited_for
            .is_none_or(|known| room < known / 2 || known < room / 2)
        {
            slot::limit(server, room).await?;
            self.limited_for = Some(room);
        }
        let last = match self.continuation(server, &facts).await? {
            Some(last) => last,
            None => {
                slot::create(server, archive.line).await?;
                facts = slot::advance(server, None).await?;
                let slot = facts
                    .slot(archive.line, u64::MAX)
                    .ok_or_else(|| failed("the new replication slot is gone"))?;
                let end = slot.position.unwrap_or_default();
                let tail = rpc::blocking(|| server.folder.log()?.tail(end)).map_err(failed)?;
                Span {
                    archive: slot.archive.clone(),
                    start: end,
                    end,
                    tail,
                    ..Span::default()
                }
            }
        };
        if archive.report.borrow().id != last.archive {
            archive.note(|report| {
                report.broken_at = report.since.take().map(|_| rpc::now()).or(report.broken_at);
                (report.id, report.base) = (last.archive.clone(), String::new());
            });
            archive.examine.notify_one();
        }
        let end = facts.flushed.unwrap_or(last.end);
        let is_due = is_requested
            || last.end < end
            || !(0..IDLE_MS).contains(&facts.now.saturating_sub(last.until));
        self.last = Some(last);
        Ok((!is_due || self.upload(end, facts.now).await?).then_some(facts.now))
    }

    /// Returns the piece that the server's log continues, or `None` if a new archive has to begin.
    async fn continuation(&self, server: &Server, facts: &Facts) -> Result<Option<Span>, Trouble> {
        let slot = facts.slot(self.archive.line, spare_bytes(&server.folder));
        let Some(slot) = slot.filter(|slot| slot.archive != *self.archive.broken.borrow()) else {
            return Ok(None);
        };
        let last = match self
            .last
            .clone()
            .filter(|last| last.archive == slot.archive)
        {
            None => {
                self.archive
                    .link()
                    .ask(LastPiece {
                        archive: slot.archive.clone(),
                    })
                    .await?
            }
            known => known,
        };
        Ok(last.filter(|last| continues(&server.folder, last, facts.flushed.unwrap_or_default())))
    }

    /// Uploads log up to a position, which has all commits up to a time. Returns false if more is waiting.
    async fn upload(&mut self, end: u64, until: i64) -> Result<bool, Trouble> {
        let (Some(server), Some(last)) = (&self.server, &mut self.last) else {
            return Err(Trouble::Stopped);
        };
        let is_all = end - last.end <= ROUND_BYTES;
        let (end, until) = if is_all {
            (end, until)
        } else {
            (last.end + ROUND_BYTES, 0)
        };
        let span = Span {
            start: last.end,
            end,
            until,
            ..last.clone()
        };
        let (link, folder) = (
            self.archive.link(),
            path_of(server.folder.dir()).map_err(failed)?,
        );
        // The next round frees the disk, so it must not wait for a repository that doesn't answer.
        let until_full = async {
            sleep(3 * INTERVAL).await;
            while spare_bytes(&server.folder) > 0 {
                sleep(INTERVAL).await;
            }
        };
        *last = tokio::select! {
            piece = link.ask(Ship { folder, span }) => piece?,
            () = until_full => return Err(failed("the disk of the database is almost full")),
        };
        self.archive.uploaded.send_replace(last.clone());
        let weight = if last.start < last.end {
            FOLD_WEIGHT
        } else {
            1
        };
        self.archive.unfolded.fetch_add(weight, Ordering::Relaxed);
        Ok(is_all)
    }

    /// Uploads the last commits of a server that was shut down. Returns false unless it was.
    async fn upload_rest(&mut self) -> Result<bool, Trouble> {
        let Some((server, last)) = self.server.as_ref().zip(self.last.as_ref()) else {
            return Ok(true);
        };
        let control = server.folder.control().ok();
        let Some((end, at)) = control.and_then(|control| {
            control
                .is_shut_down
                .then_some((control.checkpoint, control.written_at))
        }) else {
            return Ok(false);
        };
        if (last.end, last.until) < (end, at) && continues(&server.folder, last, end) {
            while !self.upload(end, at).await? {}
            report(self.archive, Message::default(), false);
        }
        Ok(true)
    }

    /// Completes the archive of a database that is being removed, moved or replaced.
    pub async fn finish(&mut self) {
        let rest = async {
            while self.upload_rest().await == Ok(false) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        let _ = timeout(SHUTDOWN_WAIT, rest).await;
    }
}

fn report(archive: &Archive, trouble: Message, is_unsuitable: bool) {
    archive.note(|report| (report.trouble, report.is_unsuitable) = (trouble, is_unsuitable));
}

/// Reports the last error while the archive is late, also during a round that hangs.
async fn report_delays(archive: &Archive, delay: &watch::Sender<(Instant, Option<Trouble>)>) {
    loop {
        let (late_at, trouble) = delay.borrow().clone();
        if Instant::now() < late_at {
            sleep_until(late_at).await;
            continue;
        }
        match trouble {
            Some(Trouble::NoData) => {
                let reason = message!("it contains no data folder of PostgreSQL"; "move point_in_time to the volume with the database");
                report(archive, reason, true);
            }
            Some(Trouble::Failed(reason)) => report(archive, reason, false),
            _ => report(
                archive,
                "the repository or the database is slow to answer".into(),
                false,
            ),
        }
        sleep(LATE).await;
    }
}
