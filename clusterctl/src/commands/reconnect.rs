//! Opens a stream of replies again, after clusterd was restarted or another manager has become the leader.

use crate::screen;
use anyhow::Result;
use api::Streaming;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tonic::{Code, Response, Status};

/// Time between two attempts.
const INTERVAL: Duration = Duration::from_millis(500);
/// Duration of an interruption that is reported.
const NOTICE_AFTER: Duration = Duration::from_secs(5);
/// Time without success after which the stream is given up.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Repeats a call until clusterd and a leader answer. `what` names the interrupted output, such as "the log is".
///
/// # Errors
/// The last refusal, after the timeout or if another attempt can't succeed.
pub async fn reconnect<T>(
    what: &str,
    call: impl AsyncFn() -> Result<Response<Streaming<T>>, Status>,
) -> Result<Streaming<T>> {
    let begin = Instant::now();
    let mut is_reported = false;
    loop {
        sleep(INTERVAL).await;
        let status = match call().await {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) => status,
        };
        let is_final = matches!(
            status.code(),
            Code::NotFound | Code::InvalidArgument | Code::Unimplemented
        );
        if is_final || begin.elapsed() > TIMEOUT {
            return Err(status.into());
        }
        if !is_reported && begin.elapsed() > NOTICE_AFTER {
            is_reported = true;
            let text = format!("clusterctl: {what} interrupted, because clusterd does not answer");
            screen::remark(text);
        }
    }
}
