//! Sources of layers: registries here, other nodes elsewhere.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use reqwest::header::RANGE;
use reqwest::{Method, RequestBuilder, StatusCode};

use crate::digest::Digest;
use crate::error::Result;
use crate::registry::Registry;

/// Pieces of a layer.
pub type Chunks<'a> = BoxStream<'a, Result<Bytes>>;

/// Untrusted source of layers.
pub trait LayerSource: Send + Sync {
    /// Returns a layer from the byte `offset` on.
    fn read(&self, layer: Digest, offset: u64) -> BoxFuture<'_, Result<Chunks<'_>>>;
}

impl LayerSource for Registry {
    fn read(&self, layer: Digest, offset: u64) -> BoxFuture<'_, Result<Chunks<'_>>> {
        Box::pin(async move {
            let range = |request: RequestBuilder| match offset {
                0 => request,
                _ => request.header(RANGE, format!("bytes={offset}-")),
            };
            let response = self
                .send(Method::GET, &format!("blobs/{layer}"), range)
                .await?;
            // A server without ranges sends the whole layer.
            let known = if response.status() == StatusCode::PARTIAL_CONTENT {
                0
            } else {
                offset
            };
            let chunks =
                stream::try_unfold((response, known), move |(mut response, known)| async move {
                    Ok(self.chunk(&mut response).await?.map(|chunk| {
                        let skipped = known.min(chunk.len() as u64);
                        (chunk.slice(skipped as usize..), (response, known - skipped))
                    }))
                });
            Ok(chunks.boxed())
        })
    }
}
