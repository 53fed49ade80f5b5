//! The proxy's own responses, and the body of all responses.

use super::{endless::Cutoff, exchange::Exchange, gzip::Gzip, tunnel::Tunnel};
use crate::rules::headers::text_value;
use crate::{
    Failure,
    backend::{Download, Wire},
    rules::headers::items,
    stall,
};
use bytes::Bytes;
use http::{
    HeaderValue, Method, Response, StatusCode,
    header::{ACCEPT, CONTENT_TYPE, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE},
    request::Parts,
};
use http_body::{Body, Frame, SizeHint};
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::time::{Instant, Sleep, sleep};

/// Origin of the bytes behind a response's head.
pub(super) enum Source {
    Text(Bytes),
    Backend(Download),
    /// A back end's socket, and the bytes that were already read from it.
    Tunnel(Wire, Bytes),
}

pub(super) fn text(status: StatusCode, text: Bytes) -> Response<Source> {
    let mut response = Response::new(Source::Text(text));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}

pub(super) fn redirect(status: StatusCode, location: String) -> Result<Response<Source>, Failure> {
    let location = text_value(&location).ok_or(Failure::InvalidPath)?;
    let mut response = text(status, Bytes::new());
    response.headers_mut().insert(LOCATION, location);
    Ok(response)
}

pub(super) fn refusal(failure: Failure, head: &Parts, exchange: &Exchange) -> Response<Source> {
    let status = StatusCode::from_u16(failure.status()).unwrap_or(StatusCode::BAD_GATEWAY);
    let mut response = text(status, format!("{failure}\n").into());
    let page = exchange
        .route
        .as_ref()
        .and_then(|route| route.error_page.clone());
    let wants_html = || items(&head.headers, ACCEPT).any(|item| item.starts_with(b"text/html"));
    if let Some(page) = page.filter(|_| matches!(status.as_u16(), 502..=504) && wants_html()) {
        *response.body_mut() = Source::Text(page);
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, html);
    }
    let basic = HeaderValue::from_static(r#"Basic realm="restricted", charset="UTF-8""#);
    let (name, value) = match status.as_u16() {
        401 => (WWW_AUTHENTICATE, basic),
        429 | 503 => (RETRY_AFTER, exchange.retry_after_s.into()),
        _ => return response,
    };
    response.headers_mut().insert(name, value);
    response
}

/// The body of a response. The request ends when it is dropped.
pub(crate) struct ReplyBody {
    /// The proxy's own text, until it is sent.
    text: Bytes,
    download: Option<Download>,
    gzip: Option<Box<Gzip>>,
    /// Absent if a tunnel continues the request.
    exchange: Option<Box<Exchange>>,
    /// Allocated when the back end first has no data.
    silence: Option<Pin<Box<Sleep>>>,
    /// Present if the response may never end.
    cutoff: Option<Cutoff>,
    is_silent: bool,
    is_done: bool,
}

impl ReplyBody {
    pub(super) fn new(
        source: Source,
        exchange: Box<Exchange>,
        gzip: Option<Box<Gzip>>,
        cutoff: Option<Cutoff>,
    ) -> (Self, Option<Box<Tunnel>>) {
        let mut body = Self {
            text: Bytes::new(),
            download: None,
            gzip,
            exchange: None,
            silence: None,
            cutoff: None,
            is_silent: false,
            is_done: false,
        };
        match source {
            Source::Text(_) if exchange.method == Method::HEAD => {}
            Source::Text(text) => body.text = text,
            Source::Backend(download) => body.download = Some(download),
            Source::Tunnel(wire, early) => {
                let tunnel = Tunnel::new(wire, early, exchange, cutoff);
                return (body, Some(Box::new(tunnel)));
            }
        }
        body.cutoff = cutoff;
        body.exchange = Some(exchange);
        (body, None)
    }

    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let (Some(download), Some(exchange)) = (&mut self.download, &self.exchange) else {
            let text = std::mem::take(&mut self.text);
            return Poll::Ready((!text.is_empty()).then(|| Ok(Frame::data(text))));
        };
        if let Some(cutoff) = &mut self.cutoff
            && cutoff.as_mut().poll(cx).is_ready()
        {
            self.cutoff = None;
            // An error, so that the client doesn't take a part of the response for the whole.
            return Poll::Ready(Some(Err(Failure::BackendClosed)));
        }
        if let ready @ Poll::Ready(_) = Pin::new(download).poll_frame(cx) {
            self.is_silent = false;
            return ready;
        }
        let limit = exchange.silence_max();
        let timer = self.silence.get_or_insert_with(|| Box::pin(sleep(limit)));
        if !std::mem::replace(&mut self.is_silent, true) {
            timer.as_mut().reset(Instant::now() + limit);
        }
        loop {
            ready!(timer.as_mut().poll(cx));
            match exchange.upload.progress().map(|at| at + limit) {
                Some(deadline) if deadline > Instant::now() => timer.as_mut().reset(deadline),
                _ => return Poll::Ready(Some(Err(Failure::Timeout))),
            }
        }
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let mut gzip = self.gzip.take();
        let polled = match &mut gzip {
            Some(gzip) => gzip.poll(|| self.poll_source(cx)),
            None => self.poll_source(cx),
        };
        self.gzip = gzip;
        stall::note(polled.is_ready());
        let frame = ready!(polled);
        let data = frame.as_ref().and_then(|f| f.as_ref().ok()?.data_ref());
        self.is_done = data.is_none();
        if let Some(exchange) = &mut self.exchange {
            exchange.response_bytes += data.map_or(0, |data| data.len() as u64);
            if let Some(Err(failure)) = frame {
                let of_client = exchange.upload.failure();
                if of_client.is_none() {
                    exchange.blame_backend(failure);
                }
                exchange.failure = of_client.or(Some(failure));
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match (&self.gzip, &self.download) {
            (Some(gzip), _) => self.is_done || gzip.is_done(),
            (_, Some(download)) => self.is_done || download.is_end_stream(),
            _ => self.text.is_empty(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.download {
            Some(_) if self.gzip.is_some() => SizeHint::default(),
            Some(download) => download.size_hint(),
            None => SizeHint::with_exact(self.text.len() as u64),
        }
    }
}

impl Drop for ReplyBody {
    fn drop(&mut self) {
        stall::note(false);
        if !self.is_end_stream()
            && let Some(exchange) = &mut self.exchange
        {
            exchange.failure.get_or_insert(Failure::Cancelled);
        }
    }
}
