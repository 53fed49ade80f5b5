//! Ends responses that the client doesn't read.
//!
//! hyper stops polling a body while the socket or the HTTP/2 window is full, so the body can't run a timer for that. It
//! notes each frame in a variable of the task, and [`bounded`] runs the timer around hyper's future.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::{Pin, pin},
    task::Poll,
    time::Duration,
};
use tokio::time::{Sleep, sleep};

#[derive(Clone, Copy)]
enum Flow {
    /// No response waits for the client.
    Free,
    /// hyper has got a frame, and has not asked for the next.
    Offered,
    /// Like `Offered`, and the timer runs.
    Blocked,
}

tokio::task_local! {
    static FLOW: Cell<Flow>;
}

/// Notes if the progress of the task's response now depends on the client.
pub(crate) fn note(waits_for_client: bool) {
    let flow = match waits_for_client {
        true => Flow::Offered,
        false => Flow::Free,
    };
    let _ = FLOW.try_with(|cell| cell.set(flow));
}

/// Runs a future that sends one response at a time. Returns `None` once a frame has waited for `limit`.
pub(crate) async fn bounded<F: Future + Unpin>(
    limit: Duration,
    mut future: F,
) -> Option<F::Output> {
    let mut timer = pin!(None::<Sleep>);
    let watched = poll_fn(|cx| {
        if let Poll::Ready(output) = Pin::new(&mut future).poll(cx) {
            return Poll::Ready(Some(output));
        }
        match FLOW.with(Cell::get) {
            Flow::Free => timer.set(None),
            Flow::Offered => {
                FLOW.with(|cell| cell.set(Flow::Blocked));
                timer.set(Some(sleep(limit)));
            }
            Flow::Blocked => {}
        }
        let timer = timer.as_mut().as_pin_mut();
        timer.map_or(Poll::Pending, |timer| timer.poll(cx).map(|()| None))
    });
    FLOW.scope(Cell::new(Flow::Free), watched).await
}
