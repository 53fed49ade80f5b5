//! Connections to other managers that follow a change of their address.
//!
//! openraft keeps the connection that it once made. So each call first compares the manager's current address, and
//! connects anew if it has changed.

use crate::addresses::Addresses;
use crate::types::{Peer, TypeConfig};
use futures_util::Stream;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use std::sync::Arc;

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

#[derive(Debug, Clone, Copy)]
enum Purpose {
    Entries,
    Heartbeats,
    Snapshots,
}

/// Factory of [`ReconnectingClient`]s.
pub(crate) struct ReconnectingFactory<N> {
    factory: Arc<tokio::sync::Mutex<N>>,
    addresses: Addresses,
}

impl<N> ReconnectingFactory<N> {
    pub fn new(factory: N, addresses: Addresses) -> Self {
        Self {
            factory: Arc::new(tokio::sync::Mutex::new(factory)),
            addresses,
        }
    }
}

async fn connect<N>(
    factory: &tokio::sync::Mutex<N>,
    purpose: Purpose,
    target: u64,
    peer: &Peer,
) -> N::Network
where
    N: RaftNetworkFactory<TypeConfig>,
{
    let mut factory = factory.lock().await;
    match purpose {
        Purpose::Entries => factory.new_client(target, peer).await,
        Purpose::Heartbeats => factory.new_heartbeat_client(target, peer).await,
        Purpose::Snapshots => factory.new_snapshot_client(target, peer).await,
    }
}

impl<N> ReconnectingFactory<N>
where
    N: RaftNetworkFactory<TypeConfig>,
{
    async fn client(&self, purpose: Purpose, target: u64, peer: &Peer) -> ReconnectingClient<N> {
        let client = connect(&self.factory, purpose, target, peer).await;
        let (factory, addresses) = (self.factory.clone(), self.addresses.clone());
        ReconnectingClient {
            factory,
            addresses,
            purpose,
            target,
            peer: peer.clone(),
            client,
        }
    }
}

impl<N> RaftNetworkFactory<TypeConfig> for ReconnectingFactory<N>
where
    N: RaftNetworkFactory<TypeConfig>,
    N::Network: RaftNetworkV2<TypeConfig>,
{
    type Network = ReconnectingClient<N>;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> ReconnectingClient<N> {
        self.client(Purpose::Entries, target, peer).await
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> ReconnectingClient<N> {
        self.client(Purpose::Heartbeats, target, peer).await
    }

    async fn new_snapshot_client(&mut self, target: u64, peer: &Peer) -> ReconnectingClient<N> {
        self.client(Purpose::Snapshots, target, peer).await
    }
}

/// Client of one manager.
pub(crate) struct ReconnectingClient<N: RaftNetworkFactory<TypeConfig>> {
    factory: Arc<tokio::sync::Mutex<N>>,
    addresses: Addresses,
    purpose: Purpose,
    target: u64,
    /// Address that the client is connected to.
    peer: Peer,
    client: N::Network,
}

impl<N: RaftNetworkFactory<TypeConfig>> ReconnectingClient<N> {
    /// Returns the client, reconnected if the manager has another address now.
    async fn current(&mut self) -> &mut N::Network {
        let now = self
            .addresses
            .get(self.target)
            .filter(|now| *now != self.peer);
        if let Some(now) = now {
            tracing::info!(before = %self.peer, %now, "reconnecting to a manager whose address has changed");
            self.client = connect(&self.factory, self.purpose, self.target, &now).await;
            self.peer = now;
        }
        &mut self.client
    }
}

impl<N> RaftNetworkV2<TypeConfig> for ReconnectingClient<N>
where
    N: RaftNetworkFactory<TypeConfig>,
    N::Network: RaftNetworkV2<TypeConfig>,
{
    type SnapshotData = <N::Network as RaftNetworkV2<TypeConfig>>::SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        RaftNetworkV2::append_entries(self.current().await, request, option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            RaftNetworkV2::stream_append(self.current().await, requests, option).await
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        RaftNetworkV2::vote(self.current().await, request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        RaftNetworkV2::pre_vote(self.current().await, request, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Self::SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        RaftNetworkV2::full_snapshot(self.current().await, vote, snapshot, cancel, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        RaftNetworkV2::transfer_leader(self.current().await, request, option).await
    }

    fn backoff(&self) -> Option<Backoff> {
        RaftNetworkV2::backoff(&self.client)
    }
}
