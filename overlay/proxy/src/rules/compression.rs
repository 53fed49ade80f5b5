//! Decides which responses are compressed.

use super::headers::{has_item, items};
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{
        ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH,
        CONTENT_TYPE, ETAG, VARY,
    },
};

/// Size below which compression saves no packet.
const BYTES_MIN: u64 = 1024;

/// Returns true if a response is worth compressing, and says so in its `Vary`.
pub fn offer(status: StatusCode, headers: &mut HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok());
    let kind = text(CONTENT_TYPE).unwrap_or_default().to_ascii_lowercase();
    let kind = kind.split(';').next().unwrap_or_default().trim();
    let is_text = (kind.starts_with("text/") && kind != "text/event-stream")
        || ["json", "xml", "javascript", "/wasm"]
            .iter()
            .any(|end| kind.ends_with(end));
    let length = text(CONTENT_LENGTH).and_then(|it| it.parse::<u64>().ok());
    let is_worth = is_text
        && !matches!(status.as_u16(), ..200 | 204..=206 | 304)
        && length.is_none_or(|length| length >= BYTES_MIN)
        && !headers.contains_key(CONTENT_ENCODING)
        && !has_item(headers, CACHE_CONTROL, "no-transform");
    if is_worth && !has_item(headers, VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    is_worth
}

pub fn accepts_gzip(request: &HeaderMap) -> bool {
    items(request, ACCEPT_ENCODING).any(|item| {
        let mut parts = item.split(|&b| b == b';').map(<[u8]>::trim_ascii);
        let is_zero = |weight: &[u8]| !weight.iter().any(|b| matches!(b, b'1'..=b'9'));
        parts
            .next()
            .is_some_and(|name| name.eq_ignore_ascii_case(b"gzip"))
            && !parts.any(is_zero)
    })
}

/// Changes the headers of a response whose body is compressed.
pub fn announce(headers: &mut HeaderMap) {
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    // A strong tag promises the same bytes.
    if let Some(tag) = headers
        .get_mut(ETAG)
        .filter(|it| it.as_bytes().starts_with(b"\""))
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
    {
        *tag = weak;
    }
}
