//! The cookie that keeps a client with one back end.

use crate::Scheme;
use data_encoding::HEXLOWER;
use http::{HeaderMap, HeaderValue, header::COOKIE};
use sha2::{Digest, Sha256};

/// Returns the cookie's value for a back end. It is equal on all nodes and reveals no address.
pub fn token(backend_id: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(backend_id)[..8])
}

pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    match !name.is_empty() && name.bytes().all(is_allowed) {
        true => Ok(()),
        false => Err(format!(
            "invalid cookie name {name:?}; use letters, digits, `-`, `_` and `.`"
        )),
    }
}

/// Returns all values of a cookie. Routes with nested paths each set their own.
pub fn tokens<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let values = headers.get_all(COOKIE).into_iter();
    let cookies = values.flat_map(|value| value.as_bytes().split(|&b| b == b';'));
    cookies.filter_map(|cookie| {
        let rest = cookie.trim_ascii().strip_prefix(name.as_bytes())?;
        rest.strip_prefix(b"=")
    })
}

/// Returns the value of `Set-Cookie` for a route's path.
pub fn set_cookie(name: &str, token: &str, path: &str, scheme: Scheme) -> Option<HeaderValue> {
    let path = if path.is_empty() { "/" } else { path };
    let secure = match scheme {
        Scheme::Http => "",
        Scheme::Https => "; Secure",
    };
    let cookie = format!("{name}={token}; Path={path}; HttpOnly; SameSite=Lax{secure}");
    super::headers::text_value(&cookie)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_stay_equal_across_releases() {
        assert_eq!(token("abc"), "ba7816bf8f01cfea");
    }

    #[test]
    fn only_the_named_cookie_is_read() {
        let mut headers = HeaderMap::new();
        headers.append(COOKIE, "xs=0; s=1;sx=2".parse().unwrap());
        headers.append(COOKIE, "s=3".parse().unwrap());
        assert!(tokens(&headers, "s").eq([b"1", b"3"]));
        assert!(check_name("a; Domain=b").is_err());
    }
}
