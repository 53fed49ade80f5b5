//! The calling side.

use crate::Streaming;
use crate::codec::{AnyCodec, Outgoing, Payload, decode};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use http::uri::PathAndQuery;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{Request, Response, Status};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt};

type AnyService = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, BoxError>;
type Requests = Request<BoxStream<'static, Outgoing>>;

/// Call that begins when it is awaited.
pub type Call<'a, Reply> = BoxFuture<'a, Result<Response<Reply>, Status>>;

/// Connection that carries calls, such as a [`tonic::transport::Channel`].
pub trait Transport {
    /// Returns a client that sends its calls through this connection.
    fn into_client(self) -> Client;
}

impl<S, B> Transport for S
where
    S: Service<http::Request<Body>, Response = http::Response<B>> + Clone + Send + Sync + 'static,
    S::Future: Send,
    S::Error: Into<BoxError>,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    fn into_client(self) -> Client {
        let service = self
            .map_response(|response| response.map(Body::new))
            .map_err(Into::into);
        Client(Grpc::new(AnyService::new(service)))
    }
}

/// Prepares a call that sends one message.
pub fn send_one(request: Request<impl Payload>) -> Requests {
    request.map(|message| stream::iter([Outgoing::new(message)]).boxed())
}

/// Prepares a call that sends a stream.
pub fn send_stream(request: Request<impl Stream<Item: Payload> + Send + 'static>) -> Requests {
    request.map(|messages| messages.map(Outgoing::new).boxed())
}

/// Client of any service.
#[derive(Clone, Debug)]
pub struct Client(Grpc<AnyService>);

impl Client {
    /// Sets the size of the largest reply, in bytes. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Sets the size of the largest request, in bytes. By default there is no limit.
    #[must_use]
    pub fn max_encoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_encoding_message_size(limit))
    }

    /// Makes a call that has one reply.
    pub fn receive_one<M: Payload>(
        &mut self,
        path: &'static str,
        requests: Requests,
    ) -> Call<'_, M> {
        let call = self.one_encoded(path, requests);
        Box::pin(async move {
            let (metadata, bytes, extensions) = call.await?.into_parts();
            Ok(Response::from_parts(metadata, decode(bytes)?, extensions))
        })
    }

    /// Makes a call that has a stream of replies.
    pub fn receive_stream<M: Payload>(
        &mut self,
        path: &'static str,
        requests: Requests,
    ) -> Call<'_, Streaming<M>> {
        let call = self.encoded_stream(path, requests);
        Box::pin(async move { Ok(call.await?.map(Streaming::new)) })
    }

    fn one_encoded(&mut self, path: &'static str, requests: Requests) -> Call<'_, Bytes> {
        let path = PathAndQuery::from_static(path);
        Box::pin(async move {
            // Without the inner boxes, the compiler can't prove that this future is `Send`.
            self.0.ready().boxed().await.map_err(not_ready)?;
            self.0
                .client_streaming(requests, path, AnyCodec)
                .boxed()
                .await
        })
    }

    fn encoded_stream(
        &mut self,
        path: &'static str,
        requests: Requests,
    ) -> Call<'_, tonic::Streaming<Bytes>> {
        let path = PathAndQuery::from_static(path);
        Box::pin(async move {
            self.0.ready().boxed().await.map_err(not_ready)?;
            self.0.streaming(requests, path, AnyCodec).boxed().await
        })
    }
}

fn not_ready(error: BoxError) -> Status {
    Status::unknown(format!("Service was not ready: {error}"))
}
