//! Host names in requests, routes and certificates.

use std::{borrow::Cow, collections::HashMap, net::Ipv6Addr};

/// Splits the value of a `Host` header into the normal form of its name, and its port.
pub fn split(authority: &str) -> Option<(Cow<'_, str>, Option<&str>)> {
    let (name, port) = match authority.rsplit_once(':') {
        Some((name, port)) if !authority.ends_with(']') => (name, Some(port)),
        _ => (authority, None),
    };
    let port = port.filter(|port| !port.is_empty());
    if port.is_some_and(|port| port.starts_with('+') || port.parse::<u16>().is_err()) {
        return None;
    }
    Some((normalise(name)?, port))
}

/// Returns a valid name in lower case and without its trailing dot.
pub fn normalise(name: &str) -> Option<Cow<'_, str>> {
    if let Some(address) = name.strip_prefix('[') {
        let address: Ipv6Addr = address.strip_suffix(']')?.parse().ok()?;
        return Some(format!("[{address}]").into());
    }
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &[u8]| {
        let is_allowed = |b: &u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_');
        !label.is_empty() && label.iter().all(is_allowed)
    };
    if name.len() > 253 || !name.as_bytes().split(|&b| b == b'.').all(is_label) {
        return None;
    }
    Some(match name.bytes().any(|b| b.is_ascii_uppercase()) {
        true => name.to_ascii_lowercase().into(),
        false => name.into(),
    })
}

/// A name in normal form, or all names with one more label.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    name: String,
    is_wildcard: bool,
}

impl Pattern {
    pub fn parse(text: &str) -> Result<Self, String> {
        let parent = text.strip_prefix("*.");
        let name = normalise(parent.unwrap_or(text)).ok_or_else(|| {
            format!(
                "invalid host name {text:?}; use ASCII (Punycode), no port, and `*` only as the first label"
            )
        })?;
        Ok(Self {
            name: name.into_owned(),
            is_wildcard: parent.is_some(),
        })
    }
}

fn parent(host: &str) -> Option<&str> {
    host.split_once('.').map(|(_, parent)| parent)
}

/// Values by pattern.
#[derive(Debug)]
pub struct HostMap<T> {
    exact: HashMap<String, T>,
    wildcard: HashMap<String, T>,
}

impl<T> Default for HostMap<T> {
    fn default() -> Self {
        Self {
            exact: HashMap::new(),
            wildcard: HashMap::new(),
        }
    }
}

impl<T> HostMap<T> {
    pub fn get_or_insert_with(&mut self, pattern: &Pattern, new: impl FnOnce() -> T) -> &mut T {
        let map = match pattern.is_wildcard {
            true => &mut self.wildcard,
            false => &mut self.exact,
        };
        map.entry(pattern.name.clone()).or_insert_with(new)
    }

    /// Returns the value of a name in normal form, and then that of its wildcard.
    pub fn matches<'a>(&'a self, host: &str) -> impl Iterator<Item = &'a T> {
        let wildcard = std::iter::once_with(move || self.wildcard.get(parent(host)?));
        self.exact.get(host).into_iter().chain(wildcard.flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_port_and_trailing_dot_are_removed() {
        for (authority, name, port) in [
            ("Shop.Example.COM", "shop.example.com", None),
            ("shop.test.:8443", "shop.test", Some("8443")),
            ("shop.test:", "shop.test", None),
            ("10.0.0.1:80", "10.0.0.1", Some("80")),
            ("[0:0::1]", "[::1]", None),
            ("[::1]:80", "[::1]", Some("80")),
        ] {
            assert_eq!(split(authority), Some((name.into(), port)), "{authority}");
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        let long = "a".repeat(254);
        for authority in [
            "", ".", "a..", ".a", "a..b", "u@a", "a:1@b", "a/b", "a b", "a,b", "*.a", "a:x",
            "a:+1", "a:65536", "a:1:2", "::1", "[::1", "[a]", "ä.test", "a%2e", &long,
        ] {
            assert_eq!(split(authority), None, "{authority}");
        }
    }

    #[test]
    fn a_wildcard_stands_for_one_label() {
        let pattern = Pattern::parse("*.Shop.test").unwrap();
        let mut map = HostMap::default();
        map.get_or_insert_with(&pattern, || ());
        for (host, expected) in [
            ("a.shop.test", true),
            ("shop.test", false),
            ("a.b.shop.test", false),
            ("ashop.test", false),
        ] {
            assert_eq!(map.matches(host).next().is_some(), expected, "{host}");
        }
        assert!(Pattern::parse("a.*.test").is_err());
    }
}
