//! Messages and statuses of gRPC on HTTP/2, for both directions.
//!
//! BuildKit's services have few calls that matter here, and their connections come from upgrades. Generated servers and
//! clients would add much code to compile.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use http_body_util::{BodyExt, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Frame, Incoming};
use prost::Message;
use std::convert::Infallible;
use tonic::{Code, Status};

/// Size of the flag and the length before each message.
const PREFIX_BYTES: usize = 5;
/// Largest accepted message, as in BuildKit.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
pub(super) const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Returns a message with its prefix.
pub(super) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    message.encode_raw(&mut bytes);
    bytes.into()
}

/// Returns the body of a request with these encoded messages.
pub(super) fn request_body(messages: impl Stream<Item = Bytes> + Send + 'static) -> Body {
    StreamBody::new(messages.map(|bytes| Ok(Frame::data(bytes)))).boxed_unsync()
}

/// Returns a successful response with these encoded messages.
pub(super) fn response(
    messages: impl Stream<Item = Bytes> + Send + 'static,
) -> http::Response<Body> {
    respond(messages.boxed(), &Status::ok(""))
}

pub(super) fn reply(message: &impl Message) -> http::Response<Body> {
    response(stream::iter([encode(message)]))
}

pub(super) fn failure(status: &Status) -> http::Response<Body> {
    respond(stream::empty().boxed(), status)
}

fn respond(messages: stream::BoxStream<'static, Bytes>, status: &Status) -> http::Response<Body> {
    let mut trailers = HeaderMap::new();
    // Texts are escaped, so each value is valid.
    let _ = status.add_header(&mut trailers);
    let frames = messages.map(Frame::data);
    let frames = frames.chain(stream::iter([Frame::trailers(trailers)]));
    let mut response = http::Response::new(StreamBody::new(frames.map(Ok)).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

/// Reader of the messages in a request or response.
pub(super) struct Messages {
    body: Incoming,
    buffer: BytesMut,
}

impl Messages {
    pub fn new(body: Incoming) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the next message, or `None` at the end. Cancel-safe.
    pub async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        let decoded = self.next_bytes().await?.map(T::decode).transpose();
        decoded.map_err(|error| Status::invalid_argument(error.to_string()))
    }

    /// Returns the next message, which must exist.
    pub async fn one<T: Message + Default>(&mut self) -> Result<T, Status> {
        let message = self.next().await?;
        message.ok_or_else(|| Status::aborted("the client has ended a call early"))
    }

    async fn next_bytes(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some([is_compressed, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() {
                let length = u32::from_be_bytes(*length) as usize;
                if *is_compressed != 0 || length > MESSAGE_BYTES_MAX {
                    return Err(Status::invalid_argument(format!(
                        "a message is compressed or larger than {MESSAGE_BYTES_MAX} bytes"
                    )));
                }
                if self.buffer.len() >= PREFIX_BYTES + length {
                    self.buffer.advance(PREFIX_BYTES);
                    return Ok(Some(self.buffer.split_to(length).freeze()));
                }
            }
            let Some(frame) = self.body.frame().await else {
                return Ok(None);
            };
            match frame.map_err(disconnected)?.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => frame.trailers_ref().map_or(Ok(()), check)?,
            }
        }
    }
}

/// Returns the error in the headers or trailers of a response.
pub(super) fn check(headers: &HeaderMap) -> Result<(), Status> {
    // tonic panics on invalid details, which aren't needed.
    let mut headers = headers.clone();
    headers.remove(Status::GRPC_STATUS_DETAILS);
    let status = Status::from_header_map(&headers);
    status
        .filter(|status| status.code() != Code::Ok)
        .map_or(Ok(()), Err)
}

pub(super) fn disconnected(error: hyper::Error) -> Status {
    Status::unavailable(format!("the connection to the client is lost: {error}"))
}
