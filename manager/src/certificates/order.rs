//! One attempt to obtain a certificate by ACME with HTTP-01 or DNS-01 (RFC 8555).
//!
//! The order's URL, its key and its challenge are stored before the next step uses them, and each step follows from the
//! order's status at the CA. So the job can be dropped at any point, and a later one continues the same order.

use super::account::{self, bad_key};
use super::client::{self, Client};
use super::probe;
use super::reachability::{self, Answer, Verdict};
use super::store::{Stop, Store};
use crate::dns::challenge::{self, Place};
use crate::dns::{Provider, Value};
use api::advice;
use api::model::{
    Certificate, CertificateAttempt, Command, DnsChallenge, DnsZone, Message, OrderOutcome,
};
use api::state::State;
use instant_acme::{
    Account, ChallengeStatus, ChallengeType, Error, Identifier, NewOrder, Order, OrderStatus,
};
use planner::certificates::backoff::{Kind, Setback};
use planner::certificates::pem::Leaf;
use planner::certificates::{Problem, backoff, limits, pem, plan, renewal, time_text};
use planner::proxies::serving_nodes;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use std::time::Duration;
use support::Backoff;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// Longest wait for the challenge of another order with the same name.
const SIBLING_WAIT: std::time::Duration = std::time::Duration::from_secs(30);
/// Longest time that one job waits for the CA to finish an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_PAUSES: Backoff = Backoff::ms(250, 10_000);

/// Starts or continues the attempt for a host, and records the result.
pub(super) async fn obtain(store: &Store<'_>, host: &str) -> Result<(), Status> {
    let account_url = store.account().account_url;
    let setback = match attempt(store, host).await {
        Ok(()) => return Ok(()),
        Err(Stop::Interrupted(status)) => return Err(status),
        Err(Stop::Failed(setback)) => setback,
    };
    tracing::warn!(host, problem = %setback.problem, "can't obtain a certificate");
    let noted = store.update(host, |state, certificate, now| {
        backoff::note(state, certificate, &setback, now)
    });
    noted.await?;
    if setback.kind != Kind::UnknownAccount {
        return Ok(());
    }
    let forgotten = store.update_account(|_, account, _| {
        // Another job may have had the account replaced already.
        if account.account_url == account_url {
            account.account_url.clear();
        }
    });
    forgotten.await
}

async fn attempt(store: &Store<'_>, host: &str) -> Result<(), Stop> {
    let old = store.read(|state| plan::certificate(state, host).clone());
    let directory = store.settings.directory();
    let stored = old.attempt.clone().filter(|it| it.directory == directory);
    let mut attempt = match stored {
        Some(attempt) => attempt,
        None => {
            let attempt = CertificateAttempt {
                directory: directory.to_owned(),
                token: format!("probe-{:032x}", rand::random::<u128>()),
                answer: format!("{:032x}", rand::random::<u128>()),
                ..CertificateAttempt::default()
            };
            save(store, host, &attempt).await?;
            attempt
        }
    };
    if attempt.order_url.is_empty() {
        match method(&store.read(State::clone), host).await? {
            Method::Dns(name) => attempt.dns_name = name,
            Method::Http => check_name(store, host, &mut attempt).await?,
            Method::Wildcard(wildcard) => {
                let shared = store.update(host, |_, certificate, _| {
                    (certificate.attempt, certificate.failure) = (None, None);
                    certificate.wildcard.clone_from(&wildcard);
                });
                return Ok(shared.await?);
            }
        }
    }
    let (client, account) = account::connect(store).await?;
    let mut job = Ordering {
        store,
        host,
        client,
        attempt,
    };
    let order = match job.attempt.order_url.clone() {
        url if url.is_empty() => job.place(&account, &old).await?,
        url => account
            .order(url)
            .await
            .map_err(|error| job.failed(&error))?,
    };
    let chain_pem = job.finish(order).await?;
    job.keep(chain_pem).await
}

/// Way to a host's certificate.
enum Method {
    Http,
    /// A TXT record with this name.
    Dns(String),
    /// The order of this wildcard.
    Wildcard(String),
}

async fn method(state: &State, host: &str) -> Result<Method, Problem> {
    if state.records::<DnsZone>().next().is_none() {
        return Ok(Method::Http);
    }
    match (challenge::place(state, host).await, host.strip_prefix("*.")) {
        (Place::At(name), _) => Ok(Method::Dns(name)),
        (Place::Outside, None) => Ok(Method::Http),
        (Place::Hiding, None) => {
            let wildcard = format!("*.{}", host.split_once('.').unwrap_or_default().1);
            Ok(match challenge::place(state, &wildcard).await {
                Place::At(_) => Method::Wildcard(wildcard),
                _ => Method::Http,
            })
        }
        (Place::Outside, Some(base)) => Err(Problem::new(
            format!("_acme-challenge.{base} leads to no zone of the cluster"),
            advice!(
                "add its zone with {command}," => any_dns_add();
                "or make that name a CNAME of one in a zone of {command}" => dns_ls()
            ),
        )),
        (Place::Hiding, Some(base)) => Err(Problem::new(
            format!(
                "a challenge would hide the names below {base} from the wildcard record above it, or the zone's servers don't answer"
            ),
            format!("give {host} address records of its own"),
        )),
    }
}

async fn save(store: &Store<'_>, host: &str, attempt: &CertificateAttempt) -> Result<(), Status> {
    let saved = store.update(host, |_, certificate, _| {
        certificate.attempt = Some(attempt.clone());
        certificate.is_forced &= attempt.order_url.is_empty();
    });
    saved.await
}

/// Runs the probe, and notes its problem if the order follows anyway.
async fn check_name(
    store: &Store<'_>,
    host: &str,
    attempt: &mut CertificateAttempt,
) -> Result<(), Stop> {
    probe::wait_for_nodes(store.leader, &attempt.token).await?;
    let answers = probe::ask(host, attempt).await;
    let verdict = store.read(|state| {
        let is_wanted = !state.route_settings().acme_email.is_empty()
            && state.https_hosts().get(host).is_some_and(Option::is_none);
        let record = (host, plan::certificate(state, host));
        is_wanted.then(|| reachability::judge(state, record, &answers, &serving_nodes(state)))
    });
    match verdict {
        None => Err(Status::aborted("the certificate is no longer needed").into()),
        Some(Verdict::Order) => Ok(()),
        Some(Verdict::OrderDespite(problem)) => {
            attempt.probe_problem = problem.cause;
            attempt.is_partly_silent = answers.iter().any(|(_, answer)| *answer == Answer::Ours);
            Ok(())
        }
        Some(Verdict::Wait(problem)) => Err(problem.into()),
    }
}

struct Ordering<'a> {
    store: &'a Store<'a>,
    host: &'a str,
    client: Client,
    attempt: CertificateAttempt,
}

impl Ordering<'_> {
    /// Returns the cure that orders again, after these words.
    fn retry_after(&self, words: &str) -> Message {
        advice!("{words} run {command}" => route_retry(false, &self.host))
    }

    fn failed(&self, error: &Error) -> Setback {
        self.client
            .setback(error, self.retry_after("correct this, and"))
    }

    fn refused(&self, cause: &str) -> Setback {
        Setback {
            kind: Kind::Refusal,
            problem: Problem::new(cause, self.retry_after("to try again now,")),
        }
    }

    /// Creates the order.
    async fn place(&mut self, account: &Account, old: &Certificate) -> Result<Order, Stop> {
        let key_pem = rpc::identity::new_key().map_err(bad_key)?.serialize_pem();
        let counted = self
            .store
            .update_account(|_, account, now| limits::note_order(account, now));
        counted.await?;
        let names = [Identifier::Dns(self.host.to_owned())];
        let replaced =
            account::identifier(&old.chain_pem).filter(|_| old.directory == self.attempt.directory);
        let mut placed = None;
        if let Some(replaced) = replaced {
            // The CA may lack ARI, or know the certificate as replaced or as that of another account.
            placed = match account
                .new_order(&NewOrder::new(&names).replaces(replaced))
                .await
            {
                Ok(order) => Some(order),
                Err(error) => match self.failed(&error) {
                    limited @ Setback {
                        kind: Kind::Limited { .. },
                        ..
                    } => return Err(limited.into()),
                    _ => None,
                },
            };
        }
        let is_replacement = placed.is_some();
        let order = match placed {
            Some(order) => order,
            None => account
                .new_order(&NewOrder::new(&names))
                .await
                .map_err(|error| self.failed(&error))?,
        };
        self.attempt.order_url = order.url().to_owned();
        self.attempt.key_pem = key_pem.into();
        save(self.store, self.host, &self.attempt).await?;
        tracing::info!(host = self.host, is_replacement, "ordered a certificate");
        Ok(order)
    }

    /// Takes the order to its end, and returns the chain.
    async fn finish(&mut self, mut order: Order) -> Result<String, Stop> {
        let mut end = Instant::now() + ORDER_TIMEOUT;
        let (mut pauses, mut is_answered) = (POLL_PAUSES, false);
        loop {
            let status = order.state().status;
            match status {
                OrderStatus::Pending if !is_answered => {
                    self.answer(&mut order).await?;
                    (is_answered, end) = (true, Instant::now() + ORDER_TIMEOUT);
                }
                OrderStatus::Pending | OrderStatus::Processing => {}
                OrderStatus::Ready => {
                    let request = self.signing_request().map_err(bad_key)?;
                    order
                        .finalize_csr(&request)
                        .await
                        .map_err(|error| self.failed(&error))?;
                    pauses = POLL_PAUSES;
                }
                OrderStatus::Valid => {
                    if let Some(chain) = order
                        .certificate()
                        .await
                        .map_err(|error| self.failed(&error))?
                    {
                        return Ok(chain);
                    }
                }
                OrderStatus::Invalid => return Err(self.explain(&mut order).await.into()),
            }
            if Instant::now() >= end {
                return Err(Problem::new(
                    "the CA has not finished the order",
                    "the cluster asks again",
                )
                .into());
            }
            let asked = Duration::from_millis(self.client.retry_after_ms().unwrap_or(0));
            sleep(pauses.advance().max(asked).min(POLL_PAUSES.longest())).await;
            order.refresh().await.map_err(|error| self.failed(&error))?;
        }
    }

    /// Gives the challenge to all nodes or to the zone, and then asks the CA to validate it.
    async fn answer(&mut self, order: &mut Order) -> Result<(), Stop> {
        let mut authorizations = order.authorizations();
        let Some(authorization) = authorizations.next().await else {
            return Ok(());
        };
        let mut authorization = authorization.map_err(|error| self.failed(&error))?;
        if authorization.status != instant_acme::AuthorizationStatus::Pending {
            return Ok(());
        }
        let is_dns = !self.attempt.dns_name.is_empty();
        let (kind, name) = match is_dns {
            true => (ChallengeType::Dns01, "DNS-01"),
            false => (ChallengeType::Http01, "HTTP-01"),
        };
        let Some(mut challenge) = authorization.challenge(kind) else {
            return Err(self
                .refused(&format!("the CA offers no {name} challenge"))
                .into());
        };
        if challenge.token != self.attempt.token {
            self.attempt.token.clone_from(&challenge.token);
            let key = challenge.key_authorization();
            self.attempt.answer = if is_dns {
                key.dns_value()
            } else {
                key.as_str().to_owned()
            };
            save(self.store, self.host, &self.attempt).await?;
        }
        if challenge.status == ChallengeStatus::Pending {
            match is_dns {
                true => self.publish().await?,
                false => probe::wait_for_nodes(self.store.leader, &self.attempt.token).await?,
            }
            match challenge.set_ready().await {
                Ok(()) => {}
                // Some CAs validate during the request.
                Err(Error::Api(refusal)) if client::kind_of(&refusal, None) == Kind::Refusal => {
                    return Err(self.not_validated(&refusal).into());
                }
                Err(error) => return Err(self.failed(&error).into()),
            }
        }
        Ok(())
    }

    /// Writes the TXT record, and waits for it. The zone's job removes it after the attempt.
    async fn publish(&self) -> Result<(), Stop> {
        let record = DnsChallenge {
            name: self.attempt.dns_name.clone(),
            value: self.attempt.answer.clone(),
        };
        let state = self.store.read(State::clone);
        let zone = state
            .zone_of(&record.name)
            .ok_or_else(|| self.refused("its zone was removed"))?;
        let list = |_: &State, zone: &mut DnsZone, _| {
            if !zone.challenges.contains(&record) {
                zone.challenges.push(record.clone());
            }
        };
        self.store.leader.update_record(zone.name, list).await?;
        let add = async {
            let value = Value::Text(record.value.clone());
            Provider::new(zone.name, zone.content)?
                .add(&record.name, &[value], &[])
                .await
        };
        add.await.map_err(|problem| {
            let cure = Some(problem.advice()).filter(|it| !it.is_empty());
            let cause = format!("{} can't be written: {}", record.name, problem.cause());
            Problem::new(cause, cure.unwrap_or("the cluster tries again".into()))
        })?;
        challenge::spread(&state, &record).await;
        // The other order may have failed, or wait for its turn.
        let _ = tokio::time::timeout(SIBLING_WAIT, self.await_sibling(&record.name)).await;
        Ok(())
    }

    /// Waits for the record of the order that shares this name: that of `*.NAME` for `NAME`, or the reverse. A CA's resolver
    /// that has read only one value would remember that.
    async fn await_sibling(&self, name: &str) {
        let sibling = self
            .host
            .strip_prefix("*.")
            .map_or_else(|| format!("*.{}", self.host), Into::into);
        loop {
            let state = self.store.read(State::clone);
            let attempt = state
                .record::<Certificate>(&sibling)
                .and_then(|it| it.content.attempt.as_ref());
            let Some(attempt) = attempt.filter(|it| it.dns_name == name) else {
                return;
            };
            if !attempt.answer.is_empty() {
                return challenge::spread(
                    &state,
                    &DnsChallenge {
                        name: name.into(),
                        value: attempt.answer.clone(),
                    },
                )
                .await;
            }
            tokio::time::sleep(SIBLING_WAIT / 60).await;
        }
    }

    fn signing_request(&self) -> Result<Vec<u8>, rcgen::Error> {
        let key = KeyPair::from_pem(&self.attempt.key_pem.text)?;
        let mut params = CertificateParams::new([self.host.to_owned()])?;
        params.distinguished_name = DistinguishedName::new();
        Ok(params.serialize_request(&key)?.der().to_vec())
    }

    /// Returns the reason why an order is invalid.
    async fn explain(&self, order: &mut Order) -> Setback {
        let of_order = order.state().error.clone();
        let mut authorizations = order.authorizations();
        if let Some(Ok(authorization)) = authorizations.next().await
            && let Some(error) = authorization
                .challenges
                .iter()
                .find_map(|it| it.error.as_ref())
        {
            return self.not_validated(error);
        }
        self.refused(&match of_order {
            Some(error) => format!("the CA has refused the order: {}", client::detail(&error)),
            None => "the order has expired".to_owned(),
        })
    }

    fn not_validated(&self, error: &instant_acme::Problem) -> Setback {
        let mut cause = format!("the CA can't validate the name: {}", client::detail(error));
        if !self.attempt.probe_problem.is_empty() {
            cause = format!("{}; {cause}", self.attempt.probe_problem);
        }
        let nodes = self
            .store
            .read(|state| reachability::addresses_of(&serving_nodes(state)));
        let cure = match self.attempt.dns_name.as_str() {
            "" => format!(
                "point the name's A and AAAA records to the nodes ({nodes}) or their public addresses, open port 80 in the firewall"
            ),
            name => {
                format!(
                    "check that the provider of {} serves {name} to the CA",
                    Command::dns_ls()
                )
            }
        };
        let cure = self.retry_after(&format!("{cure}, and"));
        Setback {
            kind: Kind::Refusal,
            problem: Problem::new(cause, cure),
        }
    }

    fn check(&self, chain_pem: &str) -> Result<Leaf, String> {
        let chain = pem::chain(chain_pem.as_bytes())?;
        let key = pem::key(self.attempt.key_pem.text.as_bytes())?;
        let leaf = Leaf::of(&chain)?;
        if pem::position_of_key(&chain, &key)? != Some(0) || !leaf.covers(self.host) {
            return Err("is for another key or name".into());
        }
        if leaf.not_after <= rpc::now() {
            return Err(format!(
                "expired at {} by the leader's clock",
                time_text(leaf.not_after)
            ));
        }
        Ok(leaf)
    }

    /// Replaces the host's certificate.
    async fn keep(&self, chain_pem: String) -> Result<(), Stop> {
        let leaf = self.check(&chain_pem);
        let leaf = leaf.map_err(|why| self.refused(&format!("the CA's certificate {why}")))?;
        let attempt = &self.attempt;
        let kept = self.store.update(self.host, |_, certificate, now| {
            *certificate = Certificate {
                directory: attempt.directory.clone(),
                outcomes: std::mem::take(&mut certificate.outcomes),
                is_probe_misleading: !attempt.probe_problem.is_empty() && !attempt.is_partly_silent,
                ..renewal::received((chain_pem.clone(), attempt.key_pem.clone()), &leaf, now)
            };
            let outcome = OrderOutcome {
                directory: attempt.directory.clone(),
                at: now,
                is_issued: true,
            };
            limits::note_outcome(&mut certificate.outcomes, outcome);
        });
        kept.await?;
        tracing::info!(
            host = self.host,
            until = time_text(leaf.not_after),
            "received a certificate"
        );
        Ok(())
    }
}
