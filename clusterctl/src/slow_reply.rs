//! Prints a notice once when clusterd takes long to reply, and the remarks that its replies carry.

use crate::{consent, screen};
use http::{Request, Response};
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Error};
use tower::Service;

/// Time that a call may take before the notice appears.
const NOTICE_AFTER: Duration = Duration::from_millis(1500);

/// A channel that sends the accepted effects with each call. It prints the remarks of each reply on stderr, and a notice during the process's first slow call.
#[derive(Clone)]
pub struct NoticeChannel {
    pub channel: Channel,
    /// The calls take long, and their commands show the progress.
    pub is_patient: bool,
}

impl Service<Request<Body>> for NoticeChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Service::<Request<Body>>::poll_ready(&mut self.channel, cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let mut accepted = MetadataMap::new();
        api::consent::accept(&mut accepted, &consent::accepted());
        request.headers_mut().extend(accepted.into_headers());
        let is_patient = self.is_patient;
        let call = notify_after(NOTICE_AFTER, self.channel.call(request), move || {
            static PRINTED: AtomicBool = AtomicBool::new(false);
            if !is_patient && !PRINTED.swap(true, Ordering::Relaxed) {
                screen::remark("waiting for a reply from a manager; press Ctrl-C to stop waiting");
            }
        });
        Box::pin(async move {
            let response = call.await?;
            let headers = MetadataMap::from_headers(response.headers().clone());
            rpc::remarks::read(&headers).iter().for_each(screen::remark);
            Ok(response)
        })
    }
}

/// Awaits a call, and runs `notify` once if the call takes longer than `limit`.
pub async fn notify_after<F: Future>(limit: Duration, call: F, notify: impl FnOnce()) -> F::Output {
    let mut call = pin!(call);
    match tokio::time::timeout(limit, &mut call).await {
        Ok(done) => done,
        Err(_) => {
            notify();
            call.await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_slow_call_causes_a_notice() {
        notify_after(Duration::ZERO, async {}, || panic!("the call was ready")).await;
        let (sender, reply) = tokio::sync::oneshot::channel();
        let result = notify_after(Duration::ZERO, reply, || sender.send(5).unwrap()).await;
        assert_eq!(result, Ok(5), "the call continues after the notice");
    }
}
