//! Changes records of DNS. Errors are texts for users, without the credentials.
//!
//! | module | job |
//! | --- | --- |
//! | `plan` | the addresses that names shall have, pure |
//! | `challenge` | the place of a TXT record for DNS-01, and the wait for it |
//! | `rfc2136`, `hosted` | the providers |
//! | `wire` | messages to name servers |

pub(crate) mod challenge;
mod hosted;
mod rfc2136;
mod wire;

use api::model::{DnsProvider, DnsZone, Message};
use planner::dns::Address;
use std::net::IpAddr;

/// TTL of new records. Cloudflare accepts no lower one.
const TTL_S: u32 = 60;
/// Longest time for which common resolvers cache a record, whatever its TTL is.
pub(crate) const CACHED_MAX_MS: u64 = 24 * 3_600_000;

/// Content of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Address(IpAddr),
    Text(String),
}

impl Value {
    fn kind(&self) -> &'static str {
        match self {
            Self::Address(IpAddr::V4(_)) => "A",
            Self::Address(IpAddr::V6(_)) => "AAAA",
            Self::Text(_) => "TXT",
        }
    }
}

/// Access to one zone. Each change can be repeated, and leaves the name's other values alone.
pub(crate) enum Provider {
    Rfc2136(rfc2136::Server),
    Hosted(hosted::Api),
}

impl Provider {
    pub fn new(name: &str, zone: &DnsZone) -> Result<Self, Message> {
        match zone.provider {
            DnsProvider::Rfc2136 => rfc2136::Server::new(name, zone).map(Self::Rfc2136),
            _ => hosted::Api::new(name, zone).map(Self::Hosted),
        }
    }

    /// Returns false if [`Self::addresses`] may return those of a wildcard record.
    pub fn lists_exactly(&self) -> bool {
        matches!(self, Self::Hosted(_))
    }

    pub async fn addresses(&self, name: &str) -> Result<Vec<Address>, Message> {
        match self {
            Self::Rfc2136(server) => server.addresses(name).await,
            Self::Hosted(api) => api.addresses(name).await,
        }
    }

    /// Adds values. They get the settings of the records `beside` them.
    pub async fn add(
        &self,
        name: &str,
        values: &[Value],
        beside: &[Address],
    ) -> Result<(), Message> {
        let ttl_s = beside.iter().map(|it| it.ttl_s).min().unwrap_or(TTL_S);
        match self {
            // One update, so that a name never has only a part of the addresses that a wildcard gave it.
            Self::Rfc2136(server) => {
                // A CA's resolver must not remember one challenge when it checks the next.
                let is_challenge = matches!(values, [Value::Text(_)]);
                server
                    .update(name, values, Some(if is_challenge { 1 } else { ttl_s }))
                    .await
            }
            Self::Hosted(api) => {
                api.add(name, values, ttl_s, beside.iter().any(|it| it.is_proxied))
                    .await
            }
        }
    }

    pub async fn remove(&self, name: &str, values: &[Value]) -> Result<(), Message> {
        match self {
            _ if values.is_empty() => Ok(()),
            Self::Rfc2136(server) => server.update(name, values, None).await,
            Self::Hosted(api) => api.remove(name, values).await,
        }
    }
}
