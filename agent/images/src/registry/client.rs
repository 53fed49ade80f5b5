//! Requests to one registry, with authentication and retries.

use std::io;
use std::time::{Duration, SystemTime};

use reqwest::header::RETRY_AFTER;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::options::{Auth, Mirror, PullOptions};
use super::token::{TokenServer, sign, token_in};
use super::{retry, transport};
use crate::error::{Error, Result, root_cause};
use crate::limits::within;
use crate::reference::Reference;

/// Time without data after which a connection fails.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of an error or a token in bytes.
const SHORT_BYTES_MAX: u64 = 64 << 10;

/// Connection to a registry, usually for one repository.
pub(crate) struct Registry {
    /// Name of the image, for messages.
    pub(crate) name: String,
    host: String,
    /// URL that paths are relative to.
    base: Url,
    http: reqwest::Client,
    auth: Auth,
    /// Rights that tokens are requested for.
    scope: Option<String>,
    /// Credentials that requests carry: none until the registry demands some.
    current: Mutex<Auth>,
}

impl Registry {
    /// Connects to the repository of an image. `actions` is `pull` or `pull,push`.
    pub(crate) async fn of(
        reference: &Reference,
        actions: &str,
        auth: &Auth,
        options: &PullOptions,
    ) -> Result<Self> {
        let host = reference.oci().resolve_registry();
        let mut registry = Self::at(host, None, reference.familiar(), auth, options).await?;
        registry.base = registry.url(&format!("v2/{}/", reference.repository()))?;
        registry.scope = Some(format!("repository:{}:{actions}", reference.repository()));
        Ok(registry)
    }

    /// Connects to a mirror of an image's repository, without credentials.
    pub(crate) async fn mirror(
        mirror: &Mirror,
        reference: &Reference,
        options: &PullOptions,
    ) -> Result<Self> {
        let (url, name) = (&mirror.url, reference.familiar());
        let mut registry = Self::at(
            url.authority(),
            Some(url.scheme()),
            name,
            &Auth::Anonymous,
            options,
        )
        .await?;
        let prefix = url.path().trim_end_matches('/');
        registry.base = registry.url(&format!("{prefix}/v2/{}/", reference.repository()))?;
        Ok(registry)
    }

    /// Connects to the root of the registry at `host[:port]`.
    pub(super) async fn at(
        host: &str,
        scheme: Option<&str>,
        name: String,
        auth: &Auth,
        options: &PullOptions,
    ) -> Result<Self> {
        let failed = |hint, source| Error::Registry {
            name: name.clone(),
            registry: host.to_owned(),
            hint,
            source,
        };
        let http = transport::builder(host, options)?.build().map_err(|error| {
            failed("this machine's root certificates (package ca-certificates) and those in certs.d", error.into())
        })?;
        let scheme = match scheme {
            Some(scheme) => scheme,
            None => transport::scheme(&http, host, options).await,
        };
        let base = Url::parse(&format!("{scheme}://{host}/"))
            .map_err(|error| failed("the name", error.into()))?;
        Ok(Self {
            name,
            host: host.to_owned(),
            base,
            http,
            auth: auth.clone(),
            scope: None,
            current: Mutex::default(),
        })
    }

    pub(crate) fn url(&self, path: &str) -> Result<Url> {
        self.base.join(path).map_err(|error| self.bad_answer(error))
    }

    /// Sends a request and returns its successful response. `fill` adds headers and body to each attempt.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        fill: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response> {
        let url = self.url(path)?;
        // Uploads and redirects may lead to other servers, which get no credentials.
        let is_own = |url: &Url| url.origin() == self.base.origin();
        let mut may_authenticate = true;
        loop {
            let auth = match is_own(&url) {
                true => self.current.lock().await.clone(),
                false => Auth::Anonymous,
            };
            let request = || fill(sign(self.http.request(method.clone(), url.clone()), &auth));
            let response = self.retrying(request).await?;
            if response.status() != StatusCode::UNAUTHORIZED
                || !is_own(response.url())
                || !may_authenticate
            {
                return self.successful(response).await;
            }
            may_authenticate = false;
            let mut current = self.current.lock().await;
            // Another request may have renewed the token meanwhile.
            if *current == auth {
                *current = self
                    .authenticate(TokenServer::named_in(response.headers()))
                    .await?;
            }
        }
    }

    async fn retrying(&self, request: impl Fn() -> RequestBuilder) -> Result<Response> {
        let mut retries = 0;
        loop {
            let attempt = request().build().map_err(|error| self.unreachable(error))?;
            // An upload has a longer timeout of its own.
            let limit = attempt.timeout().copied().unwrap_or(READ_TIMEOUT);
            let sent = timeout(limit, self.http.execute(attempt))
                .await
                .map_err(|_| self.timed_out())?;
            let pause = match &sent {
                Ok(response) => retry::pause(
                    response.status(),
                    retry_after(response),
                    retries,
                    SystemTime::now(),
                ),
                Err(error) => {
                    retry::backoff(retries).filter(|_| error.is_request() && !error.is_connect())
                }
            };
            let Some(pause) = pause else {
                return sent.map_err(|error| self.unreachable(error));
            };
            drop(sent);
            tracing::info!(registry = self.host, ?pause, "repeating a request");
            sleep(pause).await;
            retries += 1;
        }
    }

    async fn authenticate(&self, server: Option<TokenServer>) -> Result<Auth> {
        let Some(server) = server.filter(|_| !matches!(self.auth, Auth::Bearer(_))) else {
            return Ok(self.auth.clone());
        };
        if self.base.scheme() == "https"
            && server.url.scheme() != "https"
            && self.auth != Auth::Anonymous
        {
            return Err(
                self.bad_answer("its token server would receive the credentials without HTTPS")
            );
        }
        let response = self
            .retrying(|| server.request(&self.http, &self.auth, self.scope.as_deref()))
            .await?;
        let object = format!("{}: token", self.host);
        let body = self
            .body(self.successful(response).await?, SHORT_BYTES_MAX, &object)
            .await?;
        token_in(&body)
            .map(Auth::Bearer)
            .ok_or_else(|| self.bad_answer("its token server sent no token"))
    }

    async fn successful(&self, response: Response) -> Result<Response> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let (name, registry) = (self.name.clone(), self.host.clone());
        let asked = response.url().path().to_owned();
        let wait = retry_after(&response).map(|text| format!(" (Retry-After: {text:.40})"));
        let body = self
            .body(response, SHORT_BYTES_MAX, &name)
            .await
            .unwrap_or_default();
        let reason = format!("{status} {}{}", message_in(&body), wait.unwrap_or_default())
            .trim_end()
            .to_owned();
        Err(match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Error::Unauthorized {
                name,
                registry,
                reason,
            },
            StatusCode::NOT_FOUND => Error::NotInRegistry {
                name,
                registry,
                asked,
            },
            _ => self.bad_answer(reason),
        })
    }

    /// Returns the next piece of a response's body.
    pub(crate) async fn chunk(&self, response: &mut Response) -> Result<Option<bytes::Bytes>> {
        let chunk = timeout(READ_TIMEOUT, response.chunk())
            .await
            .map_err(|_| self.timed_out())?;
        chunk.map_err(|error| self.unreachable(error))
    }

    /// Returns a response's body. Fails if it exceeds `limit` bytes.
    pub(crate) async fn body(
        &self,
        mut response: Response,
        limit: u64,
        object: &str,
    ) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk(&mut response).await? {
            body.extend_from_slice(&chunk);
            within("size in bytes", body.len() as u64, limit)
                .map_err(|fault| Error::invalid(object, fault))?;
        }
        Ok(body)
    }

    pub(crate) fn bad_answer(&self, reason: impl ToString) -> Error {
        Error::RegistryAnswer {
            name: self.name.clone(),
            registry: self.host.clone(),
            reason: reason.to_string(),
        }
    }

    fn timed_out(&self) -> Error {
        self.unreachable(io::Error::from(io::ErrorKind::TimedOut))
    }

    fn unreachable(&self, error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        let source = error.into();
        let mut cause = root_cause(source.as_ref());
        while let Some(inner) = cause.downcast_ref().and_then(io::Error::get_ref) {
            cause = inner;
        }
        let hint = match cause.downcast_ref() {
            Some(rustls::Error::InvalidCertificate(_)) => {
                "its certificate, and that its CA is in /etc/clusterd/certs.d/HOST:PORT/ca.crt"
            }
            Some(_) => {
                "that the registry supports https, or allow plain http with clusterd's --insecure-registry"
            }
            None => "the name, the network and that the registry runs",
        };
        Error::Registry {
            name: self.name.clone(),
            registry: self.host.clone(),
            hint,
            source,
        }
    }
}

fn retry_after(response: &Response) -> Option<&str> {
    response.headers().get(RETRY_AFTER)?.to_str().ok()
}

/// Returns the message of an error response as one short line.
fn message_in(body: &[u8]) -> String {
    let json: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let whole = String::from_utf8_lossy(body);
    let text = json["errors"][0]["message"].as_str().unwrap_or(&whole);
    text.chars().filter(|c| !c.is_control()).take(300).collect()
}
