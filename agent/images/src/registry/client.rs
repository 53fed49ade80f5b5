//! Requests to one registry, with authentication, redirects and retries.

use message::advice;
use std::io;
use std::time::{Duration, SystemTime};

use reqwest::header::{HeaderName, LOCATION, RETRY_AFTER};
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode, Url};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::diagnosis::{Diagnosis, diagnose, proxy_note};
use super::options::{Auth, Mirror, PullOptions};
use super::redirect::{Hop, REDIRECTS_MAX};
use super::retry::{Attempt, Failure, Retry, retrying};
use super::token::{TokenServer, sign, token_in};
use super::transport;
use crate::error::{Error, Result};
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
    /// Registry as in image names, for messages.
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
        let (host, name) = (reference.registry(), reference.familiar());
        let server = transport::image_server(host);
        let mut registry = Self::at(host, server, None, name, auth, options).await?;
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
        let (host, scheme) = (url.authority(), Some(url.scheme()));
        let mut registry = Self::at(host, host, scheme, name, &Auth::Anonymous, options).await?;
        let prefix = url.path().trim_end_matches('/');
        registry.base = registry.url(&format!("{prefix}/v2/{}/", reference.repository()))?;
        Ok(registry)
    }

    /// Connects to the root of `server`, which serves the registry `host`. Both may have a port.
    pub(super) async fn at(
        host: &str,
        server: &str,
        scheme: Option<&str>,
        name: String,
        auth: &Auth,
        options: &PullOptions,
    ) -> Result<Self> {
        let failed = |hint: &str, source| Error::Registry {
            name: name.clone(),
            registry: host.to_owned(),
            hint: hint.to_owned(),
            source,
        };
        let http = transport::builder(host, server, options)?
            .build()
            .map_err(|error| failed("the files in certs.d", error.into()))?;
        let scheme = match scheme {
            Some(scheme) => scheme,
            None => transport::scheme(&http, server, options).await,
        };
        let base = Url::parse(&format!("{scheme}://{server}/"))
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

    /// Returns a connection whose tokens also allow reading another repository. It has its own token, because a token
    /// server may refuse the whole request for that right.
    pub(crate) fn also_reading(&self, repository: &str) -> Self {
        let own = self.scope.as_deref().unwrap_or_default();
        Self {
            name: self.name.clone(),
            host: self.host.clone(),
            base: self.base.clone(),
            http: self.http.clone(),
            auth: self.auth.clone(),
            scope: Some(format!("{own} repository:{repository}:pull")),
            current: Mutex::default(),
        }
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
        retrying(|| self.send_once(method.clone(), path, &fill)).await
    }

    /// Does the same as [`send`](Self::send) without retries.
    pub(crate) async fn send_once(
        &self,
        method: Method,
        path: &str,
        fill: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Attempt<Response> {
        let has_quota =
            self.host == transport::HUB && method == Method::GET && path.starts_with("manifests/");
        let response = self.exchange(method, path, fill).await?;
        self.successful(response, has_quota).await
    }

    /// Sends a request, again with credentials if the registry demands them, and returns the response of any status.
    pub(crate) async fn exchange(
        &self,
        method: Method,
        path: &str,
        fill: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Attempt<Response> {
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
            let response = self.follow(request, false).await?;
            if response.status() != StatusCode::UNAUTHORIZED
                || !is_own(response.url())
                || !may_authenticate
            {
                return Ok(response);
            }
            may_authenticate = false;
            let mut current = self.current.lock().await;
            // Another request may have renewed the token meanwhile.
            if *current == auth {
                *current = self
                    .authenticate(TokenServer::named_in(response.headers()))
                    .await?;
            }
            // Each repetition of a refused password would count towards locking the account.
            if *current == auth {
                return Ok(response);
            }
        }
    }

    /// Sends a request and follows its redirects. A secret body goes to the first server only.
    async fn follow(
        &self,
        request: impl Fn() -> RequestBuilder,
        has_secret_body: bool,
    ) -> Attempt<Response> {
        let mut redirect: Option<Hop> = None;
        for _ in 0..=REDIRECTS_MAX {
            let mut request = request()
                .build()
                .map_err(|error| self.unreachable(&self.base, error))?;
            let origin = request.url().origin();
            if let Some(hop) = &redirect {
                hop.apply(&mut request);
            }
            let hop = Hop {
                method: request.method().clone(),
                url: request.url().clone(),
            };
            if has_secret_body && request.body().is_some() && hop.url.origin() != origin {
                let reason = "its token server redirects the credentials to another server";
                return Err(self.bad_answer(reason).into());
            }
            let response = self.execute(request).await?;
            redirect = hop.next(response.status(), header(&response, LOCATION));
            if redirect.is_none() {
                return Ok(response);
            }
        }
        Err(self.bad_answer("it redirects in a loop").into())
    }

    async fn execute(&self, request: Request) -> Attempt<Response> {
        let url = request.url().clone();
        // An upload has a longer timeout of its own.
        let limit = request.timeout().copied().unwrap_or(READ_TIMEOUT);
        let sent = timeout(limit, self.http.execute(request))
            .await
            .map_err(|_| self.timed_out(&url))?;
        sent.map_err(|error| Failure {
            retry: match error.is_request() && !error.is_connect() {
                true => Retry::Backoff,
                false => Retry::Never,
            },
            error: Box::new(self.unreachable(&url, error)),
        })
    }

    async fn authenticate(&self, server: Option<TokenServer>) -> Attempt<Auth> {
        let Some(server) = server.filter(|_| !matches!(self.auth, Auth::Bearer(_))) else {
            return Ok(self.auth.clone());
        };
        if self.base.scheme() == "https"
            && server.url.scheme() != "https"
            && self.auth != Auth::Anonymous
        {
            let reason = "its token server would receive the credentials without HTTPS";
            return Err(self.bad_answer(reason).into());
        }
        let request = || server.request(&self.http, &self.auth, self.scope.as_deref());
        let response = self.follow(request, true).await?;
        let response = self.successful(response, false).await?;
        let object = format!("{}: token", self.host);
        let body = self.body(response, SHORT_BYTES_MAX, &object).await?;
        let token =
            token_in(&body).ok_or_else(|| self.bad_answer("its token server sent no token"))?;
        Ok(Auth::Bearer(token))
    }

    async fn successful(&self, response: Response, has_quota: bool) -> Attempt<Response> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let (name, registry) = (self.name.clone(), self.host.clone());
        let url = response.url().clone();
        let retry_after = header(&response, RETRY_AFTER);
        let retry = Retry::of(status, retry_after, has_quota, SystemTime::now());
        let wait = retry_after.map(|text| format!(" (Retry-After: {text:.40})"));
        let body = self
            .body(response, SHORT_BYTES_MAX, &name)
            .await
            .unwrap_or_default();
        let mut reason = format!("{status} {}{}", message_in(&body), wait.unwrap_or_default())
            .trim_end()
            .to_owned();
        // Without HTTPS, the response may be the proxy's own.
        if let Some(proxy) = self.proxy(&url).filter(|_| url.scheme() == "http") {
            reason = format!("{reason}; {}", proxy_note(&proxy));
        }
        let error = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Error::Unauthorized {
                name,
                registry,
                reason,
            },
            StatusCode::NOT_FOUND => Error::NotInRegistry {
                name,
                registry,
                asked: url.path().to_owned(),
            },
            StatusCode::TOO_MANY_REQUESTS if has_quota => Error::RegistryAnswer {
                name,
                registry,
                reason,
                cure: advice!(
                    "its quota lasts for hours, so raise it with {command}, or start clusterd with --registry-mirror" => any_login()
                ),
            },
            _ => self.bad_answer(reason),
        };
        Err(Failure {
            error: Box::new(error),
            retry,
        })
    }

    /// Returns the next piece of a response's body.
    pub(crate) async fn chunk(&self, response: &mut Response) -> Result<Option<bytes::Bytes>> {
        let chunk = timeout(READ_TIMEOUT, response.chunk()).await;
        let chunk = chunk.map_err(|_| self.timed_out(response.url()))?;
        chunk.map_err(|error| self.unreachable(response.url(), error))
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
            cure: "try again later or ask its operator".into(),
        }
    }

    fn proxy(&self, url: &Url) -> Option<String> {
        transport::proxy(self.base.authority(), url)
    }

    fn timed_out(&self, url: &Url) -> Error {
        self.unreachable(url, io::Error::from(io::ErrorKind::TimedOut))
    }

    fn unreachable(
        &self,
        url: &Url,
        error: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Error {
        let source = error.into();
        let server = url.authority().rsplit('@').next().unwrap_or_default();
        let Diagnosis { cause, hint } = diagnose(
            source.as_ref(),
            &self.host,
            server,
            self.proxy(url).as_deref(),
        );
        Error::Registry {
            name: self.name.clone(),
            registry: self.host.clone(),
            hint,
            source: cause.map_or(source, Into::into),
        }
    }
}

fn header(response: &Response, name: HeaderName) -> Option<&str> {
    response.headers().get(name)?.to_str().ok()
}

/// Returns the message of an error response as one short line.
fn message_in(body: &[u8]) -> String {
    let json: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let whole = String::from_utf8_lossy(body);
    let text = json["errors"][0]["message"].as_str().unwrap_or(&whole);
    text.chars().filter(|c| !c.is_control()).take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};

    /// Returns the failure of a manifest's download that gets the status 429, from a local server that stands for `host`.
    async fn limited(host: &str) -> Failure {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let stream = listener.accept().unwrap().0;
            let mut head = BufReader::new(&stream).lines();
            head.find(|line| line.as_ref().unwrap().is_empty());
            (&stream).write_all(b"HTTP/1.1 429 Busy\r\ncontent-length: 0\r\n\r\n")
        });
        let (auth, options) = (Auth::Anonymous, PullOptions::default());
        let registry = Registry::at(host, &server, Some("http"), "web".into(), &auth, &options);
        let registry = registry.await.unwrap();
        let sent = registry.send_once(Method::GET, "manifests/1", |request| request);
        sent.await.unwrap_err()
    }

    #[tokio::test]
    async fn only_the_limit_of_docker_hub_is_final() {
        let Failure { error, retry } = limited("docker.io").await;
        assert!(matches!(retry, Retry::Never));
        assert!(error.to_string().contains("clusterctl login"), "{error}");
        assert!(matches!(
            limited("example.test").await.retry,
            Retry::Backoff
        ));
    }
}
