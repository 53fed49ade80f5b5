//! The headers that the proxy removes and adds.

use super::origin::parse_hop;
use crate::Scheme;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Version,
    header::{
        AUTHORIZATION, CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, HOST, PROXY_AUTHENTICATE,
        PROXY_AUTHORIZATION, TE, TRANSFER_ENCODING, UPGRADE,
    },
    request::Parts,
};

pub const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_FORWARDED_USER: HeaderName = HeaderName::from_static("x-forwarded-user");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Returns the items of a header whose values are lists with commas.
pub fn items(headers: &HeaderMap, name: HeaderName) -> impl DoubleEndedIterator<Item = &[u8]> {
    let values = headers.get_all(name).into_iter();
    let items = values.flat_map(|value| value.as_bytes().split(|&b| b == b','));
    items.map(<[u8]>::trim_ascii).filter(|i| !i.is_empty())
}

pub fn has_item(headers: &HeaderMap, name: HeaderName, item: &str) -> bool {
    items(headers, name).any(|other| other.eq_ignore_ascii_case(item.as_bytes()))
}

/// Returns the protocol that a message switches to. Other versions of HTTP don't count: their requests would reach the
/// back end without routing.
pub fn upgrade(headers: &HeaderMap) -> Option<&HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    let is_http = |item: &[u8]| {
        let item = item.to_ascii_lowercase();
        item.starts_with(b"h2") || item.starts_with(b"http") || item.starts_with(b"tls")
    };
    (has_item(headers, CONNECTION, "upgrade") && !items(headers, UPGRADE).any(is_http))
        .then_some(protocol)
}

pub fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocol);
}

/// Returns a text as a header's value, or `None` if it has a control character. `parse` refuses all that isn't ASCII, but
/// paths, names of users and the headers of a route may be UTF-8.
pub fn text_value(text: &str) -> Option<HeaderValue> {
    HeaderValue::from_bytes(text.as_bytes()).ok()
}

fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        *name,
        CONNECTION | TE | TRANSFER_ENCODING | UPGRADE | PROXY_AUTHENTICATE | PROXY_AUTHORIZATION
    ) || matches!(
        name.as_str(),
        "keep-alive" | "proxy-connection" | "http2-settings"
    )
}

/// Returns true if a back end could take the header for a statement of the proxy.
fn is_reserved(name: &str, is_relayed: bool) -> bool {
    if !name.starts_with('x') {
        // CGI turns `Proxy` into the variable HTTP_PROXY.
        return matches!(name, "proxy" | "forwarded");
    }
    if name.contains('_') {
        // CGI and WSGI don't distinguish `_` from `-`.
        return is_reserved(&name.replace('_', "-"), false);
    }
    // Some frameworks use the first two in place of the path. A CDN passes on the others as the client has sent them.
    matches!(name, "x-original-url" | "x-rewrite-url" | "x-real-ip")
        || (name.starts_with("x-forwarded-") && !(is_relayed && name == "x-forwarded-for"))
}

/// Replaces the headers with these names, also in their spellings with `_`, by those of a checker's answer.
pub fn replace_named(headers: &mut HeaderMap, names: &[HeaderName], answer: &HeaderMap) {
    let is_named = |own: &&HeaderName| {
        let own = own.as_str().replace('_', "-");
        names
            .iter()
            .any(|name| name.as_str().replace('_', "-") == own)
    };
    for name in Vec::from_iter(headers.keys().filter(is_named).cloned()) {
        headers.remove(name);
    }
    for name in names {
        for value in answer.get_all(name) {
            headers.append(name, value.clone());
        }
    }
}

/// Removes the headers that concern only the connection that a message arrived on.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if let Some(value) = headers.get(CONNECTION)
        && (value != "keep-alive" || items(headers, CONNECTION).count() > 1)
    {
        let named = items(headers, CONNECTION).filter_map(|item| HeaderName::from_bytes(item).ok());
        for name in named.collect::<Vec<_>>() {
            headers.remove(name);
        }
    }
    while let Some(name) = headers.keys().find(|name| is_hop_by_hop(name)).cloned() {
        headers.remove(name);
    }
}

/// Returns the trailers of a request without those that some back ends would merge into its headers.
pub fn clean_trailers(trailers: &HeaderMap) -> HeaderMap {
    let is_kept = |name: &HeaderName| {
        !is_hop_by_hop(name)
            && !is_reserved(name.as_str(), false)
            && !matches!(*name, HOST | CONTENT_LENGTH | AUTHORIZATION)
    };
    let kept = trailers.iter().filter(|(name, _)| is_kept(name));
    kept.map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// The facts that the proxy adds to a request.
#[derive(Debug)]
pub struct Forwarding<'a> {
    pub host: HeaderValue,
    pub port: Option<&'a str>,
    pub scheme: Scheme,
    /// Address of the connection's peer.
    pub peer: &'a HeaderValue,
    /// True if the peer is a trusted proxy.
    pub is_relayed: bool,
    /// Address of the client.
    pub client: Option<HeaderValue>,
    /// The part of the path that was removed.
    pub prefix: Option<&'a HeaderValue>,
    /// The user whose password was checked.
    pub user: Option<&'a HeaderValue>,
    pub upgrade: Option<&'a HeaderValue>,
    /// Length of the body; absent if it is streamed.
    pub length: Option<u64>,
    /// HTTP version of the connection to the back end.
    pub version: Version,
}

/// Returns the headers of the request to a back end.
pub fn for_backend(head: &Parts, facts: Forwarding<'_>) -> HeaderMap {
    let from = &head.headers;
    let mut to = HeaderMap::with_capacity(from.len() + 6);
    let is_http1 = facts.version != Version::HTTP_2;
    if is_http1 {
        to.insert(HOST, facts.host.clone());
    }
    for (name, value) in from {
        let is_dropped = matches!(*name, HOST | CONTENT_LENGTH | EXPECT)
            || (*name == AUTHORIZATION && facts.user.is_some())
            || is_hop_by_hop(name)
            || is_reserved(name.as_str(), facts.is_relayed);
        if !is_dropped {
            to.append(name, value.clone());
        }
    }
    for name in items(from, CONNECTION).filter_map(|item| str::from_utf8(item).ok()) {
        if !name.eq_ignore_ascii_case("host") {
            to.remove(name);
        }
    }
    // HTTP/2 may split the cookies, and HTTP/1 may not.
    if is_http1
        && to.get_all(COOKIE).iter().nth(1).is_some()
        && let Some(cookies) = join(to.get_all(COOKIE).iter(), b"; ")
    {
        to.insert(COOKIE, cookies);
    }
    if has_item(from, TE, "trailers") {
        to.insert(TE, HeaderValue::from_static("trailers"));
    }
    if let Some(protocol) = facts.upgrade {
        set_upgrade(&mut to, protocol.clone());
    }
    let expects_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    match facts.length {
        Some(0) if !expects_body && !from.contains_key(CONTENT_LENGTH) => {}
        Some(length) => drop(to.insert(CONTENT_LENGTH, length.into())),
        None if is_http1 => drop(to.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"))),
        None => {}
    }
    add_origin(&mut to, facts);
    to
}

/// Returns `X-Forwarded-For` of a request from a trusted proxy, with that proxy at its end.
///
/// Many programs take the first entry for the client, so those that the client has written itself are dropped.
fn relayed_hops(headers: &HeaderMap, facts: &Forwarding<'_>) -> Option<HeaderValue> {
    if !facts.is_relayed {
        return None;
    }
    let client = facts
        .client
        .as_ref()
        .and_then(|client| parse_hop(client.as_bytes()));
    let mut hops: Vec<&[u8]> = items(headers, X_FORWARDED_FOR).collect();
    let first = hops.iter().rposition(|hop| parse_hop(hop) == client)?;
    hops.push(facts.peer.as_bytes());
    HeaderValue::from_bytes(&hops[first..].join(&b", "[..])).ok()
}

fn add_origin(to: &mut HeaderMap, facts: Forwarding<'_>) {
    let hops = relayed_hops(to, &facts).unwrap_or_else(|| facts.peer.clone());
    to.insert(X_FORWARDED_FOR, hops);
    let (scheme, default_port) = match facts.scheme {
        Scheme::Http => ("http", "80"),
        Scheme::Https => ("https", "443"),
    };
    to.insert(X_FORWARDED_PROTO, HeaderValue::from_static(scheme));
    to.insert(X_FORWARDED_HOST, facts.host);
    let port = facts.port.and_then(|port| port.parse().ok());
    to.insert(
        X_FORWARDED_PORT,
        port.unwrap_or(HeaderValue::from_static(default_port)),
    );
    if let Some(client) = facts.client {
        to.insert(X_REAL_IP, client);
    }
    if let Some(prefix) = facts.prefix {
        to.insert(X_FORWARDED_PREFIX, prefix.clone());
    }
    if let Some(user) = facts.user {
        to.insert(X_FORWARDED_USER, user.clone());
    }
}

fn join<'a>(values: impl Iterator<Item = &'a HeaderValue>, glue: &[u8]) -> Option<HeaderValue> {
    let values: Vec<_> = values.map(HeaderValue::as_bytes).collect();
    HeaderValue::from_bytes(&values.join(glue)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &str) -> HeaderMap {
        let fields = lines.lines().filter_map(|l| l.trim().split_once(": "));
        fields
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect()
    }

    fn forward(lines: &str, is_relayed: bool) -> HeaderMap {
        let (mut head, ()) = http::Request::new(()).into_parts();
        head.headers = parse(lines);
        let facts = Forwarding {
            host: HeaderValue::from_static("a"),
            port: None,
            scheme: Scheme::Https,
            peer: &HeaderValue::from_static("peer"),
            is_relayed,
            client: Some(HeaderValue::from_static("192.0.2.1")),
            prefix: None,
            user: None,
            upgrade: None,
            length: Some(0),
            version: Version::HTTP_11,
        };
        for_backend(&head, facts)
    }

    const CLAIMS: &str = "x-forwarded-for: one
        x-forwarded-for: 192.0.2.1, 10.0.0.2
        x-forwarded-host: b
        x-forwarded-user: root
        x_forwarded_for: forged
        x-real-ip: forged
        x-original-url: /admin
        forwarded: for=one
        proxy: forged";
    const ALWAYS: &str = "host: a
        x-forwarded-proto: https
        x-forwarded-port: 443
        x-real-ip: 192.0.2.1";

    #[test]
    fn only_trusted_proxies_describe_the_client() {
        let direct = format!("{ALWAYS}\nx-forwarded-for: peer\nx-forwarded-host: a");
        assert_eq!(forward(CLAIMS, false), parse(&direct));
        let relayed = format!(
            "{ALWAYS}
            x-forwarded-for: 192.0.2.1, 10.0.0.2, peer
            x-forwarded-host: a"
        );
        assert_eq!(forward(CLAIMS, true), parse(&relayed));
        assert_eq!(clean_trailers(&parse(CLAIMS)), parse(""));
    }

    #[test]
    fn hop_by_hop_headers_end_here_and_remove_none_of_the_proxy() {
        let lines = "connection: keep-alive
            connection: Private, Host, X-Forwarded-For
            private: 1
            keep-alive: timeout=5
            proxy-authorization: Basic
            upgrade: h2c
            te: gzip, trailers
            cookie: a=1
            cookie: b=2";
        let expected = format!(
            "{ALWAYS}\nx-forwarded-for: peer\nx-forwarded-host: a\nte: trailers\ncookie: a=1; b=2"
        );
        assert_eq!(forward(lines, false), parse(&expected));
        let mut response = parse(lines);
        remove_hop_by_hop(&mut response);
        assert_eq!(response, parse("cookie: a=1\ncookie: b=2"));
    }

    #[test]
    fn no_upgrade_leads_to_http() {
        let passes = |lines: &str| upgrade(&parse(lines)).is_some();
        assert!(passes(
            "connection: keep-alive, Upgrade\nupgrade: WebSocket"
        ));
        assert!(!passes("upgrade: websocket"));
        for protocol in ["h2c", "websocket, H2C", "HTTP/2.0", "TLS/1.2"] {
            assert!(!passes(&format!(
                "connection: upgrade\nupgrade: {protocol}"
            )));
        }
    }
}
