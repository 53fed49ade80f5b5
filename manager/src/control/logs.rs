//! Log of a stack, or of some services and tasks, collected from all nodes that have a part of it.
//!
//! One task owns each call. It has one source per task of the cluster, each read by a future of its own through a
//! bounded queue (see `log_source`), merges them, and stops them when the reader disconnects. The log of a past task is
//! opened only when the merge reaches its beginning, since a node may have more of them than it can read at once.

use super::Control;
use super::log_order::{Merge, Step};
use super::log_source::{LogSource, Place, place};
use super::log_tails::LineCounter;
use super::past_logs::{self, PastLog};
use super::worker_view::until_strict;
use crate::ReplyStream;
use api::convert;
use api::log_filter::{FILTERED_HEADER, Pattern};
use api::model::{Service, ServiceId, Task, TaskId};
use api::proto::{AgentLogsRequest, LogRecord, LogsRequest};
use api::state::{Event, State};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};
use planner::lookup;
use planner::lookup::Target;
use planner::refusal::Refusal;
use raft_store::{WatchEvent, Watcher};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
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
/// Number of the source whose items are the past logs.
const PAST: usize = usize::MAX;

pub async fn logs(
    control: &Control,
    request: LogsRequest,
) -> Result<ReplyStream<LogRecord>, Status> {
    let pattern = Pattern::new(&request.grep).map_err(|e| Refusal::invalid(e.to_string()))?;
    // Subscribed before the state is read, so that no new task is missed.
    let watcher = request.follow.then(|| control.local.handle.watch());
    let (scope, places) = control
        .read_visible(|state| resolve(state, &request))
        .await??;
    let mut gaps = Vec::new();
    let past = match scope.as_ref().filter(|_| request.with_past_tasks) {
        Some(scope) => {
            let state = control.local.handle.read(State::clone);
            let services = scope.services(&state);
            let own = Vec::from_iter(
                services
                    .iter()
                    .filter_map(|id| state.services().get(id).cloned()),
            );
            if request.resume.is_empty() {
                gaps =
                    super::log_gaps::notices(&control.events.past().0, &own, &request, rpc::now());
            }
            past_logs::find(control, &services, &request).await
        }
        None => Vec::new(),
    };
    let (tx, rx) = mpsc::channel(QUEUE);
    // The queue holds more of them than anyone reads.
    gaps.into_iter().for_each(|gap| drop(tx.try_send(Ok(gap))));
    let gather = Gather {
        control: control.clone(),
        request,
        pattern,
        scope,
        past,
        tails: BTreeMap::new(),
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

/// Services whose tasks a call reads, also those that appear later.
enum Scope {
    Services(Vec<ServiceId>),
    Stack(String),
}

impl Scope {
    fn services(&self, state: &State) -> Vec<ServiceId> {
        match self {
            Self::Services(ids) => ids.clone(),
            Self::Stack(name) => state.services_of_stack(name).map(|it| it.id).collect(),
        }
    }

    fn tasks<'a>(&self, state: &'a State) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let services = self.services(state).into_iter();
        services.flat_map(|id| state.tasks_of_service(id))
    }

    fn contains(&self, service: &Service) -> bool {
        match self {
            Self::Services(ids) => ids.contains(&service.id),
            Self::Stack(name) => service.spec.stack.as_ref() == Some(name),
        }
    }

    /// Returns true while further tasks may appear, or the last ones end.
    fn exists(&self, state: &State) -> bool {
        let is_stored = match self {
            Self::Services(ids) => ids.iter().any(|id| state.services().contains_key(id)),
            Self::Stack(name) => state.stacks().contains_key(name.as_str()),
        };
        is_stored || self.tasks(state).next().is_some()
    }
}

/// Returns the services to follow unless all targets are tasks, and the tasks whose logs are available, the newest first.
fn resolve(state: &State, request: &LogsRequest) -> Result<(Option<Scope>, Vec<Place>), Refusal> {
    let mut places = Vec::new();
    let scope = if request.is_stack {
        let stack = lookup::stack(state, &request.target)?;
        Some(Scope::Stack(stack.name.clone()))
    } else {
        let mut services = Vec::new();
        for target in std::iter::once(&request.target).chain(&request.more_targets) {
            match lookup::target(state, target)? {
                Target::Service(service) => services.push(service.id),
                Target::Task(task) => places.push(place_of_named(state, &task)?),
            }
        }
        (!services.is_empty()).then_some(Scope::Services(services))
    };
    places.extend(
        scope
            .iter()
            .flat_map(|scope| scope.tasks(state))
            .filter_map(|task| place(state, task)),
    );
    places.sort_by_cached_key(|place| {
        let created_at = state
            .tasks()
            .get(&place.task)
            .map(|task| task.meta.created_at);
        (place.ended, Reverse(created_at), place.task)
    });
    places.dedup_by_key(|place| place.task);
    places.truncate(SOURCES);
    Ok((scope, places))
}

/// Returns the log of a task that the user has named.
fn place_of_named(state: &State, task: &Task) -> Result<Place, Refusal> {
    place(state, task).ok_or_else(|| {
        Refusal::first(format!(
            "task {} has not run yet: it is {} ({})",
            task.name(),
            task.status.state.as_str(),
            if task.status.message.is_empty() {
                "no reason given"
            } else {
                &task.status.message
            }
        ))
    })
}

type Source = mpsc::Receiver<LogRecord>;

enum Item {
    Record(LogRecord),
    /// The log of a past task begins.
    Past(Place),
}

struct Gather {
    control: Control,
    request: LogsRequest,
    pattern: Option<Pattern>,
    scope: Option<Scope>,
    /// Logs that are not open yet, the newest first.
    past: Vec<PastLog>,
    /// Lines to read from the end of each log, if the request's `tail` is that of a replica.
    tails: BTreeMap<TaskId, u64>,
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
        self.divide_tail(&places).await;
        let mut merge = Merge::new(patience);
        for place in places {
            self.add_earlier(&mut merge, place);
        }
        merge.add(PAST, Instant::now());
        self.queue_past(&mut merge);
        let mut watcher = watcher.filter(|_| self.scope.is_some());
        loop {
            match merge.step(Instant::now()) {
                Step::Emit(Item::Past(place)) => {
                    self.add_earlier(&mut merge, place);
                    self.queue_past(&mut merge);
                }
                Step::Emit(Item::Record(record)) => {
                    if self.out.send(Ok(record)).await.is_err() {
                        return;
                    }
                    continue;
                }
                Step::End if watcher.is_none() => return,
                Step::End => {
                    if !self.scope_exists() {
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

    /// Fills [`Self::tails`] if the request asks for the last lines of each replica.
    async fn divide_tail(&mut self, places: &[Place]) {
        if !self.request.tail_per_replica {
            return;
        }
        let Some(tail) = self.request.tail else {
            return;
        };
        let past = self.past.iter().map(|log| &log.place);
        let visible = places
            .iter()
            .chain(past)
            .filter(|place| self.control.may_see(place.node));
        let visible: Vec<Place> = visible.cloned().collect();
        let counter = LineCounter {
            local: &self.control.local,
            request: &self.request,
            pattern: self.pattern.as_ref(),
        };
        self.tails = counter.tails(visible, tail).await;
    }

    /// Adds the log of a task that has started before the call.
    fn add_earlier(&mut self, merge: &mut Merge<Item>, place: Place) {
        let tail = self.tails.get(&place.task).copied().or(self.request.tail);
        if place.ended && tail == Some(0) {
            self.known.insert(place.task);
            return;
        }
        self.add(merge, place, tail);
    }

    /// Waits for a record, a new task, or the given time.
    async fn wait(
        &mut self,
        merge: &mut Merge<Item>,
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
            Came::Record(id, Some(record)) => {
                merge.give(id, record.at_ns, Item::Record(record), Instant::now())
            }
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

    fn queue_past(&mut self, merge: &mut Merge<Item>) {
        match self.past.pop() {
            Some(log) => merge.give(PAST, log.from_ns, Item::Past(log.place), Instant::now()),
            None => merge.end(PAST),
        }
    }

    fn concerns(&self, event: &Event) -> bool {
        let Some(scope) = &self.scope else {
            return false;
        };
        match event {
            Event::Task(_, _, Some(task)) => self.control.local.handle.read(|state| {
                let service = state.services().get(&task.service);
                service.is_some_and(|service| scope.contains(service))
            }),
            _ => false,
        }
    }

    fn scope_exists(&self) -> bool {
        let exists = |scope: &Scope| self.control.local.handle.read(|state| scope.exists(state));
        self.scope.as_ref().is_some_and(exists)
    }

    fn look_again(&mut self, merge: &mut Merge<Item>) {
        let Some(scope) = &self.scope else { return };
        let (known, new): (_, Vec<Place>) = self.control.local.handle.read(|state| {
            let tasks = || scope.tasks(state);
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

    fn add(&mut self, merge: &mut Merge<Item>, place: Place, tail: Option<u64>) {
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
