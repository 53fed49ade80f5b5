//! Log of a service or a task, collected from all nodes that have a part of it.
//!
//! One task owns each call. It has one source per task of the cluster, each read by a future of its own through a
//! bounded queue (see `log_source`), merges them, and stops them when the reader disconnects.

use super::Control;
use super::log_source::{LogSource, Place, place};
use super::lookup::{self, Target};
use super::merge::{Merge, Step};
use super::worker_view::until_strict;
use crate::ReplyStream;
use crate::refusal::Refusal;
use api::convert;
use api::log_filter::{FILTERED_HEADER, Pattern};
use api::model::{ServiceId, TaskId};
use api::proto::{AgentLogsRequest, LogRecord, LogsRequest};
use api::state::{Event, State};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};
use raft_store::{WatchEvent, Watcher};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep_until;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

/// Queue length for records of one node. A record may have 1 MiB.
const SOURCE_QUEUE: usize = 8;
/// Queue length for records to the reader.
const QUEUE: usize = 32;
/// Time for which a silent node holds up the others when a log is read to its end.
const PATIENCE_ALL: Duration = Duration::from_secs(6);
/// The same when a log is followed.
const PATIENCE_FOLLOW: Duration = Duration::from_millis(150);
/// Maximum number of tasks whose logs one call reads at the same time.
const SOURCES: usize = 1_000;

pub async fn logs(
    control: &Control,
    request: LogsRequest,
) -> Result<ReplyStream<LogRecord>, Status> {
    let pattern = Pattern::new(&request.grep).map_err(|e| Refusal::invalid(e.to_string()))?;
    // Subscribed before the state is read, so that no new task is missed.
    let watcher = request.follow.then(|| control.local.handle.watch());
    let (service, places) = control
        .read_visible(|state| resolve(state, &request.target))
        .await??;
    let (tx, rx) = mpsc::channel(QUEUE);
    let gather = Gather {
        control: control.clone(),
        request,
        pattern,
        service,
        known: BTreeSet::new(),
        sources: BTreeMap::new(),
        next_source: 0,
        pumps: JoinSet::new(),
        out: tx.clone(),
    };
    let stop = control.stop.clone();
    control.tasks.spawn(async move {
        tokio::select! {
            () = gather.run(places, watcher) => {}
            () = stop.cancelled() => {
                // Tells the reader that the log has not ended. Fails if the reader is slow, which then sees a lost connection.
                let _ = tx.try_send(Err(Status::unavailable("this manager is stopping")));
            }
        }
    });
    Ok(until_strict(control, Box::pin(ReceiverStream::new(rx))))
}

/// Returns the response with the records of [`logs`]. Its header confirms that this release applies patterns.
pub fn response(records: ReplyStream<LogRecord>) -> Response<ReplyStream<LogRecord>> {
    let mut response = Response::new(records);
    response.metadata_mut().insert(FILTERED_HEADER, 1.into());
    response
}

/// Returns the tasks whose logs are available, and the service to follow if the target is one.
fn resolve(state: &State, target: &str) -> Result<(Option<ServiceId>, Vec<Place>), Refusal> {
    match lookup::target(state, target)? {
        Target::Service(service) => {
            let places = state
                .tasks_of_service(service.id)
                .filter_map(|task| place(state, task));
            Ok((Some(service.id), places.take(SOURCES).collect()))
        }
        Target::Task(task) => match place(state, &task) {
            Some(place) => Ok((None, vec![place])),
            None => Err(Refusal::first(format!(
                "task {} has not run yet: it is {} ({})",
                task.name(),
                task.status.state.as_str(),
                if task.status.message.is_empty() {
                    "no reason given"
                } else {
                    &task.status.message
                }
            ))),
        },
    }
}

type Source = mpsc::Receiver<LogRecord>;

struct Gather {
    control: Control,
    request: LogsRequest,
    pattern: Option<Pattern>,
    service: Option<ServiceId>,
    known: BTreeSet<TaskId>,
    sources: BTreeMap<usize, Source>,
    next_source: usize,
    /// Stopped when this is dropped.
    pumps: JoinSet<()>,
    out: mpsc::Sender<Result<LogRecord, Status>>,
}

impl Gather {
    async fn run(mut self, places: Vec<Place>, watcher: Option<Watcher>) {
        let patience = if self.request.follow {
            PATIENCE_FOLLOW
        } else {
            PATIENCE_ALL
        };
        let mut merge = Merge::new(patience);
        for place in places {
            self.add(&mut merge, place, self.request.tail);
        }
        let mut watcher = watcher.filter(|_| self.service.is_some());
        loop {
            match merge.step(Instant::now()) {
                Step::Emit(record) => {
                    if self.out.send(Ok(record)).await.is_err() {
                        return;
                    }
                    continue;
                }
                Step::End if watcher.is_none() => return,
                Step::End => {
                    if !self.service_is_there() {
                        return;
                    }
                    self.wait(&mut merge, None, &mut watcher).await;
                }
                Step::Wait(until) => self.wait(&mut merge, until, &mut watcher).await,
            }
            if self.out.is_closed() {
                return;
            }
        }
    }

    /// Waits for a record, a new task, or the given time.
    async fn wait(
        &mut self,
        merge: &mut Merge<LogRecord>,
        until: Option<Instant>,
        watcher: &mut Option<Watcher>,
    ) {
        enum Came {
            Record(usize, Option<LogRecord>),
            Change(WatchEvent),
            Time,
            Gone,
        }
        let out = self.out.clone();
        let came = {
            let asked: Vec<BoxFuture<'_, Came>> = self
                .sources
                .iter_mut()
                .filter(|(id, _)| merge.wants(**id))
                .map(|(id, source)| {
                    source
                        .recv()
                        .map(|record| Came::Record(*id, record))
                        .boxed()
                })
                .collect();
            let any = async {
                match asked.is_empty() {
                    true => std::future::pending().await,
                    false => select_all(asked).await.0,
                }
            };
            let change = async {
                match watcher {
                    Some(watcher) => watcher.next().await,
                    None => std::future::pending().await,
                }
            };
            let time = async {
                match until {
                    Some(until) => sleep_until(until.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                came = any => came,
                watched = change => Came::Change(watched),
                () = time => Came::Time,
                () = out.closed() => Came::Gone,
            }
        };
        match came {
            Came::Record(id, Some(record)) => merge.give(id, record.at_ns, record, Instant::now()),
            Came::Record(id, None) => {
                self.sources.remove(&id);
                merge.end(id);
            }
            Came::Change(WatchEvent::Closed) => *watcher = None,
            Came::Change(WatchEvent::Changes { events, .. }) => {
                if events.iter().any(|event| self.concerns(event)) {
                    self.look_again(merge);
                }
            }
            Came::Change(WatchEvent::Resync) => self.look_again(merge),
            Came::Time | Came::Gone => {}
        }
    }

    fn concerns(&self, event: &Event) -> bool {
        match event {
            Event::Task(_, _, Some(task)) => Some(task.service) == self.service,
            Event::Service(id, _, None) => Some(*id) == self.service,
            _ => false,
        }
    }

    fn service_is_there(&self) -> bool {
        self.control.local.handle.read(|state| {
            self.service.is_some_and(|id| {
                state.services().contains_key(&id) || state.tasks_of_service(id).next().is_some()
            })
        })
    }

    fn look_again(&mut self, merge: &mut Merge<LogRecord>) {
        let Some(service) = self.service else { return };
        let (known, new): (_, Vec<Place>) = self.control.local.handle.read(|state| {
            let tasks = || state.tasks_of_service(service);
            // A followed service may replace any number of tasks over time.
            let known: BTreeSet<TaskId> = tasks()
                .map(|task| task.id)
                .filter(|id| self.known.contains(id))
                .collect();
            let new = tasks()
                .filter(|task| !known.contains(&task.id))
                .filter_map(|task| place(state, task));
            let new = new.collect();
            (known, new)
        });
        self.known = known;
        for place in new {
            // A new task's whole log is new.
            self.add(merge, place, None);
        }
    }

    fn add(&mut self, merge: &mut Merge<LogRecord>, place: Place, tail: Option<u64>) {
        let is_visible = self.control.may_see(place.node);
        if !is_visible || self.sources.len() >= SOURCES || !self.known.insert(place.task) {
            return;
        }
        let id = self.next_source;
        self.next_source += 1;
        let (tx, rx) = mpsc::channel(SOURCE_QUEUE);
        let task = convert::id_bytes(place.task.0);
        let resume = &self.request.resume;
        let resumed = resume.iter().find(|known| known.task == task);
        let resumed = resumed.map(|known| known.position.clone());
        let request = AgentLogsRequest {
            task,
            name: place.name.clone(),
            follow: self.request.follow,
            tail: tail.filter(|_| resumed.is_none()),
            since: self.request.since,
            until: self.request.until,
            after: resumed.unwrap_or_default(),
            grep: self.request.grep.clone(),
        };
        let local = self.control.local.clone();
        let source = LogSource::new(local, request, self.pattern.clone(), place, tx);
        self.pumps.spawn(source.run());
        // Removes the handles of finished sources.
        while self.pumps.try_join_next().is_some() {}
        self.sources.insert(id, rx);
        merge.add(id, Instant::now());
    }
}
