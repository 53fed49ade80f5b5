//! Events of this node's containers, images, networks and volumes.

use jiff::Timestamp;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::broadcast;

/// Number of past events that are kept, as in Docker.
const HISTORY_LEN: usize = 256;
/// Number of events by which a subscriber may fall behind.
const QUEUE_LEN: usize = 2048;

/// A change of an object, in Docker's words.
#[derive(Debug)]
pub struct Event {
    /// `container`, `image`, `network` or `volume`.
    pub kind: &'static str,
    pub action: String,
    pub id: String,
    pub attributes: BTreeMap<String, String>,
    pub at: Timestamp,
}

/// Recent events and their subscribers. Cheap to clone.
#[derive(Clone)]
pub struct Events {
    history: Arc<Mutex<VecDeque<Arc<Event>>>>,
    sender: broadcast::Sender<Arc<Event>>,
}

impl Default for Events {
    fn default() -> Self {
        Self {
            history: Arc::default(),
            sender: broadcast::channel(QUEUE_LEN).0,
        }
    }
}

impl Events {
    /// Records an event and sends it to the subscribers.
    pub fn publish(&self, kind: &'static str, action: &str, id: &str, attributes: &[(&str, &str)]) {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        let event = Arc::new(Event {
            kind,
            action: action.to_owned(),
            id: id.to_owned(),
            attributes: attributes
                .iter()
                .map(|&(key, value)| (key.into(), value.into()))
                .collect(),
            at: Timestamp::now(),
        });
        if history.len() == HISTORY_LEN {
            history.pop_front();
        }
        history.push_back(event.clone());
        // Fails if there is no subscriber.
        let _ = self.sender.send(event);
    }

    /// Returns the recent events, and a receiver of all later ones.
    pub fn subscribe(&self) -> (Vec<Arc<Event>>, broadcast::Receiver<Arc<Event>>) {
        let history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        (history.iter().cloned().collect(), self.sender.subscribe())
    }
}
