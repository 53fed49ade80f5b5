//! Joining a cluster: obtains this machine's identity with a join token.
//!
//! First it fetches the root certificate from the given address, without sending anything secret. Only if the root's
//! digest matches the token does it send the token's secret, over TLS that only a manager of that cluster can answer.

mod path_check;

use crate::address::{self, Place};
use crate::identity::{Identity, Who};
use anyhow::{Context, Result, anyhow, bail};
use api::convert;
use api::message;
use api::model::{
    DataPath, Feature, JoinToken, LEVEL, LEVEL_0_2, LEVEL_0_7, Message, Role, ca_digest,
    data_path_port,
};
use api::proto::ca_client::CaClient;
use api::proto::{CheckJoinReply, CheckJoinRequest, GetRootRequest, IssueRequest, Root};
use futures_util::future::select_ok;
use ipnet::Ipv4Net;
use rpc::dialer::{root_cause, without_certificate};
use rpc::identity::KeyRequest;
use rpc::tls;
use rustls::ClientConfig;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

/// Default port.
pub const PORT: u16 = 2377;
const BOUND: Duration = Duration::from_secs(10);
/// Maximum difference of the clocks when a node joins, milliseconds.
pub const CLOCKS_APART_MS: u64 = 5 * 60 * 1_000;

/// Returns `host` or `host:port` with the port.
///
/// # Errors
/// If the text is neither.
pub fn with_port(text: &str) -> Result<String> {
    let text = text.trim();
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (
            host,
            port.parse::<u16>()
                .map_err(|_| anyhow!("{text:?}: {port:?} is not a port"))?,
        ),
        None => (text, PORT),
    };
    if host.is_empty() || host.contains([' ', '/', ':']) || port == 0 {
        bail!("{text:?} is not HOST or HOST:PORT of a manager");
    }
    Ok(format!("{host}:{port}"))
}

/// Returns the source address of this machine's route to a manager, `host:port`. Without one, [`ask`] reports the reason.
pub async fn route_source(manager: &str) -> Option<Ipv4Addr> {
    resolve(manager).await.find_map(address::route_source)
}

/// Returns the IPv4 addresses of `host:port`, or none if it can't be resolved.
async fn resolve(manager: &str) -> impl Iterator<Item = SocketAddrV4> {
    let found = tokio::time::timeout(BOUND, tokio::net::lookup_host(manager)).await;
    let found = found.ok().and_then(Result::ok).into_iter().flatten();
    found.filter_map(|addr| match addr {
        SocketAddr::V4(addr) => Some(addr),
        SocketAddr::V6(_) => None,
    })
}

/// Description of the joining machine.
pub struct Joiner {
    pub hostname: String,
    /// Address at which other nodes reach it.
    pub place: Place,
    /// Port on which it listens.
    pub port: u16,
    /// Address that replaces clusterd's option `--listen-addr`.
    pub listen_addr: Option<SocketAddrV4>,
    /// Number of the node's first availability; absent for active.
    pub availability: Option<i32>,
    /// No user has chosen the address, so the outer one of 1:1 NAT may replace it.
    pub may_change_addr: bool,
    pub witness: bool,
    /// Gateway pool to use instead of the cluster's.
    pub gateway_pool: Option<Ipv4Net>,
}

/// Requests an identity from a manager. Nothing is written to disk.
///
/// # Errors
/// The step that failed, and its cure.
pub async fn ask(
    manager: &str,
    token: &JoinToken,
    mut joiner: Joiner,
    listener: &TcpListener,
) -> Result<Identity> {
    let fetched = fetch_root(manager).await?;
    let root = fetched.cert_pem;
    let der = tls::first_certificate(&root)
        .with_context(|| format!("{manager} sent an invalid root certificate"))?;
    if ca_digest(&der) != token.ca_digest {
        bail!(message!(
            "the token belongs to another cluster than the one at {manager}";
            "check the address,";
            "or get a new token with {command} (or `manager`) on a manager of the cluster you mean" => join_worker_token()
        ));
    }
    // Certificates aren't valid with a wrong clock, and the messages of TLS would be misleading.
    if let Some(text) = clocks(manager, fetched.at, rpc::now().0) {
        bail!("{text}");
    }
    if joiner.availability.is_some() && fetched.level < LEVEL_0_2 {
        bail!(
            "a manager of an earlier version would make this node active; upgrade clusterd on all managers, or join without --availability"
        );
    }
    if joiner.witness {
        Feature::WITNESS.require(fetched.level)?;
    }
    let request = KeyRequest::generate().context("can't make a key")?;
    let config = Arc::new(tls::joiner_config(&root)?);
    let mut client = CaClient::new(without_certificate(manager, config.clone()));
    // An earlier release has no such call.
    if fetched.level >= LEVEL_0_7 {
        let checked = be_called_back(manager, &mut client, token, &joiner, listener).await?;
        check_managers(manager, &checked.managers, &config).await?;
        joiner.place = joiner.place.reached_at(checked.addr.into());
        path_check::check(manager, &mut client, token, &joiner, &checked).await?;
    }
    let issue = IssueRequest {
        secret: token.secret.clone(),
        csr_pem: request.csr_pem,
        hostname: joiner.hostname.clone(),
        addr: u32::from(joiner.place.addr),
        port: u32::from(joiner.port),
        level: LEVEL,
        availability: joiner.availability,
        witness: joiner.witness,
    };
    let issued = within(manager, client.issue(issue)).await?;
    let who = Who {
        cluster: convert::cluster_id(&issued.cluster_id)?,
        node: convert::node_id(&issued.node_id)?,
        role: match issued.role.as_str() {
            "manager" => Role::Manager,
            "worker" => Role::Worker,
            other => bail!(
                "{manager} gave this machine the role {other:?}, which this clusterd doesn't know; upgrade it"
            ),
        },
        addr: joiner.place.addr,
        addr_origin: joiner.place.origin.clone(),
        port: joiner.port,
        managers: issued.managers,
        data_path: DataPath {
            port: data_path_port(issued.data_path_port)
                .with_context(|| format!("{manager} sent an invalid port for the data path"))?,
            gateway_pool: joiner
                .gateway_pool
                .or(crate::init_options::gateway_pool(&issued.gateway_pool)?),
        },
        listen_addr: joiner.listen_addr,
    };
    Ok(Identity {
        who,
        key_pem: request.key_pem,
        cert_pem: issued.cert_pem,
        ca_pem: match issued.roots_pem.is_empty() {
            true => root,
            false => issued.roots_pem,
        },
    })
}

/// Lets the leader connect to this machine's port.
async fn be_called_back(
    manager: &str,
    client: &mut CaClient,
    token: &JoinToken,
    joiner: &Joiner,
    listener: &TcpListener,
) -> Result<CheckJoinReply> {
    let proof: [u8; 16] = rand::random();
    let request = CheckJoinRequest {
        secret: token.secret.clone(),
        addr: joiner.place.addr.into(),
        port: joiner.port.into(),
        proof: proof.to_vec().into(),
        may_change_addr: joiner.may_change_addr,
    };
    let prove = async {
        while let Ok((mut stream, _)) = listener.accept().await {
            // The leader reports a connection that has failed.
            let _ = stream.write_all(&proof).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        reply = within(manager, client.check_join(request)) => reply,
        never = prove => never,
    }
}

/// Fails unless this machine reaches a manager at the address that it advertises. Only those addresses count after the join.
async fn check_managers(
    given: &str,
    advertised: &[String],
    config: &Arc<ClientConfig>,
) -> Result<()> {
    if advertised.is_empty() || advertised.iter().any(|addr| addr == given) {
        return Ok(());
    }
    let calls = advertised.iter().map(|addr| {
        let mut client = CaClient::new(without_certificate(addr, config.clone()));
        Box::pin(async move { within(addr, client.get_root(GetRootRequest {})).await })
    });
    if select_ok(calls).await.is_ok() {
        return Ok(());
    }
    let outer = resolve(given)
        .await
        .next()
        .map_or("ADDRESS".to_owned(), |addr| addr.ip().to_string());
    bail!(message!(
        "the manager answers at {given}, but the cluster uses {}, which this machine can't reach. The manager is probably behind NAT",
        advertised.join(", ");
        "if it is the only node, and its provider translates {outer} to it alone, run {command} on it" => node_address(&outer);
        "otherwise connect the machines with a VPN: see \"Inside a VPN\" in the manual's page on addresses"
    ))
}

/// Returns the message if two clocks differ too much. `theirs` is 0 if it is unknown.
fn clocks(manager: &str, theirs: i64, ours: i64) -> Option<String> {
    let off = ours.saturating_sub(theirs);
    if theirs == 0 || off.unsigned_abs() <= CLOCKS_APART_MS {
        return None;
    }
    let whose = format!("the manager's at {manager}");
    Some(format!(
        "{}, then join again",
        clocks_differ(&whose, theirs, ours)
    ))
}

/// Returns the message about a difference between this machine's clock and another one, with the cure.
pub fn clocks_differ(whose: &str, theirs: i64, ours: i64) -> Message {
    let show = |ms| {
        jiff::Timestamp::from_millisecond(ms).map_or_else(
            |_| format!("{ms} ms after 1970"),
            |at| at.strftime("%F %T UTC").to_string(),
        )
    };
    let off = ours.saturating_sub(theirs);
    let minutes = off.unsigned_abs() / 60_000;
    let direction = if off < 0 { "behind" } else { "ahead of" };
    message!(
        "this machine's clock is {minutes} min {direction} {whose} ({} here, {} there), and certificates aren't valid with such a \
         difference",
        show(ours), show(theirs);
        "correct the wrong clock ({command})" => set_clock()
    )
}

async fn fetch_root(manager: &str) -> Result<Root> {
    let channel = without_certificate(manager, Arc::new(tls::unverified_config()?));
    within(manager, CaClient::new(channel).get_root(GetRootRequest {})).await
}

async fn within<T>(
    manager: &str,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T> {
    match tokio::time::timeout(BOUND, call).await {
        Ok(Ok(reply)) => Ok(reply.into_inner()),
        Ok(Err(status)) if status.code() == tonic::Code::Unavailable => bail!(
            "can't reach a manager: {}; is clusterd running there, part of a cluster, and its port open to this machine?",
            root_cause(&status)
        ),
        // A worker doesn't serve these calls.
        Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => bail!(message!(
            "{manager} is a worker:";
            "join at a manager's address, which {command} shows on any node of the cluster" => node_ls()
        )),
        Ok(Err(status)) => bail!("{}", told(manager, &status)),
        Err(_) => bail!(
            "the manager at {manager} did not answer within {} s",
            BOUND.as_secs()
        ),
    }
}

/// Returns the message of a status, or its code if it has none.
fn told(manager: &str, status: &tonic::Status) -> String {
    match status.message() {
        "" => format!("{manager} refused: {}", status.code()),
        text => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{clocks, told, with_port};

    #[test]
    fn each_refusal_has_a_text() {
        let empty = tonic::Status::new(tonic::Code::Internal, "");
        assert_eq!(told("m:1", &empty), "m:1 refused: Internal error");
        assert_eq!(told("m:1", &tonic::Status::internal("why")), "why");
    }

    #[test]
    fn a_clock_that_is_an_hour_off_is_reported() {
        let (now, hour) = (1_750_000_000_000, 3_600_000);
        assert_eq!(clocks("m:1", now, now + 60_000), None);
        assert_eq!(clocks("m:1", 0, now), None);
        let behind = clocks("m:1", now, now - hour).unwrap();
        assert!(
            behind.contains("60 min behind the manager's at m:1"),
            "{behind}"
        );
        assert!(
            behind.contains("14:06:40 UTC here") && behind.contains("15:06:40 UTC there"),
            "{behind}"
        );
        let ahead = clocks("m:1", now, now + hour).unwrap();
        assert!(ahead.contains("60 min ahead of"), "{ahead}");
    }

    #[test]
    fn a_manager_is_a_host_with_or_without_port() {
        assert_eq!(with_port("192.168.205.10").unwrap(), "192.168.205.10:2377");
        assert_eq!(with_port("node1:99").unwrap(), "node1:99");
        for wrong in ["", ":1", "a:b", "a:0", "a:70000", "http://a", "a b"] {
            assert!(with_port(wrong).is_err(), "{wrong:?}");
        }
    }
}
