//! The client for S3. It uses only the given keys, and connects only to the given host.

use std::net::ToSocketAddrs;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{StatusCode, header};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use crate::error::{Error, ErrorKind, Result};
use crate::location::{Bucket, is_metadata_address};
use crate::request::Access;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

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
    let client = reqwest::Client::builder()
        .user_agent(concat!("clusterd/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .dns_resolver(Arc::new(Resolver))
        .tls_backend_preconfigured(tls(bucket, &access.ca)?)
        .build()
        .map_err(invalid)?;
    AmazonS3Builder::new()
        .with_endpoint(&bucket.endpoint)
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
        .with_http_connector(Connector(client))
        .build()
        .map_err(invalid)
}

fn invalid(problem: impl ToString) -> Error {
    ErrorKind::Invalid.error(problem.to_string())
}

fn tls(bucket: &Bucket, ca: &str) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    if !ca.is_empty() {
        let certificates = CertificateDer::pem_slice_iter(ca.as_bytes()).map_while(Result::ok);
        if roots.add_parsable_certificates(certificates).0 == 0 {
            return Err(invalid("the CA is not a certificate in PEM format"));
        }
    } else if bucket.endpoint.starts_with("https:") {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(invalid)?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

#[derive(Debug, Clone)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Connector {
    /// Accepts a range with the status 200, as `rclone serve s3` sends it. The library still checks the range itself.
    fn call<'own, 'call>(
        &'own self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'own: 'call,
        Self: 'call,
    {
        Box::pin(async move {
            let mut response = HttpService::call(&self.0, request).await?;
            if response.status() == StatusCode::OK
                && response.headers().contains_key(header::CONTENT_RANGE)
            {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            }
            Ok(response)
        })
    }
}

/// The system's resolver, without link-local and instance metadata addresses.
struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let resolve = move || (name.as_str(), 0).to_socket_addrs();
            let found = tokio::task::spawn_blocking(resolve).await??;
            let allowed: Vec<_> =
                (found.filter(|found| !is_metadata_address(found.ip()))).collect();
            if allowed.is_empty() {
                return Err("the host has a link-local or instance metadata address".into());
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}
