//! Responses, and the files that the binary contains.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use maud::Markup;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;
use tonic::{Code, Status};

pub(crate) type Body = UnsyncBoxBody<Bytes, Infallible>;
pub(crate) type Response = http::Response<Body>;

/// Name, type and content of each file.
const FILES: [(&str, &str, &str); 3] = [
    (
        "dashboard.css",
        "text/css; charset=utf-8",
        include_str!("../assets/dashboard.css"),
    ),
    (
        "dashboard.js",
        "text/javascript; charset=utf-8",
        include_str!("../assets/dashboard.js"),
    ),
    (
        "icon.svg",
        "image/svg+xml",
        include_str!("../assets/icon.svg"),
    ),
];

/// Changes with the content of the files. Their URLs contain it, so browsers can keep them.
pub(crate) static FILES_VERSION: LazyLock<String> = LazyLock::new(|| digest(&FILES));

/// Returns a short checksum that is equal on managers of one build. It protects against accidents only.
pub(crate) fn digest(value: &impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:x}", hasher.finish())
}

pub(crate) fn with_body(status: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

pub(crate) fn whole(content: impl Into<Bytes>) -> Body {
    Full::new(content.into()).boxed_unsync()
}

pub(crate) fn html(status: StatusCode, markup: Markup) -> Response {
    with_body(
        status,
        "text/html; charset=utf-8",
        whole(markup.into_string()),
    )
}

pub(crate) fn text(status: StatusCode, text: &str) -> Response {
    with_body(
        status,
        "text/plain; charset=utf-8",
        whole(format!("{text}\n")),
    )
}

/// Returns a redirect to a relative URL from [`crate::fields::link`].
pub(crate) fn redirect(url: &str) -> Response {
    let mut response = text(StatusCode::SEE_OTHER, url);
    let location = HeaderValue::try_from(url).unwrap_or(HeaderValue::from_static("./"));
    response.headers_mut().insert(LOCATION, location);
    response
}

/// Returns the file with this name. `version` is the one in its URL.
pub(crate) fn file(name: &str, version: &str) -> Option<Response> {
    let (_, content_type, content) = FILES.into_iter().find(|file| file.0 == name)?;
    let mut response = with_body(StatusCode::OK, content_type, whole(content));
    if version == *FILES_VERSION {
        let forever = HeaderValue::from_static("private, max-age=31536000, immutable");
        response.headers_mut().insert(CACHE_CONTROL, forever);
    }
    Some(response)
}

/// Returns the status code for a failed call.
pub(crate) fn code_of(status: &Status) -> StatusCode {
    match status.code() {
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::OutOfRange => StatusCode::PAYLOAD_TOO_LARGE,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::FailedPrecondition | Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}
