//! Connections to other nodes, cached by address, expected name and lane.
//!
//! The cache is bounded. A channel that is evicted lives on while a caller holds it. Channels connect on first use and
//! reconnect after a failure.

use crate::identity::{MANAGER_NAME, node_name};
use crate::revoked::{Guarded, Revoked};
use crate::tcp::set_low_latency;
use crate::tls::Tls;
use api::model::Command;
use api::model::NodeId;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

/// Number of cached channels.
const CACHE: usize = 256;
/// Timeout of the TCP connection: long enough for one lost packet to be sent again. A machine that is gone costs this
/// much at each attempt.
const REACH_BOUND: Duration = Duration::from_millis(1_250);
/// Timeout of the TCP connection and the TLS handshake together.
const CONNECT_BOUND: Duration = Duration::from_secs(3);
/// Size of the first read from a new connection, bytes.
const FIRST_MAX: usize = 1_024;
/// Interval of keepalive pings on an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Time without an answer to a ping after which a connection is closed.
const KEEPALIVE_BOUND: Duration = Duration::from_secs(3);

/// Purpose of a connection. Each has its own, so that urgent calls don't wait behind bulk data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Ordinary calls.
    Calls,
    /// Log entries between managers.
    Raft,
    /// Raft's heartbeats and votes.
    Pulse,
    /// Snapshots.
    Bulk,
    /// Layers of images.
    Images,
}

/// Reason that a node can't be reached.
#[derive(Debug, thiserror::Error)]
#[error("{addr} can't be reached: {cause}{}", .kind.cure())]
pub struct DialError {
    /// `host:port`.
    pub addr: String,
    /// Message of the network or of TLS.
    pub cause: String,
    /// Kind of the cause.
    pub kind: DialFault,
}

/// Causes of a failed connection that callers tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DialFault {
    /// A certificate isn't valid at the time of the machine that checks it.
    Clocks,
    /// A node of this cluster was called as a manager, and isn't one.
    NoManager,
    /// Anything else.
    Other,
}

impl DialFault {
    /// Returns the text that follows the cause.
    fn cure(self) -> String {
        match self {
            Self::Clocks => format!(
                "; one of the two machines' clocks may be wrong: compare them, and set the wrong one ({})",
                Command::set_clock()
            ),
            Self::NoManager | Self::Other => String::new(),
        }
    }
}

impl DialError {
    /// Returns the failed connection among the causes of an error, if it is of this kind.
    pub fn find<'e>(
        error: &'e (dyn std::error::Error + 'static),
        kind: DialFault,
    ) -> Option<&'e Self> {
        let mut causes = std::iter::successors(Some(error), |it| it.source());
        causes
            .find_map(|it| it.downcast_ref::<Self>())
            .filter(|it| it.kind == kind)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Key {
    addr: String,
    name: String,
    lane: Lane,
}

#[derive(Debug, Default)]
struct Cache {
    channels: HashMap<Key, (Channel, u64)>,
    clock: u64,
}

/// Opens and caches connections. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Dialer {
    tls: Arc<Tls>,
    cache: Arc<Mutex<Cache>>,
}

impl Dialer {
    /// Creates a dialer that shows this node's certificate.
    #[must_use]
    pub fn new(tls: Arc<Tls>) -> Self {
        Self {
            tls,
            cache: Arc::default(),
        }
    }

    /// Returns this node's TLS configuration.
    #[must_use]
    pub fn tls(&self) -> &Arc<Tls> {
        &self.tls
    }

    /// Returns a channel to any manager at `host:port`.
    #[must_use]
    pub fn manager(&self, addr: &str) -> Channel {
        self.channel(addr, MANAGER_NAME, Lane::Calls)
    }

    /// Returns a channel with a connection of its own to any manager at `host:port`, for an agent's session. On a
    /// shared connection that broke silently, a new session would wait seconds for the timeout.
    #[must_use]
    pub fn session(&self, addr: &str) -> Channel {
        self.fresh(addr, MANAGER_NAME.to_owned(), self.tls.revoked().clone())
    }

    /// Returns a channel to this node at `host:port`. It fails if another node answers there.
    #[must_use]
    pub fn node(&self, addr: &str, node: NodeId) -> Channel {
        self.channel(addr, &node_name(node), Lane::Calls)
    }

    /// Returns a channel to this node with a connection of its own, for a stream whose reader may pause for long. Such a
    /// stream would use up the window of a shared connection.
    #[must_use]
    pub fn unshared(&self, addr: &str, node: NodeId) -> Channel {
        self.fresh(addr, node_name(node), self.tls.revoked().clone())
    }

    /// Returns a channel to this node in a lane.
    #[must_use]
    pub fn lane(&self, addr: &str, node: NodeId, lane: Lane) -> Channel {
        self.channel(addr, &node_name(node), lane)
    }

    /// Returns a channel to a removed node, to tell it of its removal. [`Revoked`] refuses all other connections to it.
    /// Not cached.
    #[must_use]
    pub fn former(&self, addr: &str, node: NodeId) -> Channel {
        self.fresh(addr, node_name(node), Arc::default())
    }

    /// Empties the cache, so that the next calls connect with the current certificate.
    pub fn forget_all(&self) {
        self.cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .channels
            .clear();
    }

    fn fresh(&self, addr: &str, name: String, revoked: Arc<Revoked>) -> Channel {
        let (tls, addr) = (self.tls.clone(), addr.to_owned());
        lazy(move || {
            let (tls, addr, name) = (tls.clone(), addr.clone(), name.clone());
            let revoked = revoked.clone();
            async move { connect(&addr, &name, tls.client(), &revoked).await }
        })
    }

    fn channel(&self, addr: &str, name: &str, lane: Lane) -> Channel {
        let key = Key {
            addr: addr.to_owned(),
            name: name.to_owned(),
            lane,
        };
        // A panic can't leave the map half changed.
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.clock += 1;
        let clock = cache.clock;
        if let Some((channel, used)) = cache.channels.get_mut(&key) {
            *used = clock;
            return channel.clone();
        }
        if cache.channels.len() >= CACHE
            && let Some(oldest) = cache
                .channels
                .iter()
                .min_by_key(|(_, (_, used))| *used)
                .map(|(k, _)| k.clone())
        {
            cache.channels.remove(&oldest);
        }
        let (tls, to) = (self.tls.clone(), key.clone());
        let channel = lazy(move || {
            let (tls, to) = (tls.clone(), to.clone());
            async move { connect(&to.addr, &to.name, tls.client(), tls.revoked()).await }
        });
        cache.channels.insert(key, (channel.clone(), clock));
        channel
    }
}

/// Returns a channel that connects on first use.
fn lazy<F, Fut>(connect: F) -> Channel
where
    F: Fn() -> Fut + Send + 'static,
    Fut: Future<Output = Result<Guarded<TlsStream<TcpStream>>, DialError>> + Send + 'static,
{
    Endpoint::from_static("http://node.cluster.internal")
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE_BOUND)
        .keep_alive_while_idle(true)
        // Each frame is written separately, so the default of 16 KiB slows down layers.
        .max_frame_size(256 << 10)
        .connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let stream = connect();
            async move { stream.await.map(TokioIo::new) }
        }))
}

/// Returns a channel for a node that has no certificate yet.
#[must_use]
pub fn without_certificate(addr: &str, config: Arc<ClientConfig>) -> Channel {
    let addr = addr.to_owned();
    lazy(move || {
        let (addr, config) = (addr.clone(), config.clone());
        async move { connect(&addr, MANAGER_NAME, config, &Revoked::default()).await }
    })
}

async fn connect(
    addr: &str,
    name: &str,
    config: Arc<ClientConfig>,
    revoked: &Revoked,
) -> Result<Guarded<TlsStream<TcpStream>>, DialError> {
    let failed = |(kind, cause)| DialError {
        addr: addr.to_owned(),
        cause,
        kind,
    };
    let opened = tokio::time::timeout(CONNECT_BOUND, async {
        let tcp = tokio::time::timeout(REACH_BOUND, TcpStream::connect(addr));
        let tcp = tcp.await.map_err(|_| {
            io::Error::other(format!("no answer within {} ms", REACH_BOUND.as_millis()))
        })??;
        set_low_latency(&tcp);
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let mut stream = TlsConnector::from(config).connect(name, tcp).await?;
        let peer = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
        // The client's handshake is complete before the server has verified the client's certificate. Both sides of an
        // HTTP/2 connection start with a settings frame: once the server's has arrived, the certificate was accepted.
        // Until then no call is sent, so a refused call can't have been executed.
        let mut first = vec![0; FIRST_MAX];
        let read = stream.read(&mut first).await?;
        if read == 0 {
            return Err(io::Error::other("it closed the connection at once"));
        }
        first.truncate(read);
        Ok(revoked.guard(stream, peer.as_deref())?.after(first))
    })
    .await;
    match opened {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(failed(explain(&error, name))),
        Err(_) => Err(failed((
            DialFault::Other,
            format!("no answer within {} s", CONNECT_BOUND.as_secs()),
        ))),
    }
}

/// Returns the message for a failed connection, with cause and cure where TLS gives only a code.
fn explain(error: &io::Error, name: &str) -> (DialFault, String) {
    use DialFault::{Clocks, NoManager, Other};
    use rustls::CertificateError as Bad;
    let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref()) else {
        return (Other, error.to_string());
    };
    let other = || refusal_of_ours(tls).unwrap_or_else(|| (Other, format!("TLS: {tls}")));
    let rustls::Error::InvalidCertificate(bad) = tls else {
        return other();
    };
    match bad {
        Bad::UnknownIssuer => (Other, "its certificate is not of this cluster".into()),
        Bad::NotValidForName | Bad::NotValidForNameContext { .. } => match name {
            MANAGER_NAME => (NoManager, "it is not a manager".into()),
            _ => (
                Other,
                format!(
                    "it is another node than {}",
                    name.split('.').next().unwrap_or(name)
                ),
            ),
        },
        Bad::ExpiredContext { time, not_after } => {
            let (then, now) = (shown(not_after.as_secs()), shown(time.as_secs()));
            (
                Clocks,
                format!("its certificate has expired, at {then}, and here it is {now}"),
            )
        }
        Bad::Expired => (Clocks, "its certificate has expired".into()),
        Bad::NotValidYetContext { time, not_before } => {
            let (then, now) = (shown(not_before.as_secs()), shown(time.as_secs()));
            (
                Clocks,
                format!("its certificate is not valid before {then}, and here it is {now}"),
            )
        }
        Bad::NotValidYet => (Clocks, "its certificate is not valid yet".into()),
        _ => other(),
    }
}

/// Formats a time in seconds since the Unix epoch for messages.
fn shown(seconds: u64) -> String {
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds).map_or_else(
        |_| format!("{seconds} s after 1970"),
        |at| at.strftime("%F %T UTC").to_string(),
    )
}

/// Returns the message for an alert with which the peer rejected this node's certificate.
fn refusal_of_ours(error: &rustls::Error) -> Option<(DialFault, String)> {
    match error {
        // Servers send the same alert for a certificate that isn't valid yet.
        rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired) => Some((
            DialFault::Clocks,
            "it says that this node's certificate is not valid now".into(),
        )),
        rustls::Error::AlertReceived(
            rustls::AlertDescription::UnknownCA | rustls::AlertDescription::DecryptError,
        ) => Some((
            DialFault::Other,
            format!(
                "it does not know the CA of this node's certificate: it is of another cluster, or the cluster's CA was replaced \
                 while this node was away (then run {} here and {} on a manager, and join again)",
                Command::leave_force(),
                Command::node_rm_force("NODE")
            ),
        )),
        _ => None,
    }
}

/// Returns the message for a failed call: the innermost cause, which names address and reason.
#[must_use]
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut deepest = error;
    while let Some(source) = deepest.source() {
        deepest = source;
        if deepest.is::<DialError>() {
            break;
        }
    }
    // The peer's alert arrives after the handshake, with the first read.
    let inner = deepest
        .downcast_ref::<io::Error>()
        .and_then(io::Error::get_ref);
    let tls = inner
        .and_then(|inner| inner.downcast_ref())
        .or_else(|| deepest.downcast_ref());
    tls.and_then(refusal_of_ours)
        .map_or_else(|| deepest.to_string(), |(kind, cause)| cause + &kind.cure())
}

/// Returns whether a call failed before anything was sent, because there was no connection.
#[must_use]
pub fn was_not_sent(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if error.is::<DialError>() || error.is::<tonic::ConnectError>() {
            return true;
        }
        next = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::UnixTime;
    use rustls::{AlertDescription, CertificateError, Error};

    fn told(error: Error) -> String {
        let (kind, cause) = explain(&io::Error::other(error), MANAGER_NAME);
        cause + &kind.cure()
    }

    #[test]
    fn a_certificate_error_from_a_wrong_clock_names_both_times() {
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let (now, hour) = (1_750_000_000, 3_600);
        let early = told(Error::InvalidCertificate(
            CertificateError::NotValidYetContext {
                time: at(now - hour),
                not_before: at(now),
            },
        ));
        for part in [
            "not valid before 2025-06-15 15:06:40 UTC",
            "here it is 2025-06-15 14:06:40 UTC",
            "clocks may be wrong",
            "timedatectl set-ntp true",
        ] {
            assert!(early.contains(part), "{part}: {early}");
        }
        let late = told(Error::InvalidCertificate(
            CertificateError::ExpiredContext {
                time: at(now + hour),
                not_after: at(now),
            },
        ));
        assert!(
            late.contains("has expired, at 2025-06-15 15:06:40 UTC")
                && late.contains("here it is 2025-06-15 16:06:40 UTC")
                && late.contains("clocks may be wrong"),
            "{late}"
        );
    }

    #[test]
    fn a_rejected_client_certificate_is_explained_also_after_the_handshake() {
        let refusal = || Error::AlertReceived(AlertDescription::CertificateExpired);
        let told = [
            told(refusal()),
            root_cause(&io::Error::other(refusal())),
            root_cause(&refusal()),
        ];
        for text in told {
            assert!(
                text.contains("this node's certificate is not valid now")
                    && text.contains("clocks"),
                "{text}"
            );
        }
        assert_eq!(root_cause(&io::Error::other("as it is")), "as it is");
    }
}
