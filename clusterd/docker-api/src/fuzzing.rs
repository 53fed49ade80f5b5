//! Entry for the fuzz target: the conversions of requests that need no node.

use crate::containers::settings::{self, read_back};
use crate::protocol::{Filters, credentials, time};
use docker_types::container::Create;

/// Converts bytes as the body of a new container, and as the parameters and headers that have a syntax of their own.
///
/// # Panics
/// If the settings that `inspect` shows for an accepted container are refused, or are shown differently for its successor.
pub fn request(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(filters) = Filters::parse(&text, &["dangling", "name", "until"]) {
        let _ = (
            filters.flag("dangling"),
            filters.patterns("name"),
            filters.until(),
        );
    }
    let _ = time::parse(&text);
    let _ = credentials::for_image(&data_encoding::BASE64.encode(bytes), "app");
    let convert = |request: &Create| settings::config(request, &|_| None);
    if let Ok(body) = serde_json::from_slice(bytes)
        && let Ok(config) = settings::read(&body).and_then(|request| convert(&request))
    {
        let shown = successor(&config);
        let again = convert(&shown).map(|config| successor(&config).host_config);
        assert_eq!(again.map_err(|error| error.message), Ok(shown.host_config));
    }
}

/// Returns the request that a client builds from the output of `inspect`.
pub(crate) fn successor(config: &engine::Config) -> Create {
    let hostname = config.spec.hostname.as_deref().unwrap_or_default();
    let (config, host_config) = read_back::settings(config, "web", hostname);
    Create {
        config,
        host_config,
        ..Create::default()
    }
}
