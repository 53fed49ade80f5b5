//! The serving side. On the wire, a single message is a stream of one, so tonic serves each call as two streams.

use crate::Streaming;
use crate::codec::{AnyCodec, Outgoing, Payload, decode};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status};

/// Encoded requests of one call.
pub type Requests = Request<tonic::Streaming<Bytes>>;
type Replies = Response<BoxStream<'static, Result<Outgoing, Status>>>;
/// Work of a service on one call.
pub type Answer = BoxFuture<'static, Result<Replies, Status>>;
type Route = dyn Fn(&str, Requests) -> Answer + Send + Sync;
type HttpAnswer = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// Reads the request of a call that has only one.
pub async fn receive_one<M: Payload>(requests: Requests) -> Result<Request<M>, Status> {
    let (metadata, extensions, messages) = requests.into_parts();
    let message = decode(only_message(messages).await?)?;
    Ok(Request::from_parts(metadata, extensions, message))
}

fn only_message(
    mut messages: tonic::Streaming<Bytes>,
) -> BoxFuture<'static, Result<Bytes, Status>> {
    Box::pin(async move {
        let first = messages.message().await?;
        // Waits for the end of the request.
        messages.trailers().await?;
        first.ok_or_else(|| Status::internal("Missing request message."))
    })
}

/// Decodes the requests of a call as they arrive.
pub fn receive_stream<M: Payload>(requests: Requests) -> Request<Streaming<M>> {
    requests.map(Streaming::new)
}

/// Answers with one message.
pub fn send_one(response: Response<impl Payload>) -> Replies {
    response.map(|message| stream::iter([Ok(Outgoing::new(message))]).boxed())
}

/// Answers with a stream.
pub fn send_stream<M: Payload>(
    response: Response<impl Stream<Item = Result<M, Status>> + Send + 'static>,
) -> Replies {
    response.map(|replies| replies.map(|reply| reply.map(Outgoing::new)).boxed())
}

/// Answers a call that the service doesn't have. Newer nodes recognise an older one by this code.
pub fn unknown_method() -> Answer {
    Box::pin(async { Err(Status::unimplemented("")) })
}

#[derive(Clone)]
struct Methods {
    route: Arc<Route>,
    request_bytes_max: Option<usize>,
    reply_bytes_max: Option<usize>,
}

impl Methods {
    fn serve(self, request: http::Request<Body>) -> HttpAnswer {
        let uri = request.uri().clone();
        let method = tower::service_fn(move |requests| (self.route)(uri.path(), requests));
        let mut grpc = Grpc::new(AnyCodec)
            .apply_max_message_size_config(self.request_bytes_max, self.reply_bytes_max);
        // Without the inner box, the compiler can't prove that this future is `Send`.
        Box::pin(async move { Ok(grpc.streaming(method, request).boxed().await) })
    }
}

/// Server of the service that `Name` names.
#[derive(Clone)]
pub struct Server<Name> {
    methods: Methods,
    name: PhantomData<Name>,
}

impl<Name> Server<Name> {
    /// Returns a server that passes the path and the requests of each call to `route`.
    pub fn new(route: impl Fn(&str, Requests) -> Answer + Send + Sync + 'static) -> Self {
        let methods = Methods {
            route: Arc::new(route),
            request_bytes_max: None,
            reply_bytes_max: None,
        };
        Self {
            methods,
            name: PhantomData,
        }
    }

    /// Sets the size of the largest request, in bytes. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
        self.methods.request_bytes_max = Some(limit);
        self
    }

    /// Sets the size of the largest reply, in bytes. By default there is no limit.
    #[must_use]
    pub fn max_encoding_message_size(mut self, limit: usize) -> Self {
        self.methods.reply_bytes_max = Some(limit);
        self
    }
}

impl<Name: NamedService> NamedService for Server<Name> {
    const NAME: &'static str = Name::NAME;
}

impl<Name> tower::Service<http::Request<Body>> for Server<Name> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = HttpAnswer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> HttpAnswer {
        self.methods.clone().serve(request)
    }
}
