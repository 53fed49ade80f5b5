//! Credentials for registries in requests.

use super::request::Request;
use api::model::{RegistryAuth, registry_at, registry_of};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use serde_json::Value;

/// Returns the credentials in `X-Registry-Auth`. Like Docker, takes an unreadable header for none.
pub(crate) fn of_request(request: &Request) -> Option<RegistryAuth> {
    parse(&decode(request.header("x-registry-auth")?)?)
}

/// Returns the credentials for an image from a build's `X-Registry-Config`.
pub(crate) fn for_image(header: &str, image: &str) -> Option<RegistryAuth> {
    let all = decode(header)?;
    let entries = all.as_object()?.iter();
    entries
        .filter(|(address, _)| registry_at(address) == registry_of(image))
        .find_map(|(_, entry)| parse(entry))
}

/// Returns the credentials in Docker's `AuthConfig`, unless it is empty.
pub(crate) fn parse(config: &Value) -> Option<RegistryAuth> {
    let joined = BASE64
        .decode(field(config, "auth").as_bytes())
        .unwrap_or_default();
    let joined = String::from_utf8_lossy(&joined);
    let (username, password) = joined
        .split_once(':')
        .unwrap_or((field(config, "username"), field(config, "password")));
    let auth = RegistryAuth {
        username: username.into(),
        password: password.into(),
        identity_token: field(config, "identitytoken").into(),
        registry_token: field(config, "registrytoken").into(),
    };
    (auth != RegistryAuth::default()).then_some(auth)
}

/// Returns a text of an `AuthConfig`. Clients differ in the case of the keys.
pub(crate) fn field<'a>(config: &'a Value, name: &str) -> &'a str {
    let found = config
        .as_object()
        .into_iter()
        .flatten()
        .find(|(key, _)| key.eq_ignore_ascii_case(name));
    found
        .and_then(|(_, value)| value.as_str())
        .unwrap_or_default()
}

fn decode(header: &str) -> Option<Value> {
    let text = header
        .trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_");
    serde_json::from_slice(&BASE64URL_NOPAD.decode(text.as_bytes()).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_gets_the_credentials_of_its_registry_only() {
        let header = BASE64.encode(
            br#"{"https://a.test:5000/v1/": {"Username": "me", "Password": "???"}, "b.test": {}}"#,
        );
        assert_eq!(
            for_image(&header, "a.test:5000/app").unwrap().password,
            "???"
        );
        for other in ["a.test/app", "b.test/app", "app"] {
            assert_eq!(for_image(&header, other), None, "{other}");
        }
    }
}
