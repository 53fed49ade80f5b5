//! Checks before the CA validates a name: that all nodes answer a challenge, and that the name leads to them.

use super::reachability::{Answer, Answers};
use crate::leader::{Leader, proxies};
use api::advice;
use api::model::{CertificateAttempt, HTTP_PORT};
use futures_util::future::join_all;
use planner::certificates::Problem;
use reqwest::redirect::{Attempt, Policy};
use rpc::dialer::root_cause;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use support::Backoff;
use tokio::time::{Instant, sleep, timeout};

/// Longest wait for the nodes. It includes the start of their proxies.
const NODES_TIMEOUT: Duration = Duration::from_secs(30);
const DNS_TIMEOUT: Duration = Duration::from_secs(15);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESSES_MAX: usize = 16;
const REDIRECTS_MAX: usize = 3;
const BODY_BYTES_MAX: usize = 1_024;

/// Waits until the proxies of all ready nodes that serve routes answer a challenge. After [`NODES_TIMEOUT`], one is enough.
pub(super) async fn wait_for_nodes(leader: &Leader, token: &str) -> Result<(), Problem> {
    let end = Instant::now() + NODES_TIMEOUT;
    let mut backoff = Backoff::ms(50, 1_000);
    loop {
        let (mut ready, mut missing) = (0, Vec::new());
        for (node, state) in proxies::inspect(leader, &[]).await {
            match state {
                Ok(state) if state.challenges.iter().any(|it| it == token) => ready += 1,
                _ => missing.push(node.description.hostname.clone()),
            }
        }
        let pause = backoff.advance();
        if !missing.is_empty() && pause == backoff.longest() {
            // A node on which another program has the port serves no route, and must not hold up all renewals.
            for (node, state) in proxies::inspect(leader, &[HTTP_PORT]).await {
                if state.is_ok_and(|state| !state.taken_ports.is_empty()) {
                    missing.retain(|name| *name != node.description.hostname);
                }
            }
        }
        // The name may not lead to a broken node at all. If it does, the request through the name shows that.
        if ready > 0 && (missing.is_empty() || Instant::now() >= end) {
            return Ok(());
        }
        if Instant::now() >= end {
            let cause = match missing.is_empty() {
                true => "no ready node serves routes on port 80".to_owned(),
                false => format!(
                    "the proxy on {} does not answer challenges",
                    missing.join(", ")
                ),
            };
            let cure = advice!("see {command}," => status(); "or select other nodes with {command}" => any_route_constraint());
            return Err(Problem::new(cause, cure));
        }
        sleep(pause).await;
    }
}

/// Requests the attempt's challenge from each address of the name, as the CA will.
pub(super) async fn ask(host: &str, attempt: &CertificateAttempt) -> Answers {
    let found = timeout(DNS_TIMEOUT, tokio::net::lookup_host((host, HTTP_PORT))).await;
    let addresses: BTreeSet<IpAddr> = match found {
        Ok(Ok(found)) => found.map(|address| address.ip()).collect(),
        _ => BTreeSet::new(),
    };
    let requests = addresses
        .into_iter()
        .take(ADDRESSES_MAX)
        .map(|address| async move {
            let answer = request(host, address, attempt)
                .await
                .unwrap_or_else(|error| {
                    Answer::Silent(match error.is_timeout() {
                        true => "timed out".to_owned(),
                        false => root_cause(&error),
                    })
                });
            (address, answer)
        });
    join_all(Vec::from_iter(requests)).await
}

async fn request(
    host: &str,
    address: IpAddr,
    attempt: &CertificateAttempt,
) -> reqwest::Result<Answer> {
    support::tls::install_provider();
    // A CDN may redirect to HTTPS. Like the CA, the probe accepts any certificate there: the answer is the proof.
    let client = reqwest::Client::builder()
        .no_proxy()
        .user_agent(crate::http_client::USER_AGENT)
        .resolve(host, SocketAddr::new(address, 0))
        .redirect(Policy::custom(stays_on_host))
        .tls_danger_accept_invalid_certs(true)
        .timeout(REQUEST_TIMEOUT)
        .build()?;
    let url = format!("http://{host}/.well-known/acme-challenge/{}", attempt.token);
    let mut response = client.get(url).send().await?;
    let status = response.status().as_u16();
    if matches!(status, 525 | 526) && response.url().scheme() == "https" {
        return Ok(Answer::Untrusted);
    }
    // A load balancer answers so until its health checks have found the new proxies.
    if matches!(status, 502..=504 | 520..=530) {
        return Ok(Answer::Silent(format!("a gateway returns status {status}")));
    }
    let body = crate::http_client::body(&mut response, BODY_BYTES_MAX).await?;
    let is_ours = body.is_some_and(|body| body.trim_ascii() == attempt.answer.as_bytes());
    Ok(match is_ours {
        true => Answer::Ours,
        false => Answer::Foreign(status),
    })
}

fn stays_on_host(redirect: Attempt<'_>) -> reqwest::redirect::Action {
    let (to, before) = (redirect.url(), redirect.previous());
    let is_same = |first: &reqwest::Url| first.host_str() == to.host_str() && to.port().is_none();
    match before.len() <= REDIRECTS_MAX && before.first().is_some_and(is_same) {
        true => redirect.follow(),
        false => redirect.stop(),
    }
}
