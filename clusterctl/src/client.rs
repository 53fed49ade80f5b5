//! The connection to clusterd.

use crate::contexts::Target;
use crate::engine::Engine;
use crate::host::Host;
use crate::slow_reply::NoticeChannel;
use crate::stale::StaleHeader;
use anyhow::{Context, Result};
use api::proto::{control_client::ControlClient, daemon_client::DaemonClient};
use hyper_util::rt::TokioIo;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};

/// Largest accepted message, in bytes. A list of many thousand tasks stays below it.
const MESSAGE_LIMIT: usize = 64 << 20;

/// Unread bytes of all calls. Far above the limit of one call, so that a paused tunnel delays no other.
const CONNECTION_WINDOW: u32 = 256 << 20;

/// A connection to one clusterd.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    stale: bool,
    /// Host of the first connection.
    pub host: String,
    /// If that is another manager than the context names: the id of the named node, or an empty text if it has never answered.
    pub stands_in_for: Option<String>,
}

impl Client {
    /// Returns a client for the cluster's API, which a manager serves.
    pub fn control(&self) -> ControlClient {
        ControlClient::new(InterceptedService::new(
            NoticeChannel {
                channel: self.channel.clone(),
                is_patient: false,
            },
            StaleHeader(self.stale),
        ))
        .max_decoding_message_size(MESSAGE_LIMIT)
    }

    /// Returns a client for uploads and other calls that take long and show their own progress.
    pub fn uploads(&self) -> ControlClient {
        let channel = NoticeChannel {
            channel: self.channel.clone(),
            is_patient: true,
        };
        ControlClient::new(InterceptedService::new(channel, StaleHeader(self.stale)))
    }

    /// Returns a client for the Docker API of a node, or of this node.
    pub fn engine(&self, node: Option<&str>) -> Engine {
        Engine::new(self.channel.clone(), node)
    }

    /// Returns a copy whose reads any manager may answer from its local state.
    pub fn with_stale_reads(&self) -> Self {
        Self {
            stale: true,
            ..self.clone()
        }
    }

    /// Returns whether any manager may answer reads from its local state.
    pub fn has_stale_reads(&self) -> bool {
        self.stale
    }

    /// Returns a client for the API of this node's own clusterd.
    pub fn daemon(&self) -> DaemonClient {
        DaemonClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_LIMIT)
    }
}

/// Connects to clusterd.
///
/// # Errors
/// Names the socket, why it can't be reached, and the cure.
pub async fn connect(host: &str, stale: bool) -> Result<Client> {
    let client = open(host, &[], Target::of_host(host)).await?;
    Ok(Client { stale, ..client })
}

/// Connects with options for ssh. After a lost connection, the next call goes to `again`; none is sent twice.
pub async fn open(host: &str, options: &[&str], again: Target) -> Result<Client> {
    // The channel's own error would hide the cause: make the first connection here.
    let mut first = Some(Host::parse(host)?.connect(options).await?);
    let endpoint =
        Endpoint::from_static("http://clusterd").initial_connection_window_size(CONNECTION_WINDOW);
    let connector = tower::service_fn(move |_: Uri| {
        let (again, first) = (again.clone(), first.take());
        async move {
            match first {
                Some(first) => Ok(TokioIo::new(first)),
                None => again.reconnect().await.map(TokioIo::new),
            }
        }
    });
    let channel = endpoint
        .connect_with_connector(connector)
        .await
        .context("can't connect to clusterd")?;
    Ok(Client {
        channel,
        stale: false,
        host: host.to_owned(),
        stands_in_for: None,
    })
}
