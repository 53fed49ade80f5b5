//! Chooses the server, the certificates, the protocol and the proxy for a registry.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Identity, Url};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::diagnosis::tls_error;
use super::options::PullOptions;
use crate::error::{Error, Result};
use server_trust::Trusted;

const USER_AGENT: &str = concat!("clusterd/", env!("CARGO_PKG_VERSION"));
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Docker Hub in image names, its server for images, and its server for searches.
pub(super) const HUB: &str = "docker.io";
const HUB_IMAGES: &str = "registry-1.docker.io";
const HUB_INDEX: &str = "index.docker.io";
const SYSTEM_CERTS: &str = "/etc/ssl/certs";

/// Returns the server that has the images of a registry.
pub(super) fn image_server(registry: &str) -> &str {
    match registry {
        HUB | HUB_INDEX => HUB_IMAGES,
        other => other,
    }
}

/// Returns the server that answers searches in a registry.
pub(super) fn search_server(registry: &str) -> &str {
    match registry {
        HUB => HUB_INDEX,
        other => other,
    }
}

/// Returns the names under which the settings of `host[:port]` may be.
fn names(host: &str) -> impl Iterator<Item = &str> {
    std::iter::once(host).chain((host == HUB_IMAGES).then_some(HUB_INDEX))
}

/// Returns the settings of an HTTP client for `host[:port]`. The client follows no redirects.
pub(super) fn builder(registry: &str, host: &str, options: &PullOptions) -> Result<ClientBuilder> {
    support::tls::install_provider();
    let mut builder = Client::builder()
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(Policy::none());
    if is_loopback(host) {
        builder = builder.no_proxy();
    }
    let files = certificate_files(registry, host, options)?;
    let ending = |end: &'static str| {
        files
            .iter()
            .filter(move |path| path.extension().is_some_and(|own| own == end))
    };
    let mut trusted = Vec::new();
    for path in ending("crt").chain(&options.ca_file) {
        trusted.extend(certificates(path, &read(path)?)?);
    }
    let identity = match ending("cert").next() {
        Some(path) => {
            let pem = [read(path)?, read(&path.with_extension("key"))?].join(&b'\n');
            Some((path.as_path(), pem))
        }
        None => None,
    };
    if !is_listed(host, options) {
        return Ok(builder.tls_backend_preconfigured(verifying(trusted, identity)?));
    }
    if let Some((path, pem)) = identity {
        builder = builder.identity(Identity::from_pem(&pem).map_err(|_| unusable(path))?);
    }
    Ok(builder.tls_danger_accept_invalid_certs(true))
}

/// Returns TLS settings that verify the server. `identity` is a client certificate's file, and its text with the key.
fn verifying(
    trusted: Vec<CertificateDer<'static>>,
    identity: Option<(&Path, Vec<u8>)>,
) -> Result<ClientConfig> {
    let failed = |error: rustls::Error| {
        let reason = format!("{error}; install the package ca-certificates, and check certs.d");
        Error::io("load the trusted certificates of", SYSTEM_CERTS.as_ref())(io::Error::other(
            reason,
        ))
    };
    let provider = support::tls::provider();
    let system = rustls_native_certs::load_native_certs().certs;
    let verifier = Trusted::new(trusted, system, provider.clone()).map_err(failed)?;
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(failed)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((path, pem)) = identity else {
        return Ok(config.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_slice(&pem).map_err(|_| unusable(path))?;
    config
        .with_client_auth_cert(certificates(path, &pem)?, key)
        .map_err(|error| Error::io("use", path)(io::Error::other(error)))
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(Error::io("read", path))
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let pem = pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(pem);
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok()
        .filter(|all| !all.is_empty())
        .ok_or_else(|| unusable(path))
}

fn unusable(path: &Path) -> Error {
    Error::io("use", path)(io::Error::other("expected a certificate in PEM format"))
}

fn certificate_files(registry: &str, host: &str, options: &PullOptions) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for name in names(host).chain((registry != host).then_some(registry)) {
        for dir in options.certs_dirs.iter().map(|dir| dir.join(name)) {
            match fs::read_dir(&dir) {
                Ok(entries) => files.extend(entries.flatten().map(|entry| entry.path())),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(Error::io("read", &dir)(error)),
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns `http` if the registry may use it and doesn't answer with HTTPS, else `https`.
pub(super) async fn scheme(http: &Client, host: &str, options: &PullOptions) -> &'static str {
    if !is_loopback(host) && !is_listed(host, options) {
        return "https";
    }
    let probe = http
        .get(format!("https://{host}/v2/"))
        .timeout(CONNECT_TIMEOUT);
    let Err(error) = probe.send().await else {
        return "https";
    };
    let uses_tls = matches!(
        tls_error(&error),
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::AlertReceived(_))
    );
    // Plain HTTP to the same port would fail too, with an error that hides the cause.
    match uses_tls && without_port(host) != host {
        true => "https",
        false => "http",
    }
}

/// Returns the proxy, without its credentials, that the client for `host[:port]` uses for a URL.
pub(super) fn proxy(host: &str, url: &Url) -> Option<String> {
    if is_loopback(host) {
        return None;
    }
    let proxy = Matcher::from_system().intercept(&url.as_str().parse().ok()?)?;
    Some(proxy.uri().authority()?.to_string())
}

fn is_listed(host: &str, options: &PullOptions) -> bool {
    let listed = &options.insecure_registries;
    names(host).any(|name| listed.iter().any(|listed| listed == name))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Returns true if the registry runs on this machine, where plain HTTP is safe.
fn is_loopback(host: &str) -> bool {
    let name = without_port(host);
    let address = name.trim_start_matches('[').trim_end_matches(']');
    name == "localhost"
        || address
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_hub_has_its_images_on_another_server_than_its_index() {
        for (registry, images, searches) in [
            ("docker.io", "registry-1.docker.io", "index.docker.io"),
            ("index.docker.io", "registry-1.docker.io", "index.docker.io"),
            ("example.com:5000", "example.com:5000", "example.com:5000"),
        ] {
            assert_eq!(image_server(registry), images);
            assert_eq!(search_server(registry), searches);
        }
    }

    #[test]
    fn loopback_addresses_are_recognised() {
        for (host, loopback) in [
            ("localhost", true),
            ("localhost:5000", true),
            ("127.0.0.1:5000", true),
            ("127.8.9.1", true),
            ("[::1]:5000", true),
            ("index.docker.io", false),
            ("localhost.example.com", false),
            ("192.168.205.10:5000", false),
            ("127.0.0.1.example.com", false),
        ] {
            assert_eq!(is_loopback(host), loopback, "{host}");
        }
    }
}
