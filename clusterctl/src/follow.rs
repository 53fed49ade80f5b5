//! Follows a long operation of the cluster: shows its progress, outlasts a change of leader, and ends at Ctrl-C.

use crate::exit::Interrupted;
use crate::progress::Progress;
use anyhow::Result;
use api::message;
use api::model::Message;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

/// Interval between two requests for the current state.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a command waits for a leader. The next leader continues each operation.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Repeats `poll` until it returns a result. After Ctrl-C, `operation` continues in the cluster.
///
/// # Errors
/// The error of `poll`, or [`Interrupted`].
pub async fn until<T>(
    operation: &str,
    poll: impl AsyncFnMut(&mut Progress) -> Result<Option<T>>,
) -> Result<T> {
    until_with(Progress::start(), PATIENCE, operation, poll).await
}

/// Does the same as [`until`], with another progress and a shorter time to wait for a leader.
pub async fn until_with<T>(
    mut progress: Progress,
    patience: Duration,
    operation: &str,
    mut poll: impl AsyncFnMut(&mut Progress) -> Result<Option<T>>,
) -> Result<T> {
    let polls = async {
        let (patience, mut answered) = (patience.min(PATIENCE), Instant::now());
        loop {
            match poll(&mut progress).await {
                Ok(Some(result)) => return Ok(result),
                Ok(None) => answered = Instant::now(),
                Err(error) if is_passing(&error) && answered.elapsed() < patience => {}
                Err(error) => return Err(error),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    interruptible(&format!("{operation} continues in the cluster"), polls).await
}

/// Runs `work` until Ctrl-C. `consequence` tells the user what becomes of it then.
pub async fn interruptible<T>(
    consequence: impl Into<Message>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        result = work => result,
        _ = tokio::signal::ctrl_c() => Err(Interrupted(message!("interrupted").and(consequence)).into()),
    }
}

/// Lets Ctrl-C undo an operation: `undo` runs if `result` is an interruption, and returns the outcome.
pub async fn or_undo<T>(
    result: Result<T>,
    undo: impl Future<Output = Result<String>>,
) -> Result<T> {
    match result {
        Err(error) if error.is::<Interrupted>() => {
            Err(Interrupted(message!("interrupted. {}", undo.await?)).into())
        }
        result => result,
    }
}

/// Returns true for the errors of a lost connection and of a missing leader.
fn is_passing(error: &anyhow::Error) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    let code = error.downcast_ref().map(Status::code);
    matches!(
        code,
        Some(Unavailable | Unknown | Cancelled | DeadlineExceeded | Internal)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result of polls whose first one fails.
    async fn after(error: &Status, patience: Duration) -> Result<()> {
        let mut first = Some(error.clone());
        until_with(Progress::quiet(), patience, "it", async |_| {
            first.take().map_or(Ok(Some(())), |it| Err(it.into()))
        })
        .await
    }

    #[tokio::test]
    async fn only_a_missing_leader_is_awaited_and_only_for_a_time() {
        let (no_leader, gone) = (Status::unavailable(""), Status::not_found(""));
        assert!(after(&no_leader, PATIENCE).await.is_ok());
        assert!(after(&no_leader, Duration::ZERO).await.is_err());
        assert!(after(&gone, PATIENCE).await.is_err());
    }
}
