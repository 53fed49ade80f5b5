//! Lets calls that arrive in any order, on several connections, find the same value by an id that the client chose.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tonic::Status;

/// Time for which a value waits for further calls. After that, it lasts while a call holds it.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
const VALUES_MAX: usize = 4096;
const ID_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Rendezvous<T>(Mutex<BTreeMap<String, Weak<T>>>);

impl<T: Default + Send + Sync + 'static> Rendezvous<T> {
    /// Returns the value of an id. The first call creates it.
    pub fn meet(&self, id: &str) -> Result<Arc<T>, Status> {
        if id.is_empty() || id.len() > ID_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the id of a build or session must have 1 to {ID_BYTES_MAX} bytes"
            )));
        }
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = values.get(id).and_then(Weak::upgrade) {
            return Ok(value);
        }
        values.retain(|_, value| value.strong_count() > 0);
        if values.len() >= VALUES_MAX {
            return Err(Status::unavailable(format!(
                "the node has {VALUES_MAX} recent builds; try again in a minute"
            )));
        }
        let value = Arc::<T>::default();
        values.insert(id.into(), Arc::downgrade(&value));
        let waiting = value.clone();
        support::task::spawn(async move {
            tokio::time::sleep(PATIENCE).await;
            drop(waiting);
        });
        Ok(value)
    }
}
