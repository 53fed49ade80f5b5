//! Connection to a node's Docker socket, carried by a streaming call.

use crate::stale::StaleHeader;
use anyhow::{Result, bail};
use api::proto::{TunnelData, control_client::ControlClient, daemon_client::DaemonClient};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use std::io;
use tokio::io::{DuplexStream, Join};
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::Code;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// Largest piece of the input, in bytes.
const PIECE_MAX: usize = 64 << 10;

/// Connection whose `shutdown` closes only the direction to the node.
pub type Tunnel = Join<StreamReader<BoxStream<'static, io::Result<Bytes>>, Bytes>, DuplexStream>;

/// Way to a node.
#[derive(Clone)]
pub struct Route {
    pub channel: Channel,
    /// `None` for the node at the other end of the channel.
    pub node: Option<String>,
}

impl Route {
    pub async fn connect(&self) -> Result<Tunnel> {
        let (writer, written) = tokio::io::duplex(PIECE_MAX);
        let input = ReaderStream::with_capacity(written, PIECE_MAX).map(|data| TunnelData {
            // A pipe in memory has no read errors.
            data: data.unwrap_or_default(),
            node: String::new(),
        });
        let channel = self.channel.clone();
        let opened = match self.other_node().await? {
            None => DaemonClient::new(channel).tunnel(input).await,
            Some(node) => {
                let first = TunnelData {
                    data: Bytes::new(),
                    node,
                };
                // The user's own manager connects to the node, so that the tunnel doesn't depend on a leader.
                ControlClient::new(InterceptedService::new(channel, StaleHeader(true)))
                    .tunnel(stream::iter([first]).chain(input))
                    .await
            }
        };
        let output = match opened {
            Err(status) if status.code() == Code::Unimplemented => {
                bail!(
                    "clusterd is older than clusterctl and has no Docker API; upgrade and restart it"
                )
            }
            opened => opened?.into_inner(),
        };
        let output = output.map(|message| match message {
            Ok(message) => Ok(message.data),
            Err(_) => Err(io::Error::other("the connection to the node was lost")),
        });
        Ok(tokio::io::join(StreamReader::new(output.boxed()), writer))
    }

    /// Returns the node unless it is the user's own, which needs no manager.
    async fn other_node(&self) -> Result<Option<String>> {
        let Some(node) = &self.node else {
            return Ok(None);
        };
        let request = api::proto::GetInfoRequest::default();
        let own = DaemonClient::new(self.channel.clone())
            .get_info(request)
            .await?
            .into_inner();
        Ok((*node != own.hostname && node != "self").then(|| node.clone()))
    }
}
