//! Conversions between the cluster's types and the store's.

use api::model::{PinnedImage, RegistryAuth};
use images::{Auth, TagOrigin};

/// Returns credentials in the form that the client for registries takes.
#[must_use]
pub fn auth_of(auth: RegistryAuth) -> Auth {
    let RegistryAuth {
        username,
        password,
        identity_token,
        registry_token,
    } = auth;
    if !registry_token.is_empty() {
        Auth::Bearer(registry_token)
    } else if !identity_token.is_empty() {
        Auth::Refresh(identity_token)
    } else if !username.is_empty() {
        Auth::Basic { username, password }
    } else {
        Auth::Anonymous
    }
}

pub(crate) fn received_auth(auth: Option<api::proto::RegistryAuth>) -> Auth {
    auth.and_then(|auth| auth.try_into().ok())
        .map(auth_of)
        .unwrap_or_default()
}

pub(crate) fn origin_of(image: &PinnedImage) -> TagOrigin {
    TagOrigin {
        at_ms: image.tagged_ms,
        digest: image.digest.as_ref().and_then(|digest| digest.parse().ok()),
    }
}
