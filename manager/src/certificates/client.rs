//! HTTPS client for the CA, and the meaning of its errors.

use crate::http_client::body;
use api::advice;
use api::model::{Message, RouteSettings, Timestamp};
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http_body::Body;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use planner::certificates::backoff::{Kind, RETRY_AFTER_MAX_MS, Setback};
use planner::certificates::{HOUR_MS, Problem, pem};
use rpc::dialer::root_cause;
use rustls::RootCertStore;
use serde::Deserialize;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait for the directory while a user waits.
const TERMS_TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 64 << 10;

/// Client of one job. Its clones share the last `Retry-After`, which the errors of instant-acme lack.
#[derive(Clone)]
pub(super) struct Client {
    http: reqwest::Client,
    directory: String,
    /// 0 if the last response had none.
    retry_after_ms: Arc<AtomicU64>,
}

impl Client {
    pub fn new(settings: &RouteSettings) -> Result<Self, Problem> {
        let directory = settings.directory();
        let failed = |why: String| unreachable(directory, &why);
        // instant-acme panics on an invalid URL.
        let uri = directory.parse::<http::Uri>();
        let uri = uri.map_err(|error| failed(error.to_string()))?;
        let builder = crate::http_client::builder(uri.host().unwrap_or_default(), roots(settings)?)
            .map_err(|error| failed(error.to_string()))?
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        Ok(Self {
            http: builder
                .build()
                .map_err(|error| failed(root_cause(&error)))?,
            directory: directory.to_owned(),
            retry_after_ms: Arc::default(),
        })
    }

    /// Returns the wait that the last response has asked for.
    pub fn retry_after_ms(&self) -> Option<u64> {
        Some(self.retry_after_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0)
    }

    /// Classifies an error of the last request. `cure` applies if the CA has refused it.
    pub fn setback(&self, error: &Error, cure: Message) -> Setback {
        let Error::Api(refusal) = error else {
            return Setback::obstacle(unreachable(&self.directory, &root_cause(error)));
        };
        let kind = kind_of(refusal, self.retry_after_ms());
        let cure = match kind {
            Kind::Refusal => cure,
            Kind::UnknownAccount => "the cluster creates a new account and tries again".into(),
            Kind::Limited { .. } => "the cluster tries again when the CA allows it".into(),
            Kind::Obstacle => "the cluster tries again".into(),
        };
        Setback {
            kind,
            problem: Problem::new(format!("the CA answers: {}", detail(refusal)), cure),
        }
    }

    async fn send(
        self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Result<BytesResponse, Error> {
        let (head, mut content) = request.into_parts();
        let frame = std::future::poll_fn(|cx| Pin::new(&mut content).poll_frame(cx)).await;
        let mut request = self
            .http
            .request(head.method, head.uri.to_string())
            .headers(head.headers);
        if let Some(data) = frame.and_then(|frame| frame.ok()?.into_data().ok()) {
            request = request.body(data);
        }
        let failed = |error: reqwest::Error| Error::Other(root_cause(&error).into());
        let mut response = request.send().await.map_err(failed)?;
        let (mut parts, ()) = http::Response::new(()).into_parts();
        (parts.status, parts.headers) = (response.status(), response.headers().clone());
        let asked = parts.headers.remove(RETRY_AFTER);
        let wait_ms = asked.and_then(|value| parse_retry_after(value.to_str().ok()?, rpc::now()));
        self.retry_after_ms
            .store(wait_ms.unwrap_or(0), Ordering::Relaxed);
        // instant-acme gets the bounded value: it panics on a large one.
        if let Some(wait_ms) = wait_ms {
            parts.headers.insert(RETRY_AFTER, (wait_ms / 1_000).into());
        }
        let content = body(&mut response, BODY_BYTES_MAX).await.map_err(failed)?;
        let content = content.ok_or_else(|| Error::Other("the response is too large".into()))?;
        if !parts.status.is_success() && !content.trim_ascii().starts_with(b"{") {
            return Err(Error::Other(format!("status {}", parts.status).into()));
        }
        Ok(BytesResponse {
            parts,
            body: Box::new(Bytes::from(content)),
        })
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        Box::pin(self.clone().send(request))
    }
}

fn unreachable(directory: &str, why: &str) -> Problem {
    Problem::new(
        format!("the leader can't use the CA at {directory}: {why}"),
        advice!("check the leader's DNS and firewall, and `--acme-directory` and `--acme-ca` of {command}" => any_cluster_update()),
    )
}

fn roots(settings: &RouteSettings) -> Result<RootCertStore, Problem> {
    let mut roots = RootCertStore::empty();
    let (found, problem) = match settings.acme_ca_pem.as_str() {
        "" => (
            rustls_native_certs::load_native_certs().certs,
            (
                "the leader has no root certificates",
                "install the package ca-certificates on all managers",
            ),
        ),
        own => (
            pem::chain(own.as_bytes()).unwrap_or_default(),
            (
                "the file of `--acme-ca` has no usable certificate",
                "give the CA's root in PEM",
            ),
        ),
    };
    match roots.add_parsable_certificates(found) {
        (0, _) => Err(Problem::new(problem.0, problem.1)),
        _ => Ok(roots),
    }
}

/// Reads seconds or a date, and returns milliseconds from now.
pub(super) fn parse_retry_after(text: &str, now: Timestamp) -> Option<u64> {
    let wait_ms = match text.trim().parse::<u64>() {
        Ok(seconds) => seconds.saturating_mul(1_000),
        Err(_) => {
            let at = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text.trim());
            Timestamp(at.ok()?.as_millisecond()).since_ms(now)
        }
    };
    Some(wait_ms.min(RETRY_AFTER_MAX_MS))
}

/// Returns the last part of an error's type, such as `rateLimited`.
fn type_of(refusal: &instant_acme::Problem) -> &str {
    let urn = refusal.r#type.as_deref().unwrap_or_default();
    urn.rsplit(':').next().unwrap_or_default()
}

pub(super) fn kind_of(refusal: &instant_acme::Problem, retry_after_ms: Option<u64>) -> Kind {
    let text = refusal.detail.as_deref().unwrap_or_default();
    match (type_of(refusal), refusal.status, retry_after_ms) {
        ("rateLimited", _, wait_ms) | (_, Some(429), wait_ms) => Kind::Limited {
            wait_ms: wait_ms.unwrap_or(HOUR_MS),
        },
        (_, Some(500..), Some(wait_ms)) => Kind::Limited { wait_ms },
        (_, Some(500..), None) | ("badNonce" | "orderNotReady", ..) => Kind::Obstacle,
        ("accountDoesNotExist", ..) => Kind::UnknownAccount,
        // RFC 8555 has no type of its own for a deactivated account.
        ("unauthorized", ..) if text.contains("deactivated") => Kind::UnknownAccount,
        _ => Kind::Refusal,
    }
}

/// Returns the CA's words for an error.
pub(super) fn detail(refusal: &instant_acme::Problem) -> String {
    let parts = refusal.subproblems.iter().map(|part| &part.detail);
    let texts = std::iter::once(&refusal.detail).chain(parts).flatten();
    let texts: Vec<&str> = texts.map(String::as_str).collect();
    format!("{} ({})", texts.join(": "), type_of(refusal))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    new_order: Option<String>,
    #[serde(default)]
    meta: DirectoryMeta,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DirectoryMeta {
    terms_of_service: Option<String>,
    external_account_required: bool,
}

/// Reads the CA's directory, and returns the URL of its terms of service.
pub(crate) async fn terms(
    settings: &RouteSettings,
    is_bound: bool,
) -> Result<Option<String>, String> {
    let client = Client::new(settings).map_err(|problem| problem.to_string())?;
    let failed = |why: &str| unreachable(settings.directory(), why).to_string();
    let read = async {
        let request = client.http.get(settings.directory()).timeout(TERMS_TIMEOUT);
        let mut response = request.send().await?.error_for_status()?;
        body(&mut response, BODY_BYTES_MAX).await
    };
    let content = read.await.map_err(|error| failed(&root_cause(&error)))?;
    let directory = serde_json::from_slice::<Directory>(&content.unwrap_or_default()).ok();
    let directory = directory.filter(|directory| directory.new_order.is_some());
    let DirectoryMeta {
        terms_of_service,
        external_account_required,
    } = directory
        .ok_or_else(|| failed("the response is no ACME directory"))?
        .meta;
    if external_account_required && !is_bound {
        return Err(format!(
            "the CA at {} requires an external account binding; add --acme-eab-id and --acme-eab-key with the values from your account there",
            settings.directory()
        ));
    }
    Ok(terms_of_service.map(|url| Problem::new(url, "").cause))
}
