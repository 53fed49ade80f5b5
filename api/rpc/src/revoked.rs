//! Connections with nodes that were removed from the cluster: open ones are closed and new ones refused.
//!
//! A node's id is never used again, so a removal is final. Managers learn of removals from the replicated state,
//! workers through their session with a manager.

use crate::identity::Identity;
use crate::places::Place;
use api::model::{NodeId, REVOKED_MAX};
use futures_util::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::unconstrained;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

/// Time that a removed node's connection stays open, so that the node receives the refusal that tells it of its
/// removal.
const REFUSAL_TIME: Duration = Duration::from_millis(500);

/// Removed nodes, and a way to close the connections of every other node.
#[derive(Debug, Default)]
pub struct Revoked(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    gone: BTreeSet<NodeId>,
    /// One entry for each node with connections.
    open: BTreeMap<NodeId, Removal>,
}

/// Closes the connections of one node.
#[derive(Debug, Clone, Default)]
struct Removal {
    /// Set before the token is cancelled, so that a task woken by the token sees it.
    has_begun: Arc<AtomicBool>,
    token: CancellationToken,
}

impl Revoked {
    fn table(&self) -> std::sync::MutexGuard<'_, Table> {
        // A panic can't leave the table half changed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds removed nodes and closes their connections.
    pub fn add(&self, gone: impl IntoIterator<Item = NodeId>) {
        let mut table = self.table();
        let mut named = BTreeSet::new();
        for node in gone {
            named.insert(node);
            if table.gone.insert(node) {
                tracing::debug!(%node, "its connections end: it was removed");
            }
            if let Some(open) = table.open.remove(&node) {
                open.has_begun.store(true, Ordering::Release);
                open.token.cancel();
            }
        }
        // Certificates of nodes that are no longer listed have expired.
        if table.gone.len() > 2 * REVOKED_MAX {
            table.gone = named;
        }
    }

    /// Returns whether the node was removed.
    #[must_use]
    pub fn is_gone(&self, node: NodeId) -> bool {
        self.table().gone.contains(&node)
    }

    /// Returns what closes a connection of this node, or `None` if the node was removed.
    fn admit(&self, node: NodeId) -> Option<Removal> {
        let mut table = self.table();
        if table.gone.contains(&node) {
            return None;
        }
        let open = table.open.entry(node).or_default();
        Some(Removal {
            has_begun: open.has_begun.clone(),
            token: open.token.child_token(),
        })
    }

    /// Wraps an incoming connection whose handshake is done. It closes when the peer is removed. A peer that was
    /// removed earlier keeps it for [`REFUSAL_TIME`], which is enough to receive a refusal.
    pub fn guard_caller<S>(&self, stream: S, peer: Option<&[CertificateDer<'_>]>) -> Guarded<S> {
        type Over = BoxFuture<'static, ()>;
        let refusal_sent = async || tokio::time::sleep(REFUSAL_TIME).await;
        let (has_begun, over): (_, Over) = match node_of(peer).map(|node| self.admit(node)) {
            Some(Some(Removal { has_begun, token })) => {
                let over = async move {
                    token.cancelled().await;
                    refusal_sent().await;
                };
                (has_begun, Box::pin(over))
            }
            Some(None) => (Arc::new(true.into()), Box::pin(refusal_sent())),
            // A peer without a node's certificate can't be removed.
            None => (Arc::default(), Box::pin(std::future::pending())),
        };
        Guarded {
            inner: stream,
            first: io::Cursor::default(),
            // Unconstrained: tokio's task budget would otherwise delay the timer, too.
            over: Some(End {
                has_begun,
                over: Box::pin(unconstrained(over)),
                wakes: None,
            }),
        }
    }

    /// Wraps an outgoing connection whose handshake is done. It closes when the peer is removed.
    ///
    /// # Errors
    /// If the peer was removed earlier.
    pub fn guard<S>(
        &self,
        stream: S,
        peer: Option<&[CertificateDer<'_>]>,
    ) -> io::Result<Guarded<S>> {
        match node_of(peer).filter(|node| self.is_gone(*node)) {
            Some(node) => Err(io::Error::other(format!(
                "node {node} was removed from the cluster"
            ))),
            None => Ok(self.guard_caller(stream, peer)),
        }
    }
}

/// Returns the node that a peer's certificates identify.
#[must_use]
pub fn node_of(peer: Option<&[CertificateDer<'_>]>) -> Option<NodeId> {
    let certificate = peer.and_then(|chain| chain.first())?;
    let identity = Identity::from_der(certificate).ok()?;
    Some(identity.node)
}

/// Connection that closes when the peer is removed from the cluster.
pub struct Guarded<S> {
    inner: S,
    /// Bytes that were already read from the connection, positioned at the next one to return.
    first: io::Cursor<Vec<u8>>,
    /// `None` once the connection is closed.
    over: Option<End>,
}

/// Pending end of a connection. It is polled thousands of times a second, so the check has to be cheap.
struct End {
    /// While false, there is nothing to poll for a task that is already registered to be woken.
    has_begun: Arc<AtomicBool>,
    over: BoxFuture<'static, ()>,
    wakes: Option<Waker>,
}

impl End {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_known = |wakes: &Waker| wakes.will_wake(cx.waker());
        if !self.wakes.as_ref().is_some_and(is_known) {
            self.wakes = Some(cx.waker().clone());
        } else if !self.has_begun.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        self.over.as_mut().poll(cx)
    }
}

impl<S> Guarded<S> {
    /// Returns the connection with bytes that were already read, which are returned first.
    pub fn after(mut self, first: Vec<u8>) -> Self {
        self.first = io::Cursor::new(first);
        self
    }

    /// Returns the connection of a peer without a node's certificate, which keeps a place and closes when it loses it.
    pub fn holding(mut self, place: Place) -> Self {
        self.over = Some(End {
            has_begun: Arc::new(true.into()),
            over: Box::pin(async move { place.lost().await }),
            wakes: None,
        });
        self
    }

    /// Returns `polled`, or an error once the connection has to close. The end is checked only when there is nothing to
    /// read or write, which happens soon even on a busy connection: tokio's task budget makes each task wait.
    fn check<T>(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let Some(over) = &mut self.over else {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        };
        if polled.is_pending() && over.poll(cx).is_ready() {
            self.over = None;
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        polled
    }
}

impl<S: Connected> Connected for Guarded<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.inner.connect_info()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Guarded<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buffer.remaining() > 0 && self.first.position() < self.first.get_ref().len() as u64 {
            return Pin::new(&mut self.first).poll_read(cx, buffer);
        }
        let polled = Pin::new(&mut self.inner).poll_read(cx, buffer);
        self.check(cx, polled)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Guarded<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(cx, data);
        self.check(cx, polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write_vectored(cx, data);
        self.check(cx, polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::certificate;
    use tokio::io::AsyncReadExt;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_silent_connection_closes_when_its_peer_is_removed() {
        let (node, revoked) = (NodeId(7), Revoked::default());
        let peer = [certificate(node, 4000)];
        let (_other, stream) = tokio::io::duplex(64);
        let mut stream = revoked.guard_caller(stream, Some(&peer));
        let mut buffer = [0; 64];
        // Two tasks read one after the other.
        let early = timeout(Duration::from_millis(10), stream.read(&mut buffer)).await;
        assert!(early.is_err());
        let reading = tokio::spawn(async move { stream.read(&mut [0; 64]).await });
        tokio::task::yield_now().await;
        revoked.add([node]);
        let read = timeout(REFUSAL_TIME * 40, reading).await.expect("it ended");
        let kind = read.expect("no panic").map_err(|error| error.kind());
        assert_eq!(kind, Err(io::ErrorKind::ConnectionAborted));
        // A connection made after the removal lives for [`REFUSAL_TIME`].
        let (_other, stream) = tokio::io::duplex(64);
        let mut stream = revoked.guard_caller(stream, Some(&peer));
        let read = timeout(REFUSAL_TIME * 40, stream.read(&mut buffer)).await;
        assert!(read.expect("it ended").is_err());
    }

    #[tokio::test]
    async fn a_busy_connection_closes_when_its_peer_is_removed() {
        let (node, revoked) = (NodeId(7), Revoked::default());
        let peer = [certificate(node, 4000)];
        let mut stream = revoked.guard_caller(tokio::io::repeat(0), Some(&peer));
        let mut buffer = [0; 64];
        assert!(stream.read(&mut buffer).await.is_ok());
        revoked.add([node]);
        let reading = async { while stream.read(&mut buffer).await.is_ok() {} };
        timeout(REFUSAL_TIME * 40, reading).await.expect("it ended");
    }
}
