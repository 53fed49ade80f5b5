//! Copies volumes and bind folders of this node as they are at one instant, for backups, exports and standby copies.
//!
//! ```text
//! before ── rounds while the containers run ── hold starts ── stop or freeze ── last round ── thaw ── after
//!                    ▲                                                                         │
//!                    └──────────────────────── the freeze ended early ─────────────────────────┘
//! ```
//!
//! - `source` finds the folders, `staging` keeps their copies, `capture` runs the rounds, and `hooks` the commands.
//! - `in_place` serves a backup whose copy doesn't fit on the disk, and the export of a volume that nothing writes to.
//! - Only containers are paused. The copy is not consistent with programs of the node that write to the folders.

mod capture;
mod error;
mod hooks;
mod in_place;
mod source;
mod staging;

pub(crate) use error::InstantError;
pub(crate) use hooks::{Hook, is_of, shown};
pub(crate) use source::Source;
pub(super) use staging::StagingArea;

use super::Volumes;
use api::convert::{self, ConvertError};
use api::model::{BackupOptions, ServiceId, Timestamp};
use bytes::Bytes;
use capture::Capture;
use in_place::{InPlace, TooSlow};
use runtime::{ExecSession, Runtime};
use source::OpenSource;
use staging::Staging;
use std::path::PathBuf;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Default of [`Options::pause_max`].
const PAUSE_MAX: Duration = Duration::from_millis(api::model::PAUSE_MAX_MS);

/// Settings of [`Instants::take`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Options {
    /// Longest time for which containers are frozen, or stay stopped; 10 s and 10 min if `None`.
    pub pause_max: Option<Duration>,
    /// Commands before the copy. The first failure fails the copy.
    pub before: Vec<Hook>,
    /// Commands after the copy. They also run after a failure, a cancellation and a crash of clusterd.
    pub after: Vec<Hook>,
    /// Services whose containers are stopped instead of frozen. The managers replace their tasks.
    pub stop: Vec<ServiceId>,
    /// Time for which unused staging folders are kept for the next copy. `None` deletes them with the [`Snapshot`].
    pub keep: Option<Duration>,
    /// The folders only save time, and are kept only while a fifth of the disk is free.
    pub keeps_only_with_room: bool,
    /// Without room for a copy, the [`Snapshot`] may be the sources themselves. No container writes to them while it exists.
    pub may_be_in_place: bool,
}

impl Options {
    /// Returns the options that the settings of a backup ask for, and the command of the dump that replaces its copy.
    /// `command_service` runs the commands, and `writers` are the services that write to the sources.
    pub fn of_backup(
        settings: api::proto::BackupOptions,
        command_service: Option<&Bytes>,
        writers: &[Bytes],
    ) -> Result<(Self, Option<Hook>), ConvertError> {
        let settings = BackupOptions::try_from(settings)?;
        let service = command_service.map(convert::service_id).transpose()?;
        let is_writer = command_service.is_some_and(|id| writers.contains(id));
        let timeout = settings.command_time();
        let hook = |command: Vec<String>| {
            if command.is_empty() {
                return None;
            }
            Some(Hook {
                service: service?,
                command,
                timeout,
                is_writer,
                folders: Vec::new(),
            })
        };
        let stopped = if settings.stop { writers } else { &[] };
        let options = Self {
            pause_max: settings.max_pause_ms.map(Duration::from_millis),
            before: hook(settings.before).into_iter().collect(),
            after: hook(settings.after).into_iter().collect(),
            stop: stopped
                .iter()
                .map(convert::service_id)
                .collect::<Result<_, _>>()?,
            may_be_in_place: true,
            ..Self::default()
        };
        Ok((options, hook(settings.dump)))
    }
}

/// Copies of one instant. They don't change while it exists.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// One copy for each source, in the same order.
    pub folders: Vec<Staged>,
    /// The copies have everything that was written before this time, by this node's clock.
    pub at: Timestamp,
    /// Longest time for which containers were frozen or stopped.
    pub pause: Duration,
    /// Duration of all rounds.
    pub copy: Duration,
    /// Failure of a command in [`Options::after`].
    pub after_error: Option<String>,
    /// Present if `folders` are the sources.
    pub in_place: Option<InPlace>,
    _stagings: Vec<Staging>,
}

impl Snapshot {
    /// Returns the reason once the snapshot has to be given up. The sources need more space while copies exist, also with
    /// reflinks.
    pub async fn ended(&self, title: &str) -> InstantError {
        if let Some(in_place) = &self.in_place {
            return in_place.ended().await;
        }
        // All copies are on one file system.
        match self.folders.first() {
            Some(staged) => super::until_reserve(&staged.path).await,
            None => std::future::pending().await,
        }
        InstantError::DiskFull(title.to_owned())
    }
}

/// The copy of one source.
#[derive(Debug, Clone)]
pub(crate) struct Staged {
    pub path: PathBuf,
    /// Input of [`volume_data::file_versions`]; absent for a source itself, and for a data file.
    pub index: Option<PathBuf>,
}

enum Taken {
    Copy(capture::Captured),
    /// The result of [`Capture::hold`].
    Hold((runtime::StartHold, Option<Duration>)),
}

/// Takes [`Snapshot`]s.
#[derive(Debug, Clone)]
pub(crate) struct Instants {
    runtime: Runtime,
    volumes: Volumes,
    too_slow: TooSlow,
}

impl Instants {
    pub fn new(runtime: Runtime, volumes: Volumes) -> Self {
        Self {
            too_slow: TooSlow::default(),
            runtime,
            volumes,
        }
    }

    /// Copies the sources at one instant. Waits while an earlier snapshot has the same `purpose` and one of the sources.
    /// Dropping the future cancels the copy.
    pub async fn take(
        &self,
        purpose: &'static str,
        sources: &[Source],
        options: Options,
    ) -> Result<Snapshot, InstantError> {
        let stagings = self.volumes.staging_area().lock_all(purpose, sources).await;
        let (instants, sources) = (self.clone(), sources.to_vec());
        let cancel = CancellationToken::new();
        let _cancels_the_task = cancel.clone().drop_guard();
        // A task of its own, so that the last commands run after a cancellation.
        let task = async move { instants.run(&sources, stagings, options, cancel).await };
        support::task::spawn(task).await?
    }

    /// Returns a source itself as its snapshot, unless a container writes to it. Writes nothing, so it works on a full disk.
    pub async fn take_at_rest(&self, source: Source) -> Result<Option<Snapshot>, InstantError> {
        let volumes = self.volumes.clone();
        let open = support::task::spawn_blocking(move || source.open(&volumes)).await??;
        let opened = vec![open];
        let options = Options::default();
        let cancel = CancellationToken::new();
        let capture = Capture::new(&self.runtime, &opened, &[], &options, &cancel);
        let Some((hold, limit)) = capture.hold().await? else {
            return Ok(None);
        };
        Ok(Some(self.in_place(opened, &[0], hold, limit)))
    }

    /// Returns the snapshot that consists of the held sources. `order` has their positions.
    fn in_place(
        &self,
        sources: Vec<OpenSource>,
        order: &[usize],
        hold: runtime::StartHold,
        limit: Option<Duration>,
    ) -> Snapshot {
        let folders = order.iter().map(|index| Staged {
            path: sources[*index].path.clone(),
            index: None,
        });
        Snapshot {
            folders: folders.collect(),
            at: rpc::now(),
            pause: Duration::ZERO,
            copy: Duration::ZERO,
            after_error: None,
            in_place: Some(InPlace {
                sources,
                since: tokio::time::Instant::now(),
                limit,
                hold,
                too_slow: self.too_slow.clone(),
            }),
            _stagings: Vec::new(),
        }
    }

    async fn run(
        &self,
        sources: &[Source],
        mut stagings: Vec<Staging>,
        mut options: Options,
        cancel: CancellationToken,
    ) -> Result<Snapshot, InstantError> {
        let volumes = self.volumes.clone();
        let sources = sources.to_vec();
        let (mut stagings, opened, order, options, lack) =
            support::task::spawn_blocking(move || {
                let mut opened = Vec::new();
                for staging in &mut stagings {
                    opened.push(staging.source.open(&volumes)?);
                    staging.create(&options)?;
                    staging.work = Some(volumes.begin_background_work());
                }
                let may_be_in_place =
                    options.may_be_in_place && opened.iter().all(|open| open.data_file.is_none());
                let lack = match staging::check_space(&volumes, &stagings, &opened) {
                    Err(lack @ InstantError::NoSpace { .. }) if may_be_in_place => Some(lack),
                    checked => checked.map(|()| None)?,
                };
                let open_of = |source: &Source| opened.iter().find(|open| open.source == *source);
                for hook in options.before.iter_mut().chain(&mut options.after) {
                    let requested = sources.iter().filter_map(open_of);
                    hook.folders = requested.map(|open| open.path.clone()).collect();
                }
                if let Some(first) = stagings.first() {
                    hooks::save_pending(&first.dir, &options.after)?;
                }
                let index_of =
                    |source: &Source| stagings.iter().position(|it| it.source == *source);
                let order: Vec<usize> = sources.iter().filter_map(index_of).collect();
                Ok::<_, InstantError>((stagings, opened, order, options, lack))
            })
            .await??;
        let capture = Capture::new(&self.runtime, &opened, &stagings, &options, &cancel);
        let captured = async {
            if lack.is_some() && !options.stop.is_empty() {
                (self.too_slow).check(source::describe(&opened), capture.stopped_max())?;
            }
            for hook in &options.before {
                let ran = cancel.run_until_cancelled(hook.run(&self.runtime, Duration::ZERO));
                ran.await.ok_or(InstantError::Cancelled)??;
            }
            match lack {
                None => capture.run().await.map(Taken::Copy),
                Some(lack) => Ok(Taken::Hold(capture.hold().await?.ok_or(lack)?)),
            }
        };
        let captured = match captured.await {
            Ok(Taken::Hold((hold, limit))) => {
                // The commands after the instant need the services, so the collector runs them.
                stagings.iter_mut().for_each(Staging::leave);
                return Ok(Snapshot {
                    _stagings: stagings,
                    ..self.in_place(opened, &order, hold, limit)
                });
            }
            Ok(Taken::Copy(captured)) => Ok(captured),
            Err(error) => Err(error),
        };
        let replacement_wait = match options.stop.is_empty() {
            true => Duration::ZERO,
            false => hooks::CONTAINER_WAIT,
        };
        let after_error = hooks::run_all(&self.runtime, &options.after, replacement_wait).await;
        if let Some(first) = stagings.first() {
            hooks::forget_pending(&first.dir);
        }
        if let Err(InstantError::DiskFull(_)) = captured {
            stagings.iter_mut().for_each(Staging::discard);
        }
        let captured = captured?;
        Ok(Snapshot {
            folders: order
                .iter()
                .map(|index| {
                    let mut staged = stagings[*index].staged();
                    staged.index.take_if(|_| opened[*index].data_file.is_some());
                    staged
                })
                .collect(),
            in_place: None,
            at: captured.at,
            pause: captured.pause,
            copy: captured.copy,
            after_error,
            _stagings: stagings,
        })
    }

    /// Starts a command in a container that uses a source. [`Hook::finish`] waits for its end.
    pub async fn start(
        &self,
        hook: &mut Hook,
        source: Source,
    ) -> Result<ExecSession, InstantError> {
        let volumes = self.volumes.clone();
        let open = support::task::spawn_blocking(move || source.open(&volumes)).await??;
        hook.folders = vec![open.path];
        let id = hook.container(&self.runtime, Duration::ZERO).await?;
        let spec = runtime::ExecSpec {
            args: hook.command.clone(),
            background: true,
            ..Default::default()
        };
        let started = self.runtime.exec(&id, spec).await;
        started.map_err(|error| hook.failed(error.to_string()))
    }

    /// Deletes a kept staging folder, once no snapshot uses it.
    pub async fn discard(&self, purpose: &'static str, source: &Source) {
        let sources = std::slice::from_ref(source);
        let mut stagings = self.volumes.staging_area().lock_all(purpose, sources).await;
        stagings.iter_mut().for_each(Staging::discard);
    }

    /// Deletes all unused staging folders, because no collector runs outside a cluster.
    pub async fn discard_all(&self) {
        let unused = self.volumes.staging_area().unused();
        let remove = move || unused.iter().for_each(|(dir, _lock)| staging::remove(dir));
        // Fails only after a panic.
        let _ = support::task::spawn_blocking(remove).await;
    }

    /// Runs the last commands of copies that a crash has interrupted, and deletes the staging folders that are no longer
    /// needed. The work continues in the background.
    pub fn collect(&self) {
        for (dir, lock) in self.volumes.staging_area().unused() {
            let instants = self.clone();
            support::task::spawn(async move {
                let pending = hooks::load_pending(&dir);
                hooks::run_all(&instants.runtime, &pending, hooks::CONTAINER_WAIT).await;
                hooks::forget_pending(&dir);
                support::task::spawn_blocking(move || {
                    staging::remove_unless_kept(&dir, &instants.volumes, 0);
                    drop(lock);
                });
            });
        }
    }
}

#[cfg(test)]
mod tests;
