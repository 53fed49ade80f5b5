//! Ends the open streams of a worker or an account when a change of the state takes its permission away.

use super::Control;
use crate::ReplyStream;
use api::state::{Event, State};
use futures_util::{StreamExt, stream};
use planner::refusal::Refusal;
use raft_store::WatchEvent;
use tokio::sync::watch;
use tonic::Code;

/// Permission of one call. Cheap to clone.
#[derive(Clone)]
pub struct Permission(watch::Receiver<Option<Refusal>>);

impl Permission {
    /// Runs `check` now and after each change that may concern it, until the last clone is dropped.
    pub fn watch(
        control: &Control,
        check: impl Fn(&State) -> Result<(), Refusal> + Send + 'static,
    ) -> Self {
        let (sender, receiver) = watch::channel(None);
        let (handle, stop) = (control.local.handle.clone(), control.stop.clone());
        let matters = |event: &Event| {
            matches!(
                event,
                Event::Cluster(..) | Event::Service(..) | Event::Record(..)
            )
        };
        control.tasks.spawn(async move {
            let mut watcher = handle.watch();
            loop {
                let event = tokio::select! {
                    event = watcher.next() => event,
                    () = sender.closed() => return,
                    () = stop.cancelled() => return,
                };
                match event {
                    WatchEvent::Closed => return,
                    WatchEvent::Changes { events, .. } if !events.iter().any(matters) => {}
                    _ => {
                        if let Err(refusal) = check(&handle.read(State::clone)) {
                            sender.send_replace(Some(refusal));
                            return;
                        }
                    }
                }
            }
        });
        Self(receiver)
    }

    /// Returns the reason once the permission has ended. It also ends when this manager stops checking.
    pub async fn ended(mut self) -> Refusal {
        let refusal = self.0.wait_for(Option::is_some).await.ok();
        refusal
            .and_then(|refusal| refusal.clone())
            .unwrap_or_else(|| Refusal::new(Code::Unavailable, "this manager is stopping"))
    }

    /// Returns a stream that ends with the permission, and then gives the reason.
    pub fn limit<T: Send + 'static>(self, replies: ReplyStream<T>) -> ReplyStream<T> {
        let open = Some((replies, Box::pin(self.ended())));
        Box::pin(stream::unfold(open, |open| async move {
            let (mut replies, mut ended) = open?;
            let next = tokio::select! {
                biased;
                refusal = &mut ended => return Some((Err(refusal.into()), None)),
                next = replies.next() => next?,
            };
            Some((next, Some((replies, ended))))
        }))
    }
}
