//! The stream of server-sent events that keeps one page current.
//!
//! Browsers open at most six HTTP/1 connections to a host, so one stream carries everything. Its five loops run in one
//! task, and hold no state that must outlive it:
//!
//! ```text
//! cluster's events ─ wake ─┬─→ main region    ─→ `main`, `ping`, `trouble`, `ended`
//!                          └─→ detail region  ─→ `detail`
//! timer ─────────────────────→ inserts        ─→ `inserts`
//! service's log ──────────────────────────────→ `log-start`, `log`
//! ```

use crate::fields::Fields;
use crate::logs;
use crate::pages::{self, Address, Page};
use crate::response::{self, Response};
use crate::server::{Dashboard, Site};
use crate::session::{Credential, Session, reason};
use crate::view::parts;
use api::proto::EventsRequest;
use bytes::Bytes;
use futures_util::StreamExt;
use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

/// Events that wait for a slow browser.
const QUEUE: usize = 4;
/// Time after which a browser that reads nothing loses its stream.
const SEND_BOUND: Duration = Duration::from_secs(30);
/// Shortest pause between two updates of a region.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Interval of the main region's updates without an event: not each change has one.
const MAIN_INTERVAL: Duration = Duration::from_millis(750);
/// Pause before a failed stream of the cluster is opened again.
pub(crate) const RETRY: Duration = Duration::from_secs(2);

/// A page that is open in a browser.
pub(crate) struct Live {
    dashboard: Dashboard,
    credential: Credential,
    address: Address,
    events: mpsc::Sender<Bytes>,
    wake_main: Notify,
    wake_detail: Notify,
}

/// Starts the stream for the page that the field `view` names.
pub(crate) fn open(site: &Site, credential: Credential, query: Fields) -> Result<Response, Status> {
    let view = query.get("view").to_owned();
    let address = Address::parse(&view, query)
        .ok_or_else(|| Status::not_found("the dashboard has no such page"))?;
    let permit = site.streams.clone().try_acquire_owned();
    let permit = permit
        .map_err(|_| Status::resource_exhausted("too many pages of the dashboard are open"))?;
    let (events, queued) = mpsc::channel(QUEUE);
    let live = Live {
        dashboard: site.dashboard.clone(),
        credential,
        address,
        events,
        wake_main: Notify::new(),
        wake_detail: Notify::new(),
    };
    tokio::spawn(async move {
        tokio::select! {
            () = live.events.closed() => {}
            _ = live.follow_main() => {}
            _ = live.follow_detail() => {}
            _ = live.follow_inserts() => {}
            () = live.follow_changes() => {}
            _ = live.follow_log() => {}
        }
        drop(permit);
    });
    let frames = ReceiverStream::new(queued).map(|event| Ok::<_, Infallible>(Frame::data(event)));
    let body = StreamBody::new(frames).boxed_unsync();
    Ok(response::with_body(
        StatusCode::OK,
        "text/event-stream",
        body,
    ))
}

/// Each loop returns `None` when the stream has to end.
impl Live {
    /// Checks the user again.
    pub async fn session(&self) -> Result<Session, Status> {
        Session::open(&self.dashboard, &self.credential).await
    }

    /// Sends an event whose data is markup.
    pub async fn send(&self, name: &str, markup: &str) -> Option<()> {
        self.events
            .send_timeout(event(name, markup), SEND_BOUND)
            .await
            .ok()
    }

    /// Sends the markup of a region, unless the browser has it.
    async fn update(&self, region: &str, shown: &mut String, markup: String) -> Option<()> {
        if *shown != markup {
            self.send(region, &markup).await?;
            *shown = markup;
        }
        Some(())
    }

    async fn follow_main(&self) -> Option<()> {
        let mut shown = String::new();
        loop {
            let session = self.session().await;
            let start = Instant::now();
            let content = match session {
                Ok(session) => pages::main(&session, &self.address).await,
                Err(status) => Err(status),
            };
            let cost = start.elapsed();
            let content = content.or_else(|status| match status.code() {
                Code::NotFound | Code::PermissionDenied => {
                    Ok(pages::failure(&self.address, &status))
                }
                _ => Err(status),
            });
            match content {
                Ok(content) => {
                    self.update("main", &mut shown, content.into_string())
                        .await?;
                    self.send("ping", &rpc::now().0.to_string()).await?;
                }
                Err(status) if status.code() == Code::Unauthenticated => {
                    return self.send("ended", "").await;
                }
                // The last content is of more use than an error alone.
                Err(status) => {
                    self.send("trouble", &parts::prose(reason(&status)).into_string())
                        .await?
                }
            }
            pause(&self.wake_main, cost, MAIN_INTERVAL).await;
        }
    }

    async fn follow_detail(&self) -> Option<()> {
        let Some(interval) = self.address.page.detail_interval() else {
            return pending().await;
        };
        let mut shown = String::new();
        loop {
            let start = Instant::now();
            let Ok(session) = self.session().await else {
                // The main region reports it.
                sleep(RETRY).await;
                continue;
            };
            let content = pages::detail(&session, &self.address).await;
            let cost = start.elapsed();
            let content = content.unwrap_or_else(|status| parts::error(reason(&status)));
            self.update("detail", &mut shown, content.into_string())
                .await?;
            pause(&self.wake_detail, cost, interval).await;
        }
    }

    async fn follow_inserts(&self) -> Option<()> {
        let Some(interval) = self.address.page.inserts_interval() else {
            return pending().await;
        };
        let mut shown = String::new();
        loop {
            let start = Instant::now();
            let content = async { pages::inserts(&self.session().await?, &self.address).await };
            // The page is of use without them, and the main region reports a missing leader.
            let content = content.await.unwrap_or_default().into_string();
            self.update("inserts", &mut shown, content).await?;
            pause(&Notify::new(), start.elapsed(), interval).await;
        }
    }

    async fn follow_changes(&self) {
        loop {
            // Until the next attempt, the regions update by their intervals.
            let _ = self.wake_on_changes().await;
            sleep(RETRY).await;
        }
    }

    async fn wake_on_changes(&self) -> Result<(), Status> {
        let request = EventsRequest {
            follow: true,
            only_new: true,
            ..EventsRequest::default()
        };
        let mut events = self
            .session()
            .await?
            .write()
            .events(request)
            .await?
            .into_inner();
        while let Some(event) = events.message().await? {
            self.wake_main.notify_one();
            if self.address.page.detail_shows(&event.kind) {
                self.wake_detail.notify_one();
            }
        }
        Ok(())
    }

    async fn follow_log(&self) -> Option<()> {
        if matches!(self.address.page, Page::Service | Page::Stack) {
            logs::follow(self, &self.address).await?;
        }
        pending().await
    }
}

/// Waits for the next update of a region. The pauses grow with the `cost` of the last one, so that an open page takes at
/// most a third of a processor during changes, and about a twentieth otherwise.
async fn pause(wake: &Notify, cost: Duration, interval: Duration) {
    let longest = (cost * 20).clamp(interval, interval * 6);
    let shortest = (cost * 2).clamp(PAUSE_MIN, longest);
    sleep(shortest).await;
    // The timeout starts an update, too.
    let _ = timeout(longest - shortest, wake.notified()).await;
}

/// Returns an event. Line ends become character references, so no text can end the event.
fn event(name: &str, markup: &str) -> Bytes {
    let data = markup.replace('\n', "&#10;").replace('\r', "&#13;");
    format!("event: {name}\ndata: {data}\n\n").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_in_a_text_start_no_other_event() {
        assert_eq!(
            event("log", "a\n\nevent: ended\r\r"),
            "event: log\ndata: a&#10;&#10;event: ended&#13;&#13;\n\n"
        );
    }
}
