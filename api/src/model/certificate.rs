//! Certificates of routes, and their issuers.

use super::{Confidential, Message, Timestamp};
use crate::wire::Proto;

/// Certificate that the cluster obtains and renews. Its record has the name of its host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Certificate {
    /// The certificate, followed by those of intermediate CAs. Empty until the first one is issued.
    pub chain_pem: String,
    /// Its private key.
    pub key_pem: Confidential,
    /// ACME directory of the CA that has issued it; empty for the cluster's CA.
    pub directory: String,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity; 0 until the first one is issued.
    pub not_after: Timestamp,
    /// Time at which the cluster has received it.
    pub obtained_at: Timestamp,
    /// Time from which its successor is due.
    pub renew_at: Timestamp,
    /// Time of the next request for the CA's renewal information (ARI).
    pub renewal_info_at: Timestamp,
    /// Unfinished attempt to obtain the next certificate.
    pub attempt: Option<CertificateAttempt>,
    /// Latest failure since the last certificate.
    pub failure: Option<AcmeFailure>,
    /// Ends of the orders that still count for a CA's limits, the oldest first.
    pub outcomes: Vec<OrderOutcome>,
    /// A user has requested the next order, whatever the result of the probe.
    pub is_forced: bool,
    /// The CA has issued the certificate after a failed probe, so a failed probe doesn't delay its renewal.
    pub is_probe_misleading: bool,
    /// Wildcard whose certificate the host uses, because a challenge for the host itself would hide it in DNS; empty for none.
    pub wildcard: String,
}

impl Certificate {
    /// Returns the token and the answer of each HTTP-01 challenge that all nodes have to answer now.
    #[must_use]
    pub fn challenges(&self) -> Vec<(String, String)> {
        let attempts = self.attempt.iter().filter(|it| it.dns_name.is_empty());
        attempts
            .map(|attempt| (attempt.token.clone(), attempt.answer.clone()))
            .collect()
    }
}

/// Progress of an order. The CA stores its remaining state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct CertificateAttempt {
    /// ACME directory of the CA.
    pub directory: String,
    /// Token of the challenge: first that of the leader's probe, then the CA's.
    pub token: String,
    /// Body of the response to the challenge, or the value of its TXT record.
    pub answer: String,
    /// URL of the order; empty during the probe.
    pub order_url: String,
    /// Private key of the ordered certificate; empty during the probe.
    pub key_pem: Confidential,
    /// Reason why the probe before the order has failed; empty if it has passed.
    pub probe_problem: String,
    /// Name of the TXT record; empty for HTTP-01.
    pub dns_name: String,
    /// Only some addresses of the name have answered the probe, so the next order may have more luck.
    pub is_partly_silent: bool,
}

/// Failure of an order or of an account, and its backoff.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct AcmeFailure {
    /// ACME directory of the CA. The failure doesn't count for another one.
    pub directory: String,
    /// Revision of the routes' settings at that time. A change of them ends the wait for `retry_at`.
    pub settings_revision: u64,
    /// The problem.
    pub cause: String,
    /// Steps that end the problem.
    #[proto(marked)]
    pub cure: Message,
    /// Number of the CA's refusals since the last success.
    pub refusals: u32,
    /// Number of the failures since the last refusal that count for no limit of the CA, such as failed probes.
    pub obstacles: u32,
    /// End of the backoff.
    pub retry_at: Timestamp,
    /// End of the wait that the CA has demanded. Users can't shorten it.
    pub limited_until: Timestamp,
}

/// End of an order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct OrderOutcome {
    /// ACME directory of the CA.
    pub directory: String,
    /// Time of the end.
    pub at: Timestamp,
    /// False if the CA has refused the order.
    pub is_issued: bool,
}

/// The cluster's CA for private names, or an account at an ACME server. An account's record has the name of its directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Issuer {
    /// Root certificate; empty for an account.
    pub cert_pem: String,
    /// Private key of the root or of the account.
    pub key_pem: Confidential,
    /// Hosts that the root permits besides the reserved domains and addresses.
    pub extra_hosts: Vec<String>,
    /// URL of the account; empty until the CA has created it.
    pub account_url: String,
    /// Contact that the CA has for the account.
    pub email: String,
    /// Times of the account's orders that still count for the CA's limit, the oldest first.
    pub ordered_at: Vec<Timestamp>,
    /// Latest failure to create or update the account.
    pub failure: Option<AcmeFailure>,
    /// Id of the external account that the CA binds a new account to; empty for none.
    pub external_id: String,
    /// Its key in Base64.
    #[proto(default)]
    pub external_key: Confidential,
}
