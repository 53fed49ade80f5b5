//! Copies an image from other nodes.

use api::proto::{
    DescribeImageRequest, ImageHolder, ReadLayerRequest, images_client::ImagesClient,
};
use futures_util::future::BoxFuture;
use images::{Chunks, Digest, Error, ImageId, LayerSource, ProgressFn, Result, Store};
use rpc::dialer::{Dialer, Lane};
use std::time::Duration;
use tonic::Status;

/// Time without data after which a node counts as failed.
const READ_BOUND: Duration = Duration::from_secs(30);
/// Largest message in bytes: a manifest and a config.
const MESSAGE_LIMIT: usize = 9 << 20;

/// Node that has an image.
pub(crate) struct Peer {
    pub hostname: String,
    client: ImagesClient,
}

impl Peer {
    pub fn new(dialer: &Dialer, holder: ImageHolder) -> Option<Self> {
        let node = api::convert::node_id(&holder.node).ok()?;
        let client = ImagesClient::new(dialer.lane(&holder.addr, node, Lane::Images));
        Some(Self {
            hostname: holder.hostname,
            client: client.max_decoding_message_size(MESSAGE_LIMIT),
        })
    }

    async fn answer<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T> {
        let reason = match tokio::time::timeout(READ_BOUND, call).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => format!("no answer within {} s", READ_BOUND.as_secs()),
        };
        Err(Error::Peer {
            node: self.hostname.clone(),
            reason,
        })
    }
}

impl LayerSource for Peer {
    fn read(&self, layer: Digest, offset: u64) -> BoxFuture<'_, Result<Chunks<'_>>> {
        Box::pin(async move {
            let request = ReadLayerRequest {
                digest: layer.to_string(),
                offset,
            };
            let stream = self
                .answer(self.client.clone().read_layer(request))
                .await?
                .into_inner();
            let chunks = futures_util::stream::try_unfold(stream, move |mut stream| async move {
                let chunk = self.answer(stream.message()).await?;
                Ok(chunk.map(|chunk| (chunk.data, stream)))
            });
            Ok(Box::pin(chunks) as Chunks<'_>)
        })
    }
}

/// Copies an image from all peers at once. If that fails, tries each alone, since one may have damaged data. Returns
/// false if there are no peers.
pub(crate) async fn copy(
    store: &Store,
    id: ImageId,
    peers: &[Peer],
    progress: &ProgressFn,
) -> Result<bool> {
    let mut groups: Vec<&[Peer]> = peers.chunks(1).collect();
    if peers.len() > 1 {
        groups.insert(0, peers);
    }
    let mut result = Ok(false);
    for group in groups {
        result = copy_from(store, id, group, progress).await.map(|()| true);
        match &result {
            Ok(_) | Err(Error::DiskFull { .. }) => break,
            Err(error) => tracing::warn!(image = %id, %error, "copying an image failed"),
        }
    }
    result
}

async fn copy_from(
    store: &Store,
    id: ImageId,
    peers: &[Peer],
    progress: &ProgressFn,
) -> Result<()> {
    let first = &peers[0];
    tracing::info!(image = %id, from = first.hostname, sources = peers.len(), "copying an image");
    let request = DescribeImageRequest { id: id.to_string() };
    let image = first
        .answer(first.client.clone().describe(request))
        .await?
        .into_inner();
    let sources: Vec<_> = peers.iter().map(|peer| peer as &dyn LayerSource).collect();
    store
        .receive(
            id,
            image.manifest.into(),
            image.config.into(),
            &sources,
            progress,
        )
        .await
        .map(drop)
}
