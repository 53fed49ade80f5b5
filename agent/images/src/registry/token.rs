//! Answers a registry's demand for authentication.

use reqwest::header::{CONTENT_TYPE, HeaderMap, WWW_AUTHENTICATE};
use reqwest::{Client, RequestBuilder, Url};

use super::options::Auth;

/// Server that issues the tokens of a registry.
pub(super) struct TokenServer {
    pub url: Url,
    service: Option<String>,
    scope: String,
}

impl TokenServer {
    /// Returns the server that a refusal names, if any.
    pub fn named_in(headers: &HeaderMap) -> Option<Self> {
        let texts = headers
            .get_all(WWW_AUTHENTICATE)
            .into_iter()
            .filter_map(|value| value.to_str().ok());
        let challenge = texts
            .flat_map(|text| http_auth::ChallengeParser::new(text).map_while(Result::ok))
            .find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"))?;
        let param = |name: &str| {
            let found = challenge
                .params
                .iter()
                .find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.to_unescaped())
        };
        Some(Self {
            url: param("realm")?.parse().ok()?,
            service: param("service"),
            scope: param("scope").unwrap_or_default(),
        })
    }

    /// Returns the request for a token. Without `scope`, asks for the one in the refusal.
    pub fn request(&self, http: &Client, auth: &Auth, scope: Option<&str>) -> RequestBuilder {
        let mut url = self.url.clone();
        url.query_pairs_mut()
            .extend_pairs(self.service.iter().map(|service| ("service", service)))
            .extend_pairs(
                scope
                    .unwrap_or(&self.scope)
                    .split_whitespace()
                    .map(|scope| ("scope", scope)),
            );
        let Auth::Refresh(token) = auth else {
            return sign(http.get(url), auth);
        };
        url.query_pairs_mut().extend_pairs([
            ("grant_type", "refresh_token"),
            ("client_id", "clusterd"),
            ("refresh_token", token),
        ]);
        http.post(self.url.clone())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(url.query().unwrap_or_default().to_owned())
    }
}

/// Returns the token in a token server's response.
pub(super) fn token_in(body: &[u8]) -> Option<String> {
    let body: serde_json::Value = serde_json::from_slice(body).ok()?;
    let field = |key| body.get(key)?.as_str().filter(|token| !token.is_empty());
    field("token").or(field("access_token")).map(String::from)
}

/// Adds credentials to a request.
pub(super) fn sign(request: RequestBuilder, auth: &Auth) -> RequestBuilder {
    match auth {
        Auth::Basic { username, password } => request.basic_auth(username, Some(password)),
        Auth::Bearer(token) => request.bearer_auth(token),
        Auth::Anonymous | Auth::Refresh(_) => request,
    }
}
