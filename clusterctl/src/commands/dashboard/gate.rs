//! Decides which requests reach the manager. All users of the machine can connect to the port.
//!
//! Browsers send a cookie to every port of its host, so another user's server on 127.0.0.1 could receive it. Therefore the
//! cookie has a secret path, which only the browser that opened the link learns. A request needs both.

use api::model::Command;
use data_encoding::BASE64URL_NOPAD;
use http::header::COOKIE;
use http::{HeaderMap, Uri};
use sha2::{Digest, Sha256};
use std::sync::atomic::{AtomicBool, Ordering};

const COOKIE_NAME: &str = "dashboard";

/// Secrets of one run of the command.
pub struct Gate {
    link: String,
    folder: String,
    session: String,
    is_link_used: AtomicBool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The request goes to the manager, with this path and query.
    Pass(String),
    /// The link was opened.
    Welcome {
        location: String,
        cookie: String,
    },
    Refuse(String),
}

fn secret() -> String {
    BASE64URL_NOPAD.encode(&rand::random::<[u8; 18]>())
}

/// Compares in a time that says nothing about the secret.
fn is_same(given: &str, secret: &str) -> bool {
    Sha256::digest(given) == Sha256::digest(secret)
}

impl Gate {
    pub fn random() -> Self {
        Self {
            // Terminals leave a final `-` or `_` out of a link.
            link: format!("/open/{}0", secret()),
            folder: secret(),
            session: secret(),
            is_link_used: AtomicBool::new(false),
        }
    }

    /// Returns the path of the link.
    pub fn link(&self) -> &str {
        &self.link
    }

    pub fn judge(&self, uri: &Uri, headers: &HeaderMap) -> Verdict {
        if is_same(uri.path(), &self.link) {
            return self.open_link(headers);
        }
        let target = uri.path_and_query().map_or("", |target| target.as_str());
        let (folder, rest) = target
            .trim_start_matches('/')
            .split_once('/')
            .unwrap_or_default();
        let lines = headers
            .get_all(COOKIE)
            .iter()
            .map(|line| String::from_utf8_lossy(line.as_bytes()));
        let own = format!("{COOKIE_NAME}={}", self.session);
        let has_cookie = lines
            .into_iter()
            .any(|line| line.split(';').any(|cookie| is_same(cookie.trim(), &own)));
        match has_cookie && is_same(folder, &self.folder) {
            true => Verdict::Pass(format!("/{rest}")),
            false => Verdict::Refuse(format!(
                "This browser has no session. Open the link that {} prints.",
                Command::dashboard()
            )),
        }
    }

    fn open_link(&self, headers: &HeaderMap) -> Verdict {
        // A browser may load an address while it is typed, and discard the result.
        if headers.contains_key("sec-purpose") {
            return Verdict::Refuse("The link can't be loaded in advance.".into());
        }
        if self.is_link_used.swap(true, Ordering::Relaxed) {
            return Verdict::Refuse(format!(
                "This link has been used. Return to the tab that opened it, or end {} and run it again.",
                Command::dashboard()
            ));
        }
        let location = format!("/{}/", self.folder);
        let cookie = format!(
            "{COOKIE_NAME}={}; Path={location}; HttpOnly; SameSite=Lax",
            self.session
        );
        Verdict::Welcome { location, cookie }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(gate: &Gate, target: &str, header: (&'static str, &str)) -> Verdict {
        let mut headers = HeaderMap::new();
        headers.insert(header.0, header.1.parse().unwrap());
        gate.judge(&target.parse().unwrap(), &headers)
    }

    #[test]
    fn the_link_works_once_and_a_request_needs_path_and_cookie() {
        let gate = Gate::random();
        let is_refused = |target: &str, cookie: &str| {
            matches!(judge(&gate, target, ("cookie", cookie)), Verdict::Refuse(_))
        };
        assert!(is_refused("/open/", "") && is_refused(Gate::random().link(), ""));
        assert!(matches!(
            judge(&gate, gate.link(), ("sec-purpose", "prefetch")),
            Verdict::Refuse(_)
        ));
        let Verdict::Welcome { location, cookie } = judge(&gate, gate.link(), ("cookie", ""))
        else {
            panic!("the link was refused");
        };
        assert!(cookie.contains(&format!("Path={location};")));
        let cookie = cookie.split(';').next().unwrap();
        assert!(is_refused(gate.link(), cookie));
        assert!(
            is_refused(&location, "dashboard=")
                && is_refused("/", cookie)
                && is_refused("/other/", cookie)
        );
        assert_eq!(
            judge(
                &gate,
                &format!("{location}node?name=a/b"),
                ("cookie", &format!("dashboard=1; {cookie}"))
            ),
            Verdict::Pass("/node?name=a/b".into())
        );
    }
}
