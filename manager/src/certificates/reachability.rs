//! Decides from the leader's own requests for a name whether an order is worth its cost. Pure.

use api::advice;
use api::model::{Certificate, Command, Node};
use api::state::State;
use planner::certificates::{Problem, backoff};
use std::net::IpAddr;
use std::sync::Arc;

/// Number of failed probes, about 30 s in all, after which a name without any answer is ordered anyway.
const SILENT_PROBES_MAX: u32 = 2;
const NODES_SHOWN_MAX: usize = 5;

/// Result of the request to one address of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    /// A proxy of the cluster has answered.
    Ours,
    /// Another server has answered with this status.
    Foreign(u16),
    /// No response, or one of a gateway that has no back end. The text has the reason.
    Silent(String),
    /// A CDN has redirected to HTTPS, and accepts no certificate of the nodes there.
    Untrusted,
}

/// Answers by address. Empty if the name doesn't resolve.
pub(super) type Answers = Vec<(IpAddr, Answer)>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Order,
    /// The CA may reach what the leader doesn't.
    OrderDespite(Problem),
    Wait(Problem),
}

pub(super) fn judge(
    state: &State,
    (host, certificate): (&str, &Certificate),
    answers: &Answers,
    nodes: &[Arc<Node>],
) -> Verdict {
    let (mut foreign, mut silent) = (Vec::new(), Vec::new());
    for (address, answer) in answers {
        match answer {
            Answer::Ours => {}
            Answer::Foreign(status) => foreign.push(format!("{address} (status {status})")),
            // The leader may lack IPv6, and the CA tries IPv4 after it. It tries no second address of one family.
            Answer::Silent(_)
                if address.is_ipv6() && answers.iter().any(|(_, it)| *it == Answer::Ours) => {}
            Answer::Silent(reason) => silent.push(format!("{address}: {reason}")),
            Answer::Untrusted if certificate.is_forced => {}
            Answer::Untrusted => {
                return Verdict::Wait(Problem::new(
                    format!(
                        "a CDN redirects the challenge of {host} to HTTPS, and trusts no certificate of the nodes yet"
                    ),
                    advice!(
                        "give the cluster the zone with {command}" => any_dns_add();
                        "or use Cloudflare's mode Full until the certificate exists";
                        "or exempt /.well-known/acme-challenge/ from the redirect";
                        "or give the route an origin certificate"
                    ),
                ));
            }
        }
    }
    if foreign.is_empty() && silent.is_empty() && !answers.is_empty() {
        return Verdict::Order;
    }
    let addresses: Vec<_> = answers
        .iter()
        .map(|(address, _)| address.to_string())
        .collect();
    let cause = if answers.is_empty() {
        format!("{host} has no address in the leader's DNS")
    } else if foreign.is_empty() {
        let (addresses, silent) = (addresses.join(", "), silent.join(", "));
        format!(
            "{host} points to {addresses}, where the leader gets no answer on port 80 ({silent})"
        )
    } else {
        let (addresses, foreign) = (addresses.join(", "), foreign.join(", "));
        format!(
            "{host} points to {addresses}, and a server outside this cluster answers at {foreign}"
        )
    };
    let is_silent = foreign.is_empty() && !answers.is_empty();
    let mut cure = format!(
        "point the name's A and AAAA records to the nodes ({}) or their public addresses, and open port 80 in the firewall",
        addresses_of(nodes)
    );
    if !is_silent {
        cure += &format!(
            " (if only the leader sees the name wrongly: {})",
            Command::route_retry(true, host)
        );
    }
    let failure = backoff::relevant(state, certificate.failure.as_ref());
    let has_waited = failure.is_some_and(|it| it.obstacles >= SILENT_PROBES_MAX || it.refusals > 0);
    let problem = Problem::new(cause, cure);
    match certificate.is_forced || certificate.is_probe_misleading || (is_silent && has_waited) {
        true => Verdict::OrderDespite(problem),
        false => Verdict::Wait(problem),
    }
}

pub(super) fn addresses_of(nodes: &[Arc<Node>]) -> String {
    let shown = nodes.iter().take(NODES_SHOWN_MAX);
    let shown = shown.map(|node| format!("{} has {}", node.description.hostname, node.addr));
    let mut shown: Vec<_> = shown.collect();
    shown.sort_unstable();
    if nodes.len() > NODES_SHOWN_MAX {
        shown.push(format!("and {} more", nodes.len() - NODES_SHOWN_MAX));
    }
    shown.join(", ")
}
