//! Limits the requests that are in progress for one stack, so that a token can't take all of the dashboard's connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

const REQUESTS_MAX: usize = 8;

#[derive(Clone, Default)]
pub(crate) struct OpenRequests(Arc<Mutex<BTreeMap<String, Arc<Semaphore>>>>);

impl OpenRequests {
    /// Counts a request until the result is dropped.
    pub(super) fn enter(&self, stack: &str) -> Result<OwnedSemaphorePermit, Status> {
        let mut stacks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        stacks.retain(|_, places| places.available_permits() < REQUESTS_MAX);
        let places = stacks
            .entry(stack.to_owned())
            .or_insert_with(|| Arc::new(Semaphore::new(REQUESTS_MAX)));
        places.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!("stack {stack} has {REQUESTS_MAX} requests in progress, which is the limit; wait for one to end"))
        })
    }
}
