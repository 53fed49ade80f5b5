//! Requests: version, query and body.

use super::error::{ApiError, Result};
use super::filters::Filters;
use futures_util::TryStreamExt;
use http::{HeaderMap, Method};
use http_body_util::{BodyExt, Limited};
use hyper::{body::Incoming, upgrade::OnUpgrade};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::io::{self, Read};
use std::str::FromStr;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// Newest version of the API, as the number after "1.".
pub(crate) const API_VERSION: u32 = 51;
pub(crate) const API_VERSION_MIN: u32 = 24;
/// Largest JSON body, in bytes.
const JSON_LIMIT: usize = 4 << 20;

/// A request without its method and path.
pub(crate) struct Request {
    /// Version of the API, as the number after "1.".
    pub version: u32,
    pub headers: HeaderMap,
    /// The raw connection, if the client asks for an upgrade.
    pub upgrade: Option<OnUpgrade>,
    query: Vec<(String, String)>,
    body: Incoming,
}

impl Request {
    /// Returns the method, the decoded path without version and outer slashes, and the rest.
    pub fn parse(request: http::Request<Incoming>) -> Result<(Method, String, Self)> {
        let (mut head, body) = request.into_parts();
        let path = percent_encoding::percent_decode_str(head.uri.path()).decode_utf8_lossy();
        let (version, path) = split_version(path.trim_matches('/'))?;
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let request = Self {
            version,
            upgrade: head.extensions.remove(),
            query: query.into_owned().collect(),
            headers: head.headers,
            body,
        };
        Ok((head.method, path.to_owned(), request))
    }

    /// Returns the values of a query parameter that aren't empty.
    pub fn params(&self, name: &str) -> Vec<&str> {
        let named = self
            .query
            .iter()
            .filter(|(key, value)| key == name && !value.is_empty());
        named.map(|(_, value)| value.as_str()).collect()
    }

    pub fn param(&self, name: &str) -> Option<&str> {
        self.params(name).first().copied()
    }

    pub fn flag(&self, name: &str) -> bool {
        let is_false =
            |value: &str| ["0", "no", "false", "none"].contains(&value.to_lowercase().as_str());
        self.param(name).is_some_and(|value| !is_false(value))
    }

    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| ApiError::invalid(format!("{name}={text} is not a valid number")))
        };
        self.param(name).map(parse).transpose()
    }

    /// Returns a parameter that is a time. 0 counts as absent.
    pub fn time(&self, name: &str) -> Result<Option<jiff::Timestamp>> {
        Ok(self
            .param(name)
            .map(super::time::parse)
            .transpose()?
            .filter(|at| !at.is_zero()))
    }

    /// Returns the parameter `filters`. Refuses keys other than `known`.
    pub fn filters(&self, known: &[&str]) -> Result<Filters> {
        Filters::parse(self.param("filters").unwrap_or("{}"), known)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Reads the body as JSON. An empty body is an empty object.
    pub async fn value(&mut self) -> Result<Value> {
        let body = Limited::new(&mut self.body, JSON_LIMIT).collect().await;
        let body =
            body.map_err(|error| ApiError::invalid(format!("can't read the request: {error}")))?;
        match body.to_bytes().trim_ascii() {
            b"" | b"null" => Ok(Value::Object(Map::new())),
            text => serde_json::from_slice(text)
                .map_err(|error| ApiError::invalid(format!("invalid JSON: {error}"))),
        }
    }

    /// Reads the body as JSON, with the rules of [`typed`].
    pub async fn json<T: DeserializeOwned>(&mut self) -> Result<T> {
        typed(&self.value().await?)
    }

    /// Returns the body for a blocking thread.
    pub fn into_reader(self) -> Box<dyn Read + Send> {
        let pieces = self.body.into_data_stream().map_err(io::Error::other);
        Box::new(SyncIoBridge::new(StreamReader::new(pieces)))
    }
}

fn split_version(path: &str) -> Result<(u32, &str)> {
    let numbers = || {
        let (version, rest) = path.strip_prefix('v')?.split_once('/')?;
        let (major, minor) = version.split_once('.')?;
        Some((major.parse::<u32>().ok()?, minor.parse().ok()?, rest))
    };
    match numbers() {
        None => Ok((API_VERSION, path)),
        Some((1, minor @ API_VERSION_MIN..=API_VERSION, rest)) => Ok((minor, rest)),
        Some((major, minor, _)) if (major, minor) > (1, API_VERSION) => {
            Err(ApiError::invalid(format!(
                "client version {major}.{minor} is too new. Maximum supported API version is 1.{API_VERSION}"
            )))
        }
        Some((major, minor, _)) => Err(ApiError::invalid(format!(
            "client version {major}.{minor} is too old. Minimum supported API version is 1.{API_VERSION_MIN}"
        ))),
    }
}

/// Converts JSON to a type, with the rules of [`docker_types::lenient`].
pub(crate) fn typed<T: DeserializeOwned>(value: &Value) -> Result<T> {
    docker_types::lenient::from_value(value)
        .map_err(|error| ApiError::invalid(format!("invalid request: {error}")))
}
