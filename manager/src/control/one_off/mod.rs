//! One-off commands (`service run SERVICE COMMAND`).
//!
//! A command is a job of its own with the service's settings, so it is placed, and gets its image, secrets and data, like any
//! task. Its container starts only once the call is attached to it, so a successor of its task never repeats the command.
//!
//! ```text
//! create the job ─ the node has prepared its task ─ attach ─ output ─ the task has ended ─ exit code ─ the job is removed
//! ```
//!
//! The leader removes each such job that has no call on this manager, which covers lost clients and a change of leader.

use super::caller::unless_revoked;
use super::exec::{self, Place};
use super::{Change, Control, sources};
use crate::ReplyStream;
use api::Streaming;
use api::model::{Message, Service, ServiceId, Task, TaskState};
use api::proto::exec_output::Output;
use api::proto::{ExecInput, ExecOutput, ExecStart};
use api::state::{Op, State};
use planner::lookup;
use planner::refusal::Refusal;
use planner::sources::tokens;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Time for which a command waits for a node. The nodes may have to report the sources of its binds first.
const PLACE_BOUND: Duration = Duration::from_secs(5);
/// Time for the node's report of the end, and again for the removal of the job.
const END_BOUND: Duration = Duration::from_secs(30);
/// Interval between two searches for jobs without a call.
const COLLECT_INTERVAL: Duration = Duration::from_secs(2);
/// Number of messages that are queued for the caller.
const QUEUE: usize = 8;

type Sender = mpsc::Sender<Result<ExecOutput, Status>>;

/// Jobs whose calls this manager serves.
#[derive(Default)]
pub struct Calls {
    open: Mutex<BTreeSet<ServiceId>>,
    ended: Notify,
}

impl Calls {
    fn open(&self) -> MutexGuard<'_, BTreeSet<ServiceId>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call in progress. Dropping it leaves its job to [`collect`].
struct Call {
    calls: Arc<Calls>,
    job: ServiceId,
}

impl Call {
    fn new(calls: Arc<Calls>) -> Self {
        let job = ServiceId(rand::random());
        calls.open().insert(job);
        Self { calls, job }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.calls.open().remove(&self.job);
        self.calls.ended.notify_one();
    }
}

pub async fn run(
    control: &Control,
    input: Streaming<ExecInput>,
) -> Result<ReplyStream<ExecOutput>, Status> {
    unless_revoked(control, begin(control, input)).await
}

/// Finds a service among those that the caller may see.
fn find(control: &Control, state: &State, target: &str) -> Result<Arc<Service>, Refusal> {
    let visible = lookup::service(&control.visible(state), target)?;
    Ok(state
        .services()
        .get(&visible.id)
        .cloned()
        .unwrap_or(visible))
}

async fn begin(
    control: &Control,
    mut input: Streaming<ExecInput>,
) -> Result<ReplyStream<ExecOutput>, Status> {
    let start = exec::read_start(&mut input).await?;
    let call = Call::new(control.one_offs.clone());
    let mut with_options = BTreeSet::new();
    if control.principal.is_deployer() {
        let state = control.read(State::clone).await?;
        let service = find(control, &state, &start.target)?;
        with_options =
            sources::volumes_with_options(control, &[state.working_spec(&service)]).await;
    }
    let create = |state: &State, _| {
        let service = find(control, state, &start.target)?;
        if control.principal.is_deployer() {
            tokens::admit_command(state, state.working_spec(&service), &with_options)?;
        }
        let job = planner::one_off::create(state, &service, &start, call.job)?;
        Ok(Change {
            ops: vec![Op::CreateService(Box::new(job))],
            answer: service.spec.name.clone(),
        })
    };
    let name = control.change(create).await?;
    let place = prepared(control, call.job).await.map_err(|why| {
        Refusal::first(why.after(format_args!("the command of service {name} can't start: ")))
    })?;
    let start = ExecStart {
        attach: true,
        terminal: start.terminal,
        ..ExecStart::default()
    };
    let output = exec::connect(control, place, start, input, std::future::pending()).await?;
    let (tx, rx) = mpsc::channel(QUEUE);
    let own = control.clone();
    control.tasks.spawn(async move {
        tokio::select! {
            () = forward(&own, call, output, &tx) => {}
            () = tx.closed() => {}
            () = own.stop.cancelled() => {}
        }
    });
    Ok(Box::pin(ReceiverStream::new(rx)))
}

/// Waits until a node has prepared the task, however long its image takes. Returns the reason if none will.
async fn prepared(control: &Control, job: ServiceId) -> Result<Place, Message> {
    let placed = |state: &State| first_task(state, job)?.node;
    if timeout(PLACE_BOUND, wait(control, placed)).await.is_err() {
        let task = control.local.handle.read(|state| first_task(state, job));
        if let Some(task) = task.filter(|it| it.node.is_none() && !it.status.message.is_empty()) {
            return Err(task.status.message.clone());
        }
    }
    let ready = |state: &State| {
        if !state.services().contains_key(&job) {
            return Some(Err("its job was removed".into()));
        }
        let task = first_task(state, job)?;
        if task.status.state.is_ended() || task.desired > TaskState::Running {
            return Some(Err(end_reason(&task).into()));
        }
        let is_prepared = task.status.state == TaskState::Starting;
        is_prepared.then(|| exec::place(state, &task).map_err(|refusal| refusal.text))
    };
    let result = wait(control, ready).await;
    result.unwrap_or_else(|| Err("this manager is stopping".into()))
}

/// Forwards the output and then the exit code. Returns once the job is removed, so that the caller's next command finds none.
async fn forward(control: &Control, call: Call, mut output: Streaming<ExecOutput>, tx: &Sender) {
    let job = call.job;
    let mut has_code = false;
    // Sending fails if the caller has disconnected, which ends this future.
    loop {
        match output.message().await {
            Ok(Some(message)) => {
                // The node itself sends the code of a program that can't be executed.
                has_code |= matches!(message.output, Some(Output::ExitCode(_)));
                drop(tx.send(Ok(message)).await);
            }
            Ok(None) => break,
            Err(_) => {
                let text = "the connection to the command's node was lost, which ends the command";
                return drop(tx.send(Err(Status::unavailable(text))).await);
            }
        }
    }
    let ended = |state: &State| match first_task(state, job) {
        Some(task) if !task.status.state.is_ended() => None,
        Some(task) => {
            // A program that ends with 0 after its stop signal has not done its work.
            let code = task.status.exit_code.filter(|_| task.has_exited());
            Some(code.ok_or_else(|| end_reason(&task)))
        }
        None => Some(Err("its job was removed".into())),
    };
    let code = timeout(END_BOUND, wait(control, ended)).await;
    let code = code.ok().flatten();
    let code = code.unwrap_or_else(|| Err("its node has not reported the end".into()));
    drop(call);
    let removed = |state: &State| (!state.services().contains_key(&job)).then_some(());
    // The collector continues after the time.
    let _ = timeout(END_BOUND, wait(control, removed)).await;
    let last = match code {
        _ if has_code => return,
        Ok(code) => Ok(ExecOutput {
            output: Some(Output::ExitCode(code)),
        }),
        Err(why) => Err(Refusal::first(format!("the command did not end by itself: {why}")).into()),
    };
    drop(tx.send(last).await);
}

fn first_task(state: &State, job: ServiceId) -> Option<Arc<Task>> {
    let tasks = state.tasks_of_service(job);
    tasks.min_by_key(|task| task.meta.created_at).cloned()
}

fn end_reason(task: &Task) -> String {
    match task.status.message.as_str() {
        message if !message.is_empty() && task.status.state.is_ended() => message.to_owned(),
        _ => "its task was stopped, as by a drain, the move of a volume or `service rm`".to_owned(),
    }
}

/// Waits until `find` returns a value. Returns `None` if this manager stops.
async fn wait<T>(control: &Control, find: impl Fn(&State) -> Option<T>) -> Option<T> {
    let mut watcher = control.local.handle.watch();
    loop {
        if let Some(found) = control.local.handle.read(&find) {
            return Some(found);
        }
        let event = control.stop.run_until_cancelled(watcher.next()).await?;
        if matches!(event, raft_store::WatchEvent::Closed) {
            return None;
        }
    }
}

/// Removes the jobs without a call, while this manager leads.
pub async fn collect(control: &Control) {
    // A call is registered before its job exists.
    let removals = |state: &State| planner::one_off::removals(state, &control.one_offs.open());
    loop {
        if !control.local.handle.read(removals).is_empty() {
            let remove = |state: &State, _| {
                let ops = removals(state);
                Ok(Change { ops, answer: () })
            };
            if let Err(status) = control.change(remove).await {
                tracing::debug!(%status, "can't remove the jobs of ended commands; retrying");
            }
        }
        let _ = timeout(COLLECT_INTERVAL, control.one_offs.ended.notified()).await;
    }
}
