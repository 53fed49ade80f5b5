//! HTTP clients for servers outside the cluster: CAs, providers of DNS, and receivers of alerts.

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::{ClientConfig, RootCertStore};
use std::net::IpAddr;

pub const USER_AGENT: &str = concat!("clusterd/", env!("CARGO_PKG_VERSION"));

/// Returns the settings of a client for `host` that trusts only `roots` and follows no redirects. It uses the proxy of the
/// environment, except for this machine.
pub fn builder(host: &str, roots: RootCertStore) -> Result<ClientBuilder, rustls::Error> {
    let provider = support::tls::provider();
    let tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(USER_AGENT)
        .redirect(Policy::none());
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_own = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    Ok(if is_own { builder.no_proxy() } else { builder })
}

/// Reads a response's body. Returns `None` for one that is too large.
pub async fn body(
    response: &mut reqwest::Response,
    bytes_max: usize,
) -> reqwest::Result<Option<Vec<u8>>> {
    let mut all = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if all.len() + chunk.len() > bytes_max {
            return Ok(None);
        }
        all.extend_from_slice(&chunk);
    }
    Ok(Some(all))
}
