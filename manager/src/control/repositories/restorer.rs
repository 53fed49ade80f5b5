//! Carries out the steps of restores that need a node: the download and the switch.
//!
//! The state says which step is due. Its job is cancelled when it no longer is, and each can be repeated, so a new leader
//! starts them again.

use super::{Session, able_node, check_release, client, find, printable};
use crate::control::volumes::{changed, failed_on, wait_for_report};
use crate::control::{Change, Control, lookup};
use api::convert::id_bytes;
use api::model::{ClusterVolume, CopyId, RestoreStep, VolumeRestore, data_title, is_folder};
use api::proto::{FillRequest, RepositoryReport, RestoredCopy, SwitchRequest};
use api::state::{Event, State};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use scheduler::volumes::{Observed, observe, put, restores};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// Time after the first error at which a download is given up. Long enough for a reboot.
const PATIENCE: Duration = Duration::from_secs(300);
/// Duration of a download after which its error counts as the first one again.
const RECOVERY: Duration = Duration::from_secs(60);
/// Maximum number of such recoveries, so that an error that always comes late ends the restore too.
const RECOVERIES_MAX: u32 = 10;
/// Time for which the state keeps the result, for the command that follows the restore.
const RESULT_TIME: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_secs(1);

/// Last report and last error of each restore. Only the leader has them.
#[derive(Default)]
pub(crate) struct RestoreProgress(Mutex<BTreeMap<CopyId, (RepositoryReport, String)>>);

impl RestoreProgress {
    pub(super) fn of(&self, id: CopyId) -> (RepositoryReport, String) {
        self.lock().get(&id).cloned().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<CopyId, (RepositoryReport, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs until it is dropped.
pub(crate) async fn run(control: &Control) {
    let mut watcher = control.local.handle.watch();
    let (mut started, mut running) = (BTreeMap::new(), FuturesUnordered::new());
    loop {
        let due: BTreeSet<(CopyId, RestoreStep)> = control.local.handle.read(|state| {
            let restores = state.volumes().values().flat_map(|it| &it.last_restore);
            restores.map(|it| (it.id, it.step)).collect()
        });
        started.retain(|job, _| due.contains(job));
        let is_due = |id: &CopyId| due.iter().any(|(due, _)| due == id);
        control.restores.lock().retain(|id, _| is_due(id));
        for (id, step) in due {
            started.entry((id, step)).or_insert_with(|| {
                let cancel = CancellationToken::new();
                let work = perform(control, id, step);
                running.push(cancel.clone().run_until_cancelled_owned(work));
                cancel.drop_guard()
            });
        }
        tokio::select! {
            is_open = changed(&mut watcher, |event| matches!(event, Event::Volume(..))) => {
                if !is_open {
                    return;
                }
            }
            Some(_) = running.next() => {}
        }
    }
}

/// Repeats a step until the state leaves it, or undoes the restore.
async fn perform(control: &Control, id: CopyId, step: RestoreStep) {
    let (mut failing_since, mut recoveries) = (None, 0);
    loop {
        let start = Instant::now();
        let result = match step {
            RestoreStep::Filling => fill(control, id).await,
            // A scheduling pass ends this step.
            RestoreStep::Stopping => return,
            RestoreStep::Switching => switch(control, id).await,
            RestoreStep::Done | RestoreStep::Undone => forget(control, id).await,
        };
        let Err(status) = result else {
            return;
        };
        let reason = printable(status.message());
        // A report with bytes clears the last error.
        let has_progressed = control.restores.of(id).1.is_empty();
        if has_progressed && start.elapsed() > RECOVERY && recoveries < RECOVERIES_MAX {
            (failing_since, recoveries) = (None, recoveries + 1);
        }
        let since = *failing_since.get_or_insert_with(Instant::now);
        let is_hopeless = status.code() == Code::FailedPrecondition
            || (step == RestoreStep::Filling && since.elapsed() > PATIENCE);
        if is_hopeless {
            tracing::warn!(reason, "undoing the restore of a volume");
            let undo = |it: &Observed<'_>| restores::enter(it, id, RestoreStep::Undone, &reason);
            if store(control, undo).await.is_ok() {
                return;
            }
        }
        if step == RestoreStep::Switching {
            // The services are down, so `status` needs the cause. The next attempt stores it if this one can't.
            let note = |it: &Observed<'_>| restores::note_failed_switch(it, id, &reason);
            store(control, note).await.ok();
        }
        control.restores.lock().entry(id).or_default().1 = reason;
        sleep(RETRY).await;
    }
}

/// Stores changed volumes. No error of it undoes the restore.
async fn store(
    control: &Control,
    change: impl Fn(&Observed<'_>) -> Vec<ClusterVolume>,
) -> Result<(), Status> {
    let build = |state: &State, _| {
        Ok(Change {
            ops: change(&observe(state)).into_iter().map(put).collect(),
            answer: (),
        })
    };
    control.change(build).await.map_err(to_repeat)
}

fn to_repeat(error: impl Into<Status>) -> Status {
    Status::aborted(error.into().message())
}

/// Returns a restore and its new copies. The read has a quorum, so a former leader starts nothing.
async fn read(
    control: &Control,
    id: CopyId,
    step: RestoreStep,
) -> Result<(VolumeRestore, Vec<RestoredCopy>), Status> {
    let read = |state: &State| {
        let all = || restores::volumes_of(state.volumes().values().map(AsRef::as_ref), id);
        let copies = all().map(|(volume, restore)| RestoredCopy {
            name: volume.name.clone(),
            source: restore.source.clone(),
            id: id_bytes(restore.copy.0),
        });
        let (_, first) = all().next().filter(|(_, it)| it.step == step)?;
        Some((first.clone(), copies.collect()))
    };
    let found = control.read(read).await.map_err(to_repeat)?;
    found.ok_or_else(|| Status::aborted("the restore has left this step"))
}

async fn fill(control: &Control, id: CopyId) -> Result<(), Status> {
    let (restore, copies) = read(control, id, RestoreStep::Filling).await?;
    let handle = &control.local.handle;
    let mut session = match restore.snapshot.is_empty() {
        true => Session::without_repository(control, restore.to)?,
        false => {
            let repository = handle.read(|state| find(state, &restore.repository));
            Session::on(control, &*repository?, restore.to).await?
        }
    };
    let request = FillRequest {
        access: session.access.take(),
        snapshot: restore.snapshot,
        copies,
    };
    let call = session.client.fill(request).await;
    let show = |report: RepositoryReport| {
        let mut all = control.restores.lock();
        let (last, trouble) = all.entry(id).or_default();
        if report.bytes > 0 {
            trouble.clear();
        }
        *last = report;
    };
    session.follow(call, show).await?;
    control.restores.lock().remove(&id);
    store(control, |it| {
        restores::enter(it, id, RestoreStep::Stopping, "")
    })
    .await
}

async fn switch(control: &Control, id: CopyId) -> Result<(), Status> {
    let (restore, copies) = read(control, id, RestoreStep::Switching).await?;
    let node = control.local.handle.read(|it| able_node(it, restore.to));
    let node = node.map_err(to_repeat)?;
    let request = SwitchRequest {
        snapshot: restore.snapshot,
        copies: copies.clone(),
        undo: false,
    };
    let switched = client(control, &node).switch(request).await;
    let kept = switched.map_err(failed_on(&node))?.into_inner().kept;
    // With an earlier report, the new copies would count as missing. They become present with a later one in any case.
    wait_for_report(control, node.id, |known| {
        let mut volumes = copies.iter().filter(|copy| !is_folder(&copy.name));
        volumes.all(|copy| {
            let report = known.volume_reports.get(&copy.name);
            report.is_some_and(|report| id_bytes(report.id.0) == copy.id)
        })
    })
    .await;
    let place = |volume: &ClusterVolume, restore: &VolumeRestore| {
        let here = kept.get(&volume.name).map(|name| {
            let title = data_title(&printable(name));
            format!("as {title} on node {}", lookup::name(&node))
        });
        let former = restore.from.filter(|from| *from != node.id);
        let former = former.and_then(|from| volume.copy_on(from));
        let there = former.map(|copy| format!("on node {}, if it still has it", copy.hostname));
        let places: Vec<String> = here.into_iter().chain(there).collect();
        match places.is_empty() {
            true => String::new(),
            false => format!(
                "The former data of {} is kept {}.{}",
                data_title(&volume.name),
                places.join(", and "),
                (kept.get(&volume.name).filter(|name| !is_folder(name))).map_or_else(
                    String::new,
                    |name| format!(
                        " `clusterctl volume restore {}` puts it back.",
                        printable(name)
                    )
                )
            ),
        }
    };
    store(control, |it| {
        restores::finish(it, (id, &node), rpc::now(), place)
    })
    .await
}

/// Lets the node take an incomplete switch back.
pub(super) async fn undo_switch(control: &Control, id: CopyId) -> Result<(), Status> {
    let (restore, copies) = read(control, id, RestoreStep::Switching).await?;
    (control.local.handle).read(|state| check_release(state, restore.to))?;
    let mut session = Session::without_repository(control, restore.to)?;
    let request = SwitchRequest {
        snapshot: restore.snapshot,
        copies: copies.clone(),
        undo: true,
    };
    (session.client.switch(request).await).map_err(failed_on(&session.node))?;
    // With an earlier report, the standbys would count as those of other data.
    wait_for_report(control, restore.to, |known| {
        let mut reports = copies
            .iter()
            .filter_map(|it| Some((it, known.volume_reports.get(&it.name)?)));
        reports.all(|(copy, report)| id_bytes(report.id.0) != copy.id)
    })
    .await;
    Ok(())
}

/// Removes the result from the state. The node deletes unused files by itself.
async fn forget(control: &Control, id: CopyId) -> Result<(), Status> {
    let holds_tasks = |state: &State| {
        let mut all = restores::volumes_of(state.volumes().values().map(AsRef::as_ref), id);
        all.any(|(volume, _)| restores::failed_without_data(volume).is_some())
    };
    sleep(RESULT_TIME).await;
    while control.local.handle.read(holds_tasks) {
        sleep(RESULT_TIME).await;
    }
    store(control, |observed| {
        let all = restores::volumes_of(observed.volumes.values(), id);
        Vec::from_iter(all.map(|(volume, _)| ClusterVolume {
            last_restore: None,
            ..volume.clone()
        }))
    })
    .await
}
