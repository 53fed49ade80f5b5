//! Chooses the certificates and the protocol for a registry.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::{Certificate, Client, ClientBuilder, Identity};

use super::options::PullOptions;
use crate::error::{Error, Result};

const USER_AGENT: &str = concat!("clusterd/", env!("CARGO_PKG_VERSION"));
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the settings of an HTTP client for `host[:port]`.
pub(super) fn builder(host: &str, options: &PullOptions) -> Result<ClientBuilder> {
    // Fails if a provider is installed already, which is fine.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut builder = Client::builder()
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .tls_danger_accept_invalid_certs(is_listed(host, options));
    if is_loopback(host) {
        builder = builder.no_proxy();
    }
    let read = |path: &Path| fs::read(path).map_err(Error::io("read", path));
    let unusable = |path: &Path| {
        Error::io("use", path)(io::Error::other("expected a certificate in PEM format"))
    };
    let files = certificate_files(host, options)?;
    let ending = |end: &'static str| {
        files
            .iter()
            .filter(move |path| path.extension().is_some_and(|own| own == end))
    };
    for path in ending("crt").chain(&options.ca_file) {
        let pem = read(path)?;
        let roots =
            Certificate::from_pem_bundle(pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&pem));
        let roots = roots.ok().filter(|roots| !roots.is_empty());
        builder = builder.tls_certs_merge(roots.ok_or_else(|| unusable(path))?);
    }
    if let Some(path) = ending("cert").next() {
        let pem = [read(path)?, read(&path.with_extension("key"))?].join(&b'\n');
        builder = builder.identity(Identity::from_pem(&pem).map_err(|_| unusable(path))?);
    }
    Ok(builder)
}

fn certificate_files(host: &str, options: &PullOptions) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for dir in options.certs_dirs.iter().map(|dir| dir.join(host)) {
        match fs::read_dir(&dir) {
            Ok(entries) => files.extend(entries.flatten().map(|entry| entry.path())),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(Error::io("read", &dir)(error)),
        }
    }
    files.sort();
    Ok(files)
}

/// Returns `http` if the registry may use it and doesn't answer with HTTPS, else `https`.
pub(super) async fn scheme(http: &Client, host: &str, options: &PullOptions) -> &'static str {
    let probe = http
        .get(format!("https://{host}/v2/"))
        .timeout(CONNECT_TIMEOUT);
    if (is_loopback(host) || is_listed(host, options)) && probe.send().await.is_err() {
        "http"
    } else {
        "https"
    }
}

fn is_listed(host: &str, options: &PullOptions) -> bool {
    options
        .insecure_registries
        .iter()
        .any(|listed| listed == host)
}

/// Returns true if the registry runs on this machine, where plain HTTP is safe.
fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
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
