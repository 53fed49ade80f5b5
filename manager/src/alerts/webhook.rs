//! Sends one request to a webhook. No error contains the URL, or anything of the response but its status: a server may
//! repeat the URL there.

use super::backoff::retry_after_ms;
use super::formats::Request;
use super::message::shortened;
use api::model::Confidential;
use reqwest::header::RETRY_AFTER;
use reqwest::{Client, Url};
use rustls::RootCertStore;
use std::time::Duration;

/// Timeout of a whole request.
const BOUND: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Failure {
    pub text: String,
    /// Wait that the receiver has demanded.
    pub retry_after_ms: Option<u64>,
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self {
            text: shortened(&text.replace(char::is_control, " "), 300),
            retry_after_ms: None,
        }
    }
}

/// Sends a request. Any 2xx status is a success.
pub async fn send(url: &Confidential, request: Request) -> Result<(), Failure> {
    let url = super::target::parse_url(&url.text)?;
    // Requests are rare, so no client and no connection is kept.
    let client = rpc::blocking(|| client(&url))?;
    let mut call = match request.body {
        Some(body) => client.post(url).body(body),
        None => client.get(url),
    };
    for (name, value) in request.headers {
        // As text, only ASCII would be accepted.
        call = call.header(name, value.into_bytes());
    }
    let response = call.send().await.map_err(describe)?;
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let hint = match status.as_u16() {
        300..=399 => ", and redirects are not followed",
        400 | 415 | 422 => ", so it may expect another --type",
        401 | 403 | 404 | 410 => ", so the URL may be wrong or revoked",
        _ => "",
    };
    let retry_after = response.headers().get(RETRY_AFTER);
    let retry_after = retry_after.and_then(|value| value.to_str().ok());
    Err(Failure {
        text: format!("the receiver answered {status}{hint}"),
        retry_after_ms: retry_after.and_then(|value| retry_after_ms(value, rpc::now())),
    })
}

/// Returns a client that trusts the system's roots. Reads them from disk.
fn client(url: &Url) -> Result<Client, String> {
    let mut roots = RootCertStore::empty();
    if url.scheme() == "https" {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err("the manager trusts no CA; install the package ca-certificates".into());
        }
    }
    let builder = crate::http_client::builder(url.host_str().unwrap_or_default(), roots);
    let builder = builder.map_err(|error| error.to_string())?;
    builder.timeout(BOUND).build().map_err(describe)
}

fn describe(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("the receiver did not answer within {} s", BOUND.as_secs());
    }
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    match error.is_connect() {
        true => format!("the receiver can't be reached: {cause}"),
        false => format!("the request failed: {cause}"),
    }
}
