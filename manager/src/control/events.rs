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

pub async fn events(
    control: &Control,
    request: EventsRequest,
) -> Result<ReplyStream<ClusterEvent>, Status> {
    // Includes everything that happened before the call.
    let revision = control.read(State::revision).await?;
    let mut last = request.after_revision.unwrap_or(match request.only_new {
        true => revision,
        false => 0,
    });
    let (tx, rx) = mpsc::channel(BATCH);
    let (history, stop) = (control.events.clone(), control.stop.clone());
    let send = async move {
        let mut newest = history.watch();
        loop {
            newest.borrow_and_update();
            let batch = history.after(last, BATCH);
            if batch.is_empty() {
                if !request.follow || newest.changed().await.is_err() {
                    return;
                }
                continue;
            }
            for event in batch {
                last = event.revision;
                if tx.send(Ok(event)).await.is_err() {
                    return;
                }
            }
        }
    };
    control.tasks.spawn(async move {
        stop.run_until_cancelled(send).await;
    });
    Ok(unless_strict(control, Box::pin(ReceiverStream::new(rx))))
}
