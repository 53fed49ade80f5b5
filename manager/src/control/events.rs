//! Events of the cluster, from the history of this manager.

use super::Control;
use super::worker_view::unless_strict;
use crate::ReplyStream;
use api::proto::{ClusterEvent, EventsRequest};
use api::state::State;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Number of events that are read at once, and that are queued for the reader.
const BATCH: usize = 256;

/// Sends the history, in which a crash loop is one entry, or the events after a revision. Later events come one by one.
pub async fn events(
    control: &Control,
    request: EventsRequest,
) -> Result<ReplyStream<ClusterEvent>, Status> {
    // Includes everything that happened before the call.
    let revision = control.read(State::revision).await?;
    let start = request
        .after_revision
        .or(request.only_new.then_some(revision));
    let (tx, rx) = mpsc::channel(BATCH);
    let (caller, stop) = (control.clone(), control.stop.clone());
    let send = async move {
        let history = &caller.events;
        let mut changed = history.watch();
        let (mut batch, mut last) = match start {
            Some(revision) => (Vec::new(), revision),
            None => history.past(),
        };
        loop {
            for event in batch {
                last = last.max(event.revision);
                let stack = Some(event.stack.as_str()).filter(|stack| !stack.is_empty());
                // Only a caller without a limit sees the names of secrets and configs.
                let stack = stack.filter(|_| !["secret", "config"].contains(&&*event.kind));
                if caller.sees(stack) && tx.send(Ok(ClusterEvent::clone(&event))).await.is_err() {
                    return;
                }
            }
            if start.is_none() && !request.follow {
                return;
            }
            changed.borrow_and_update();
            batch = history.after(last, BATCH);
            if batch.is_empty() {
                if !request.follow {
                    return;
                }
                tokio::select! {
                    _ = changed.changed() => {}
                    () = tx.closed() => return,
                }
            }
        }
    };
    control.tasks.spawn(async move {
        stop.run_until_cancelled(send).await;
    });
    Ok(unless_strict(control, Box::pin(ReceiverStream::new(rx))))
}
