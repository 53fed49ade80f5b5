//! Warnings for the node's report, collected from checks that run at different times.

use crate::Report;
use message::Message;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::watch;

/// Check that a warning comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Firewalls,
    Fragments,
    Tunnel,
}

/// Writer of [`Report::problems`].
#[derive(Debug, Clone)]
pub(super) struct Problems {
    by_topic: Arc<Mutex<BTreeMap<Topic, Vec<Message>>>>,
    report: watch::Sender<Report>,
}

impl Problems {
    pub fn new(report: watch::Sender<Report>) -> Self {
        let by_topic = Arc::default();
        Self { by_topic, report }
    }

    /// Replaces the warnings of one check.
    pub fn set(&self, topic: Topic, warnings: impl IntoIterator<Item = Message>) {
        let mut by_topic = self.by_topic.lock().unwrap_or_else(PoisonError::into_inner);
        by_topic.insert(topic, warnings.into_iter().collect());
        let all: Vec<Message> = by_topic.values().flatten().cloned().collect();
        self.report.send_if_modified(|report| {
            let is_new = report.problems != all;
            report.problems = all;
            is_new
        });
    }
}
