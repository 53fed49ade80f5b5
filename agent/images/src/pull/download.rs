//! Downloads a layer. After a failure, continues at the same byte with the same source or the next.

use bytes::Bytes;
use futures_util::TryStreamExt;
use tokio::sync::mpsc;

use super::source::LayerSource;
use crate::documents::ParsedLayer;
use crate::error::{Error, Result};
use crate::limits::within;
use crate::progress::Counter;
use crate::registry::backoff;

/// Number of bytes after which earlier failures no longer count.
const HEADWAY_BYTES: u64 = 64 << 10;

/// Download in progress.
pub(super) struct Download<'a> {
    /// Name of the layer, for messages.
    pub object: &'a str,
    pub layer: &'a ParsedLayer,
    pub counter: Counter,
    /// Receives the layer, and checks its digest.
    pub output: mpsc::Sender<Bytes>,
    pub offset: u64,
}

impl Download<'_> {
    /// Sends the layer to the output. Ends without an error if the output is closed.
    pub async fn run(mut self, mut sources: Vec<&dyn LayerSource>) -> Result<()> {
        let mut retries = 0;
        while let Some(&source) = sources.first() {
            let start = self.offset;
            let error = match self.read(source).await {
                Ok(()) => break,
                Err(error @ Error::Invalid { .. }) => return Err(error),
                Err(_) if self.offset == self.layer.size => break,
                Err(error) => error,
            };
            if self.offset - start >= HEADWAY_BYTES {
                retries = 0;
            }
            tracing::info!(layer = self.object, offset = self.offset, %error, "a download was interrupted");
            let may_pass = matches!(error, Error::Registry { .. } | Error::Peer { .. });
            match backoff(retries) {
                _ if sources.len() > 1 && self.offset == start => sources = sources.split_off(1),
                Some(pause) if may_pass => {
                    tokio::time::sleep(pause).await;
                    retries += 1;
                }
                _ => return Err(error),
            }
        }
        Ok(())
    }

    async fn read(&mut self, source: &dyn LayerSource) -> Result<()> {
        let mut chunks = source.read(self.layer.blob, self.offset).await?;
        while let Some(chunk) = chunks.try_next().await? {
            self.offset += chunk.len() as u64;
            within("layer in bytes", self.offset, self.layer.size)
                .map_err(|fault| Error::invalid(self.object, fault))?;
            self.counter.add(chunk.len() as u64);
            if self.output.send(chunk).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}
