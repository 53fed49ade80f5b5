//! Credentials for registries in requests.

use super::request::Request;
use api::model::{RegistryAuth, registry_at, registry_of};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use docker_types::{image::Credentials, lenient};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// Returns the credentials in `X-Registry-Auth`. Like Docker, takes an unreadable header for none.
pub(crate) fn of_request(request: &Request) -> Option<RegistryAuth> {
    convert(decode(request.header("x-registry-auth")?)?)
}

/// Returns the credentials for an image from a build's `X-Registry-Config`.
pub(crate) fn for_image(header: &str, image: &str) -> Option<RegistryAuth> {
    decode::<BTreeMap<String, Credentials>>(header)?
        .into_iter()
        .filter(|(address, _)| registry_at(address) == registry_of(image))
        .find_map(|(_, entry)| convert(entry))
}

/// Converts credentials, unless they are empty.
pub(crate) fn convert(given: Credentials) -> Option<RegistryAuth> {
    let joined = BASE64.decode(given.auth.as_bytes()).unwrap_or_default();
    let joined = String::from_utf8_lossy(&joined);
    let (username, password) = joined
        .split_once(':')
        .unwrap_or((&given.username, &given.password));
    let auth = RegistryAuth {
        username: username.into(),
        password: password.into(),
        identity_token: given.identity_token,
        registry_token: given.registry_token,
    };
    (auth != RegistryAuth::default()).then_some(auth)
}

fn decode<T: DeserializeOwned>(header: &str) -> Option<T> {
    let text = header
        .trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_");
    let json = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
    lenient::from_value(&serde_json::from_slice(&json).ok()?).ok()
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
