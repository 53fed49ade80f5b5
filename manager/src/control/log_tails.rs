//! Divides the last lines of a replica's log between the tasks that have written them.
//!
//! Each restart is a new task with a log of its own, while a container under Compose keeps one log.

use super::log_source::{LogSource, Place};
use crate::local_node::LocalNode;
use api::convert;
use api::log_filter::Pattern;
use api::model::TaskId;
use api::proto::{AgentLogsRequest, LogsRequest};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use tokio::sync::mpsc;

/// Number of replicas whose lines are counted at the same time.
const REPLICAS_AT_ONCE: usize = 16;
/// Queue length for the records that are counted.
const QUEUE: usize = 8;

/// Counts the lines that a request selects.
pub struct LineCounter<'a> {
    pub local: &'a LocalNode,
    pub request: &'a LogsRequest,
    pub pattern: Option<&'a Pattern>,
}

impl LineCounter<'_> {
    /// Returns the number of lines to read from the end of each log, so that each replica has `tail` lines. `places` are in order
    /// of age, the newest first.
    pub async fn tails(&self, places: Vec<Place>, tail: u64) -> BTreeMap<TaskId, u64> {
        let mut replicas: BTreeMap<String, Vec<Place>> = BTreeMap::new();
        for place in places {
            replicas.entry(place.name.clone()).or_default().push(place);
        }
        let divisions: Vec<_> = replicas
            .into_values()
            .map(|places| self.divide(places, tail))
            .collect();
        let mut divided = stream::iter(divisions).buffer_unordered(REPLICAS_AT_ONCE);
        let mut tails = BTreeMap::new();
        while let Some(of_replica) = divided.next().await {
            tails.extend(of_replica);
        }
        tails
    }

    async fn divide(&self, places: Vec<Place>, tail: u64) -> BTreeMap<TaskId, u64> {
        let oldest = places.last().map(|place| place.task);
        let mut missing = tail;
        let mut tails = BTreeMap::new();
        for place in places {
            tails.insert(place.task, missing);
            if missing > 0 && Some(place.task) != oldest {
                missing = missing.saturating_sub(self.count(place, missing).await);
            }
        }
        tails
    }

    /// Returns the number of a log's lines, up to `most`. A node that doesn't answer has none, which the reading itself reports.
    async fn count(&self, place: Place, most: u64) -> u64 {
        let request = AgentLogsRequest {
            task: convert::id_bytes(place.task.0),
            name: place.name.clone(),
            tail: Some(most),
            since: self.request.since,
            until: self.request.until,
            grep: self.request.grep.clone(),
            ..AgentLogsRequest::default()
        };
        let (sender, mut records) = mpsc::channel(QUEUE);
        let source = LogSource::new(
            self.local.clone(),
            request,
            self.pattern.cloned(),
            place,
            sender,
        );
        let count = async {
            let mut lines = 0;
            while let Some(record) = records.recv().await {
                lines += u64::from(record.notice.is_empty());
            }
            lines
        };
        tokio::join!(source.run(), count).1
    }
}
