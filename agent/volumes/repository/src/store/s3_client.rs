//! The client for S3. It uses only the given keys, and connects only to the given host or a proxy.

use std::net::ToSocketAddrs;
use std::sync::Arc;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use server_trust::Trusted;

use super::s3_transport::{CONNECT_TIMEOUT, Transport};
use crate::error::{Error, ErrorKind, Result};
use crate::location::{Bucket, is_metadata_address};
use crate::request::Access;

pub fn new(bucket: &Bucket, access: &Access) -> Result<AmazonS3> {
    let (access_key, secret_key) = (access.access_key.0.trim(), access.secret_key.0.trim());
    if access_key.is_empty() || secret_key.is_empty() {
        return Err(invalid(
            "a repository on S3 needs an access key and a secret key",
        ));
    }
    let region = match &*access.region {
        "" => bucket.default_region(),
        region => region,
    };
    if !(access_key.chars().chain(region.chars())).all(|c| c.is_ascii_graphic()) {
        return Err(invalid(
            "the access key or the region has an invalid character",
        ));
    }
    let mut builder = reqwest::Client::builder();
    if bucket.is_loopback() {
        builder = builder.no_proxy();
    }
    let client = builder
        .user_agent(concat!("clusterd/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(reqwest::redirect::Policy::none())
        .dns_resolver(Arc::new(Resolver))
        .tls_backend_preconfigured(tls(bucket, &access.ca)?)
        .build()
        .map_err(invalid)?;
    AmazonS3Builder::new()
        .with_endpoint(bucket.endpoint_in(region))
        .with_bucket_name(&bucket.name)
        .with_region(region)
        // Without keys, the library would request some from the instance metadata address.
        .with_access_key_id(access_key)
        .with_secret_access_key(secret_key)
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        })
        .with_http_connector(Transport {
            client,
            region: region.to_owned(),
            failed_uploads: access.failed_uploads,
        })
        .build()
        .map_err(invalid)
}

fn invalid(problem: impl ToString) -> Error {
    ErrorKind::Invalid.error(problem.to_string())
}

fn tls(bucket: &Bucket, ca: &str) -> Result<ClientConfig> {
    let provider = support::tls::provider();
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(invalid)?;
    if ca.is_empty() {
        let mut roots = RootCertStore::empty();
        if bucket.endpoint.starts_with("https:") {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        return Ok(builder.with_root_certificates(roots).with_no_client_auth());
    }
    let certificates = CertificateDer::pem_slice_iter(ca.as_bytes()).map_while(Result::ok);
    let verifier = Trusted::new(certificates.collect(), Vec::new(), provider)
        .map_err(|_| invalid("the CA is not a certificate in PEM format"))?;
    Ok((builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier)))
    .with_no_client_auth())
}

/// The system's resolver, without link-local and instance metadata addresses.
struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let resolve = move || (name.as_str(), 0).to_socket_addrs();
            let found = support::task::spawn_blocking(resolve).await??;
            let allowed: Vec<_> =
                (found.filter(|found| !is_metadata_address(found.ip()))).collect();
            if allowed.is_empty() {
                return Err("the host has a link-local or instance metadata address".into());
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}
