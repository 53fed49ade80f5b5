//! Requests that concern no single image.

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::client::Registry;
use super::options::{Auth, PullOptions};
use super::transport::{image_server, search_server};
use crate::documents::parse;
use crate::error::{Error, Result, root_cause};

/// Checks that the registry at `host[:port]` accepts the credentials.
pub async fn login(host: &str, auth: &Auth, options: &PullOptions) -> Result<()> {
    let checked = async {
        let registry = connect(host, image_server(host), auth, options).await?;
        registry
            .send(Method::GET, "v2/", |request| request)
            .await
            .map(drop)
    };
    checked
        .await
        .map_err(|error| without_image("log in to", host, error))
}

/// Returns up to `limit` repositories that match `term`, as the registry describes them.
pub async fn search(
    host: &str,
    term: &str,
    limit: u32,
    auth: &Auth,
    options: &PullOptions,
) -> Result<Vec<Value>> {
    #[derive(Deserialize)]
    struct Page {
        results: Option<Vec<Value>>,
    }
    let found = async {
        let registry = connect(host, search_server(host), auth, options).await?;
        let mut url = registry.url("v1/search")?;
        url.query_pairs_mut()
            .extend_pairs([("q", term), ("n", &limit.to_string())]);
        let response = registry
            .send(Method::GET, url.as_str(), |request| request)
            .await?;
        let body = registry
            .body(response, options.limits.metadata_bytes_max, host)
            .await?;
        Ok(parse::<Page>(host, &body)?.results.unwrap_or_default())
    };
    found
        .await
        .map_err(|error| without_image("search", host, error))
}

async fn connect(name: &str, host: &str, auth: &Auth, options: &PullOptions) -> Result<Registry> {
    Registry::at(name, host, None, String::new(), auth, options).await
}

/// Rewords the errors that name an image.
fn without_image(action: &'static str, host: &str, error: Error) -> Error {
    let is_denied = matches!(error, Error::Unauthorized { .. });
    let reason = match error {
        Error::Unauthorized { reason, .. } => {
            format!("{reason}; check the user name and the password")
        }
        Error::Registry { source, hint, .. } => {
            format!("{}; check {hint}", root_cause(source.as_ref()))
        }
        Error::NotInRegistry { asked, .. } => format!("it doesn't serve {asked}"),
        Error::RegistryAnswer { reason, .. } => reason,
        other => return other,
    };
    Error::RegistryCall {
        action,
        registry: host.to_owned(),
        reason,
        is_denied,
    }
}
