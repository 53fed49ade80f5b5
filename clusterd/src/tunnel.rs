//! End of a tunnel: connects the two streams of a call to this node's Docker API.

use api::Streaming;
use api::proto::TunnelData;
use docker_api::Parts;
use futures_util::stream::{BoxStream, StreamExt};
use rpc::auth::Principal;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio_util::io::ReaderStream;
use tonic::{Request, Status};

/// Largest piece of the output, in bytes.
const PIECE_MAX: usize = 64 << 10;

/// Bytes from the Docker API.
pub type Output = BoxStream<'static, Result<TunnelData, Status>>;

/// Serves the Docker API to the call's principal. Each direction ends independently of the other.
///
/// # Errors
/// If there are no free file descriptors.
pub fn open(docker: &Arc<Parts>, call: Request<Streaming<TunnelData>>) -> Result<Output, Status> {
    let (stream, served) = UnixStream::pair().map_err(|error| {
        Status::unavailable(format!("can't connect to the Docker API: {error}"))
    })?;
    let principal = Principal::of_call(&call);
    support::task::spawn(docker_api::serve(
        docker.clone(),
        principal,
        Box::new(served),
    ));
    let mut input = call.into_inner();
    let (reader, mut writer) = stream.into_split();
    support::task::spawn(async move {
        // The API may answer before it has read a whole request. The rest is discarded, since a call whose input is
        // dropped would be reset before the client has read the answer.
        let mut is_open = true;
        while let Ok(Some(message)) = input.message().await {
            is_open = is_open && writer.write_all(&message.data).await.is_ok();
        }
    });
    // A Unix socket fails only if the API has closed it with unread input, and after all output was read.
    let output = ReaderStream::with_capacity(reader, PIECE_MAX).filter_map(|read| {
        let node = String::new();
        std::future::ready(read.ok().map(|data| TunnelData { data, node }))
    });
    Ok(output.map(Ok).boxed())
}
