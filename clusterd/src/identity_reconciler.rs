//! Keeps this node's identity up to date: renews its certificate in time and after changes of the CA or the role, and
//! starts or stops the manager accordingly. It compares the current state with the desired one, so it continues after a
//! crash at any point.

use crate::identity::{Identity, SharedIdentity};
use crate::join;
use crate::local_node::LocalNode;
use crate::manager_role::ManagerRole;
use anyhow::{Context, Result, anyhow, bail};
use api::model::{Role, Timestamp};
use api::proto::ca_client::CaClient;
use api::proto::{RenewRequest, Standing};
use rpc::auth::Origin;
use rpc::certificate::{BACKDATED_MS, Certificate};
use rpc::dialer::Dialer;
use rpc::identity::KeyRequest;
use rpc::proxy::{Upstream, control};
use rpc::tls::verify_chain;
use std::sync::Arc;
use std::time::Duration;
use support::Backoff;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// Timeout of a renewal.
const RENEW_BOUND: Duration = Duration::from_secs(15);
/// Time to wait until the managers have recorded a new certificate.
const NEWS_BOUND: Duration = Duration::from_secs(3);
/// Timeout for joining the consensus.
const JOIN_BOUND: Duration = Duration::from_secs(60);
const RETRY: Backoff = Backoff::ms(250, 15_000);
/// Maximum interval between two checks, as the clock may be changed.
const LOOK: Duration = Duration::from_secs(10);

/// Action that the certificate needs.
#[derive(Debug, PartialEq, Eq)]
enum Need {
    /// None before this time.
    Nothing(Timestamp),
    /// A renewal, for this reason.
    Renew(&'static str),
    /// Only an update of the trusted roots.
    Trust,
}

/// Returns the action. `random` selects the time of the renewal. Pure.
fn need(
    certificate: &Certificate,
    roots_pem: &str,
    standing: Option<&Standing>,
    random: u32,
    now: Timestamp,
) -> Need {
    let due = certificate.renew_at(random);
    if now >= due {
        return Need::Renew("it is due");
    }
    if now < certificate.not_before {
        return Need::Renew("it is not valid yet by this machine's clock");
    }
    let Some(standing) = standing else {
        return Need::Nothing(due);
    };
    if standing.role != certificate.identity.role.as_str() {
        return Need::Renew("this node's role changes");
    }
    if standing.issuer != standing.held_issuer && !standing.held_issuer.is_empty() {
        return Need::Renew("the cluster's CA changes");
    }
    if standing.roots_pem != roots_pem && !standing.roots_pem.is_empty() {
        return Need::Trust;
    }
    Need::Nothing(due)
}

fn is_worker(standing: Option<&Standing>) -> bool {
    standing.is_some_and(|standing| standing.role == Role::Worker.as_str())
}

/// Waits until the managers assign this node the role of a worker. Returns false if the agent stops first.
async fn demotion(mut standing: watch::Receiver<Option<Standing>>) -> bool {
    standing
        .wait_for(|now| is_worker(now.as_ref()))
        .await
        .is_ok()
}

/// Background task of a node.
pub struct IdentityReconciler {
    pub shared_identity: Arc<SharedIdentity>,
    pub local: Arc<LocalNode>,
    pub dialer: Dialer,
    pub role: Arc<ManagerRole>,
    /// Route to the leader.
    pub upstream: Arc<dyn Upstream>,
    /// Identity that this node should have, as the managers sent it.
    pub standing: watch::Receiver<Option<Standing>>,
    /// Managers known to the agent.
    pub managers: watch::Receiver<Vec<String>>,
    /// Restarts the agent's session.
    pub anew: Arc<Notify>,
}

impl IdentityReconciler {
    /// Runs until it is stopped.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut pause = RETRY;
        let mut told = String::new();
        let mut random = rand_u32();
        loop {
            // Never interrupted in the middle: an identity that was written is also used.
            let (wait, is_retry) = match self.once(random, &stop).await {
                Ok(Done::Changed) => {
                    random = rand_u32();
                    told.clear();
                    pause = RETRY;
                    continue;
                }
                Ok(Done::Until(at)) => {
                    told.clear();
                    pause = RETRY;
                    (
                        Duration::from_millis(at.since_ms(rpc::now())).min(LOOK),
                        false,
                    )
                }
                Err(error) => {
                    let why = format!("{error:#}");
                    // Log the same failure only once.
                    if why != told {
                        tracing::warn!("this node's identity can't be updated yet: {why}");
                        told = why;
                    }
                    let wait = pause.advance();
                    (wait, true)
                }
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(wait) => {}
                changed = self.standing.changed() => if changed.is_err() {
                    // The agent has stopped because the node leaves the cluster.
                    return;
                } else if is_retry {
                    pause = RETRY;
                },
            }
        }
    }

    async fn once(&mut self, random: u32, stop: &CancellationToken) -> Result<Done> {
        let identity = self.shared_identity.load();
        let standing = self.standing.borrow_and_update().clone();
        if let Some(standing) = &standing {
            let gone = standing.revoked.iter();
            let gone = gone.filter_map(|id| api::convert::node_id(id).ok());
            self.dialer.tls().revoked().add(gone);
        }
        let certificate = Certificate::from_pem(&identity.cert_pem)
            .context("this node's certificate can't be read")?;
        let now = rpc::now();
        let need = need(
            &certificate,
            &identity.ca_pem,
            standing.as_ref(),
            random,
            now,
        );
        let until = match need {
            Need::Renew(why) => {
                tracing::info!("requesting a new certificate: {why}");
                let renewed = tokio::select! {
                    renewed = self.ask(&identity) => renewed?,
                    () = stop.cancelled() => bail!("stopped"),
                };
                self.adopt(renewed)?;
                self.follow_role(stop).await?;
                // Reconnect, so that the managers see the new certificate. Earlier messages about the identity are
                // stale.
                self.anew.notify_one();
                self.wait_for_news(stop).await;
                return Ok(Done::Changed);
            }
            Need::Trust => {
                let roots = standing
                    .map(|standing| standing.roots_pem)
                    .unwrap_or_default();
                let trusting = Identity {
                    ca_pem: roots,
                    ..Identity::clone(&identity)
                };
                self.adopt(trusting)?;
                return Ok(Done::Changed);
            }
            Need::Nothing(until) => until,
        };
        self.follow_role(stop).await?;
        let shall = standing.as_ref();
        let shall = shall.filter(|standing| standing.role == "manager");
        // It may have been removed from the consensus while it was off.
        let was_let_go = shall.is_some_and(|standing| !standing.taken_in);
        if self.role.runs() && (was_let_go || !self.role.votes()) {
            if shall.is_some() {
                let known = self.managers.borrow().clone();
                tracing::info!("asking the other managers to add this one");
                tokio::select! {
                    joined = self.role.join(&known, JOIN_BOUND) => joined?,
                    true = demotion(self.standing.clone()) => return Ok(Done::Changed),
                    () = stop.cancelled() => bail!("stopped"),
                }
            }
            // Its log may not contain the change yet.
            return Ok(Done::Until(now.plus_ms(1_000)));
        }
        Ok(Done::Until(until))
    }

    /// Waits until the managers confirm the new certificate, or the time is over.
    async fn wait_for_news(&mut self, stop: &CancellationToken) {
        tokio::select! {
            _ = self.standing.changed() => {}
            () = tokio::time::sleep(NEWS_BOUND) => {}
            () = stop.cancelled() => {}
        }
    }

    /// Starts or stops the manager as the certificate's role requires.
    async fn follow_role(&self, stop: &CancellationToken) -> Result<()> {
        if stop.is_cancelled() {
            bail!("stopped");
        }
        let role = self.shared_identity.load().who.role;
        match role {
            Role::Manager if !self.role.runs() => self.role.start_manager().await,
            Role::Worker if self.role.runs() => self.role.demote().await,
            _ => Ok(()),
        }
    }

    async fn ask(&self, identity: &Identity) -> Result<Identity> {
        let request =
            KeyRequest::for_key(&identity.key_pem).context("this node's key is damaged")?;
        let mut call = tonic::Request::new(RenewRequest {
            csr_pem: request.csr_pem,
        });
        // If this manager leads, the call needs neither a connection nor a valid certificate.
        let node = identity.who.node;
        call.extensions_mut().insert(Origin::operator(Some(node)));
        // A manager that is demoted before it has joined the consensus has no leader to forward the call to.
        let upstream = match is_worker(self.standing.borrow().as_ref()) {
            true => self.role.worker_upstream(),
            false => self.upstream.clone(),
        };
        let mut client = CaClient::new(control(upstream));
        let renewed = match tokio::time::timeout(RENEW_BOUND, client.renew(call)).await {
            Ok(Ok(renewed)) => renewed.into_inner(),
            Ok(Err(status)) => bail!("{}", status.message()),
            Err(_) => bail!("no manager answered within {} s", RENEW_BOUND.as_secs()),
        };
        let read = Certificate::from_pem(&renewed.cert_pem)
            .context("the managers sent an invalid certificate")?;
        if read.identity.node != node || read.identity.cluster != identity.who.cluster {
            bail!("the managers sent the certificate of another node");
        }
        let then = Timestamp(read.not_after.0.saturating_sub(1_000));
        verify_chain(&renewed.roots_pem, &renewed.cert_pem, then).map_err(|error| {
            anyhow!("the managers sent a certificate that can't be used: {error}")
        })?;
        match clocks(&read, rpc::now()) {
            Clocks::Agree => {}
            Clocks::Differ(text) => tracing::warn!("{text}"),
            Clocks::TooFar(text) => bail!("{text}"),
        }
        let mut who = identity.who.clone();
        who.role = read.identity.role;
        Ok(Identity {
            who,
            key_pem: identity.key_pem.clone(),
            cert_pem: renewed.cert_pem,
            ca_pem: renewed.roots_pem,
        })
    }

    /// Stores the new identity and uses it for new connections.
    fn adopt(&self, identity: Identity) -> Result<()> {
        let material = identity.material();
        // An identity that TLS rejects isn't stored.
        rpc::tls::server_config(&material)?;
        identity.replace(&self.local.paths.identity(), &self.local.key_store)?;
        self.dialer.tls().reload(&material)?;
        self.dialer.forget_all();
        tracing::info!(
            role = identity.who.role.as_str(),
            "this node has a new certificate"
        );
        self.shared_identity.store(Arc::new(identity));
        Ok(())
    }
}

/// Difference between this machine's clock and the leader's, according to a certificate that was just created.
#[derive(Debug, PartialEq, Eq)]
enum Clocks {
    Agree,
    /// The certificate is valid, but the clocks should be checked.
    Differ(String),
    /// The certificate isn't valid by one of the two clocks, so nodes would reject it.
    TooFar(String),
}

fn clocks(new: &Certificate, now: Timestamp) -> Clocks {
    let made = new.not_before.plus_ms(BACKDATED_MS);
    let off_ms = now.0.saturating_sub(made.0);
    if off_ms.unsigned_abs() <= join::CLOCKS_APART_MS {
        return Clocks::Agree;
    }
    let text = join::clocks_differ("the leader's", made.0, now.0);
    if !new.is_valid(now) {
        return Clocks::TooFar(format!(
            "the new certificate is not valid by this machine's clock: {text}"
        ));
    }
    Clocks::Differ(text.to_string())
}

/// Result of a check.
enum Done {
    /// Something has changed: check again at once.
    Changed,
    /// Nothing to do until then.
    Until(Timestamp),
}

fn rand_u32() -> u32 {
    rand::random()
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::{ClusterId, NodeId};

    fn held() -> Certificate {
        Certificate {
            identity: rpc::identity::Identity {
                cluster: ClusterId(1),
                node: NodeId(2),
                role: Role::Worker,
            },
            not_before: Timestamp(0),
            not_after: Timestamp(3_600_000 + 10_000),
            key_digest: String::new(),
        }
    }

    fn standing() -> Standing {
        Standing {
            role: "worker".into(),
            roots_pem: "root".into(),
            issuer: "new".into(),
            held_issuer: "new".into(),
            ..Standing::default()
        }
    }

    #[test]
    fn a_certificate_is_renewed_when_due_or_when_role_or_ca_change() {
        let made = Timestamp(3_600_000);
        let due = made.plus_ms(5_000);
        let look = |standing: Option<&Standing>, now| need(&held(), "root", standing, 0, now);
        assert_eq!(look(None, made), Need::Nothing(due));
        assert!(matches!(look(None, due), Need::Renew(_)));
        assert!(matches!(look(None, Timestamp(-1)), Need::Renew(_)));
        assert_eq!(look(Some(&standing()), made), Need::Nothing(due));
        let promoted = Standing {
            role: "manager".into(),
            ..standing()
        };
        assert!(matches!(look(Some(&promoted), made), Need::Renew(_)));
        let replaced = Standing {
            held_issuer: "old".into(),
            ..standing()
        };
        assert!(matches!(look(Some(&replaced), made), Need::Renew(_)));
        let more = Standing {
            roots_pem: "rootold".into(),
            ..standing()
        };
        assert_eq!(look(Some(&more), made), Need::Trust);
    }

    #[test]
    fn a_new_certificate_reveals_a_wrong_clock() {
        let hour = 3_600_000;
        // Created one hour after 1970 and valid for 90 days from 1970 on.
        let made = Certificate {
            not_after: Timestamp(90 * 24 * hour),
            ..held()
        };
        assert_eq!(clocks(&made, Timestamp(hour + 60_000)), Clocks::Agree);
        let Clocks::Differ(ahead) = clocks(&made, Timestamp(2 * hour)) else {
            panic!("an hour ahead is not told")
        };
        assert!(
            ahead.contains("this machine's clock is 60 min ahead of the leader's")
                && ahead.contains("02:00:00 UTC here, 1970-01-01 01:00:00 UTC there"),
            "{ahead}"
        );
        let Clocks::TooFar(behind) = clocks(&made, Timestamp(-1_000)) else {
            panic!("a certificate that is not valid here is taken")
        };
        assert!(
            behind.contains("60 min behind the leader's") && behind.contains("timedatectl"),
            "{behind}"
        );
    }
}
