//! Decides if a request is sent again.

/// Limits the harm of a request that crashes its back end.
const DELIVERIES_MAX: u8 = 3;

/// A connection that ended before the head of the response.
#[derive(Debug, Clone, Copy)]
pub struct Loss {
    pub may_have_arrived: bool,
    /// True if the connection came from the pool.
    pub was_reused: bool,
}

/// The step after a [`Loss`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Retry on a new connection. The back end may only have closed an idle one.
    Reconnect,
    /// Retry at another back end.
    Elsewhere,
    Fail,
}

/// The history of one request.
#[derive(Debug, Default)]
pub struct Retries {
    deliveries: u8,
    /// True once a connection from the pool was lost.
    pub avoids_pool: bool,
}

impl Retries {
    /// Returns the next step. `has_body` is false if a part of the body was sent and not kept.
    pub fn after(&mut self, loss: Loss, is_idempotent: bool, has_body: bool) -> Next {
        self.deliveries += u8::from(loss.may_have_arrived);
        let is_unsafe = loss.may_have_arrived && !is_idempotent;
        if is_unsafe || !has_body || self.deliveries >= DELIVERIES_MAX {
            Next::Fail
        } else if loss.was_reused && !self.avoids_pool {
            self.avoids_pool = true;
            Next::Reconnect
        } else {
            Next::Elsewhere
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn deliveries_are_bounded(losses: Vec<(bool, bool)>, is_idempotent: bool) {
            let allowed = if is_idempotent { 3 } else { 1 };
            let (mut retries, mut deliveries, mut reconnects) = (Retries::default(), 0, 0);
            for (may_have_arrived, was_reused) in losses {
                let loss = Loss { may_have_arrived, was_reused };
                prop_assert_eq!(Retries::default().after(loss, is_idempotent, false), Next::Fail);
                let next = retries.after(loss, is_idempotent, true);
                deliveries += u8::from(may_have_arrived);
                reconnects += u8::from(next == Next::Reconnect);
                prop_assert_eq!(next == Next::Fail, deliveries == allowed);
                prop_assert!(reconnects <= 1);
                if next == Next::Fail {
                    break;
                }
            }
        }
    }
}
