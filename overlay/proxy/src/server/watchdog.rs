//! Decides when a client's connection ends. It has one timer, which requests don't touch.

use crate::client::Client;
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::{
    sync::futures::Notified,
    time::{Instant, Sleep, sleep_until},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alarm {
    /// The drain has begun.
    Drain,
    /// No request has begun in time.
    Idle,
    /// Close the connection at once.
    Abort,
}

pub(super) struct Watchdog<'a> {
    client: &'a Client,
    timer: Pin<Box<Sleep>>,
    /// Wakes the task for the drain; absent afterwards.
    drain: Option<Pin<Box<Notified<'a>>>>,
    is_subscribed: bool,
    was_idle: bool,
}

impl<'a> Watchdog<'a> {
    pub fn new(client: &'a Client) -> Self {
        let first = client.shared.limits.first_request.min(client.idle_max());
        Self {
            client,
            timer: Box::pin(sleep_until(client.opened + first)),
            drain: Some(Box::pin(client.drain.begun.notified())),
            is_subscribed: false,
            was_idle: false,
        }
    }

    /// Returns the next alarm. Must always be called from the same task.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Alarm> {
        let client = self.client;
        if client.cancels_too_often() {
            client.shared.counters.refused.add(1);
            return Poll::Ready(Alarm::Abort);
        }
        if let Some(drain) = &mut self.drain {
            // Polling takes a lock that all connections share, so it happens once.
            if !std::mem::replace(&mut self.is_subscribed, true) {
                let _ = drain.as_mut().poll(cx);
            }
            if client.drain.has_begun() {
                self.drain = None;
                if !self.was_idle {
                    self.timer.as_mut().reset(Instant::now());
                }
                return Poll::Ready(Alarm::Drain);
            }
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let now = Instant::now();
            let next_check = now + client.idle_max();
            match client.idle_deadline() {
                None => self.timer.as_mut().reset(next_check),
                Some(due) if due > now => self.timer.as_mut().reset(due.min(next_check)),
                Some(_) if self.was_idle || client.is_unused() => return Poll::Ready(Alarm::Abort),
                Some(_) => {
                    // The client gets time to read the rest of the last response.
                    self.was_idle = true;
                    self.timer.as_mut().reset(now + client.shared.limits.stall);
                    return Poll::Ready(Alarm::Idle);
                }
            }
        }
    }
}
