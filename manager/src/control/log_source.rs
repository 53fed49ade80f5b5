//! Log of one task, read from its node.
//!
//! A followed log continues after an interruption: when clusterd restarts on the node, or the node can't be reached for a
//! while, the source connects again and continues after the last line. It ends when the task has ended, or is no longer
//! part of the cluster's state.

use crate::local_node::LocalNode;
use crate::statuses::reason;
use api::Streaming;
use api::log_filter::{FILTERED_HEADER, LateFilter, Pattern};
use api::model::{NodeId, NodeState, Task, TaskId};
use api::proto::agent_client::AgentClient;
use api::proto::{AgentLogsRequest, LogRecord};
use api::state::State;
use std::time::{Duration, Instant};
use support::Backoff;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::Response;

/// Timeout for the start of a node's log.
const OPEN_BOUND: Duration = Duration::from_secs(5);
/// The same for a node that is known to be down, so that nobody waits for it.
const DOWN_BOUND: Duration = Duration::from_secs(1);
const RETRY: Backoff = Backoff::ms(200, 5_000);
/// Duration of an interruption that is reported. A restart of clusterd takes less.
const NOTICE_AFTER: Duration = Duration::from_secs(3);

/// Log of one task: its node and its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub task: TaskId,
    pub name: String,
    pub node: NodeId,
    pub hostname: String,
    pub addr: String,
    /// The node is known to be down.
    pub down: bool,
    /// The task has ended, so its log is complete.
    pub ended: bool,
}

/// Returns the place of a task's log, or `None` if it has no log yet.
pub fn place(state: &State, task: &Task) -> Option<Place> {
    // A task that never ran has no log.
    if !task.has_started() && !task.status.state.is_ended() {
        return None;
    }
    let node = state.nodes().get(&task.node?)?;
    Some(Place {
        task: task.id,
        name: task.name(),
        node: node.id,
        hostname: node.description.hostname.clone(),
        addr: format!("{}:{}", node.addr, node.port),
        down: node.status.state == NodeState::Down,
        ended: task.status.state.is_ended(),
    })
}

/// End of one connection to the node.
enum End {
    /// The log has ended, or clusterd on the node was stopped.
    Closed,
    /// The log could not be opened, or the connection was lost.
    Failed { why: String, was_open: bool },
    /// The reader has disconnected.
    Unwanted,
}

/// Reader of one task's log.
pub struct LogSource {
    local: LocalNode,
    request: AgentLogsRequest,
    /// The request's pattern, compiled.
    pattern: Option<Pattern>,
    /// Present once the node has ignored the pattern.
    late_filter: Option<LateFilter>,
    place: Place,
    tx: mpsc::Sender<LogRecord>,
    /// Time of the last line.
    last_ns: Option<i64>,
    /// Time in milliseconds at which a followed log was opened first.
    opened_at: Option<i64>,
    outage: Option<Outage>,
    retry: Backoff,
}

/// Time without a connection to the node.
#[derive(Debug, Clone, Copy)]
struct Outage {
    since: Instant,
    is_reported: bool,
}

impl LogSource {
    pub fn new(
        local: LocalNode,
        request: AgentLogsRequest,
        pattern: Option<Pattern>,
        place: Place,
        tx: mpsc::Sender<LogRecord>,
    ) -> Self {
        Self {
            local,
            request,
            pattern,
            late_filter: None,
            place,
            tx,
            last_ns: None,
            opened_at: None,
            outage: None,
            retry: RETRY,
        }
    }

    /// Sends the log's lines to the queue. Failures appear as notices.
    pub async fn run(mut self) {
        loop {
            match self.read().await {
                End::Unwanted => return,
                // If the task was still running, clusterd may have been stopped: read what follows.
                End::Closed if !self.request.follow || self.place.ended => return,
                End::Closed => self.outage = None,
                End::Failed { why, was_open } => {
                    if was_open {
                        self.outage = None;
                    }
                    if self.give_up(&why, was_open).await {
                        return;
                    }
                }
            }
            tokio::select! {
                () = sleep(self.retry.advance()) => {}
                () = self.tx.closed() => return,
            }
            if let (None, Some(opened_at)) = (self.last_ns, self.opened_at) {
                // The log had no line, unless no earlier lines were wanted. All later ones are new.
                if self.request.tail.take() == Some(0) {
                    self.request.since = self.request.since.max(Some(opened_at));
                }
            }
            let now = self.local.handle.read(|state| {
                let task = state.tasks().get(&self.place.task)?;
                place(state, task)
            });
            match now {
                Some(now) => self.place = now,
                None if self.outage.is_some_and(|outage| outage.is_reported) => {
                    let why = "the task or its node was removed meanwhile";
                    return self.notify(self.text("is missing here", why), false).await;
                }
                None => return,
            }
        }
    }

    /// Reports a failure if it lasts. Returns true if another attempt makes no sense.
    async fn give_up(&mut self, why: &str, was_open: bool) -> bool {
        let now = Instant::now();
        let outage = self.outage.get_or_insert(Outage {
            since: now,
            is_reported: false,
        });
        let is_short = !self.place.down && now - outage.since < NOTICE_AFTER;
        let (text, is_final) = match self.request.follow {
            true if is_short || outage.is_reported => return false,
            true if !self.place.ended => {
                outage.is_reported = true;
                let why = format!("{why}; it continues when the node answers");
                (self.text("is interrupted here", &why), false)
            }
            _ if was_open => (self.text("breaks off here", why), true),
            _ => (self.text("is missing here", why), true),
        };
        self.notify(text, !is_final).await;
        is_final
    }

    /// Sends a request to the node, and returns its response or the reason why there is none.
    async fn call(
        &self,
        request: AgentLogsRequest,
    ) -> Result<Response<Streaming<LogRecord>>, String> {
        let down = self.place.down;
        let bound = if down { DOWN_BOUND } else { OPEN_BOUND };
        let channel = self.local.dialer.node(&self.place.addr, self.place.node);
        match timeout(bound, AgentClient::new(channel).logs(request)).await {
            Ok(Ok(response)) => Ok(response),
            Err(_) if down => Err("the node is down and does not answer".into()),
            Ok(Err(status)) if down => Err(format!("the node is down ({})", reason(&status))),
            Err(_) => Err(format!("no answer within {} s", bound.as_secs())),
            Ok(Err(status)) => Err(reason(&status)),
        }
    }

    /// Opens the log, and sets up the filter if the node's release has none.
    async fn open(&mut self) -> Result<Response<Streaming<LogRecord>>, String> {
        let response = self.call(self.request.clone()).await?;
        let is_filtered = response.metadata().contains_key(FILTERED_HEADER);
        let pattern = self.pattern.as_ref();
        let Some(pattern) = pattern.filter(|_| !is_filtered && self.late_filter.is_none()) else {
            return Ok(response);
        };
        let mut filter = LateFilter::new(pattern.clone());
        let Some(tail @ 1..) = self.request.tail else {
            self.late_filter = Some(filter);
            return Ok(response);
        };
        drop(response);
        let whole = AgentLogsRequest {
            follow: false,
            tail: None,
            ..self.request.clone()
        };
        let mut records = self.call(whole).await?.into_inner();
        while let Some(record) = records.message().await.map_err(|status| reason(&status))? {
            filter.scan(&record, tail);
        }
        self.late_filter = Some(filter);
        self.request.tail = None;
        self.call(self.request.clone()).await
    }

    /// Reads the log over one connection.
    async fn read(&mut self) -> End {
        let response = match self.open().await {
            Ok(response) => response,
            Err(why) => {
                return End::Failed {
                    why,
                    was_open: false,
                };
            }
        };
        if self.outage.take().is_some_and(|outage| outage.is_reported) {
            self.notify(self.text("continues", "the node answers again"), true)
                .await;
        }
        let mut stream = response.into_inner();
        let before = self.last_ns;
        if self.request.follow && before.is_none() {
            self.opened_at.get_or_insert(rpc::now().0);
        }
        loop {
            match stream.message().await {
                Ok(Some(record)) => {
                    self.retry = RETRY;
                    // Agents of earlier versions know no positions, and repeat all lines.
                    if record.position.is_empty() && before.is_some_and(|at| record.at_ns <= at) {
                        continue;
                    }
                    self.continue_after(&record);
                    let filter = self.late_filter.as_mut();
                    let is_selected = filter.is_none_or(|filter| filter.accepts(&record));
                    if is_selected && self.tx.send(record).await.is_err() {
                        return End::Unwanted;
                    }
                }
                Ok(None) => return End::Closed,
                Err(status) => {
                    return End::Failed {
                        why: reason(&status),
                        was_open: true,
                    };
                }
            }
        }
    }

    /// Makes the next connection continue after this line.
    fn continue_after(&mut self, record: &LogRecord) {
        if self.request.follow {
            self.request.after = record.position.clone();
            self.request.tail = None;
            self.last_ns = Some(record.at_ns);
        }
    }

    fn text(&self, what: &str, why: &str) -> String {
        let Place { name, hostname, .. } = &self.place;
        format!("the log of {name} on node {hostname} {what}: {why}")
    }

    async fn notify(&self, text: String, delayed: bool) {
        let notice = LogRecord {
            task: self.place.name.clone(),
            node: self.place.hostname.clone(),
            at_ns: rpc::now().0.saturating_mul(1_000_000),
            notice: text,
            delayed,
            ..LogRecord::default()
        };
        // The reader may be gone.
        let _ = self.tx.send(notice).await;
    }
}
