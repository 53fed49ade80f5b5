//! Settings and credentials for registries.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use reqwest::Url;

use crate::documents::Platform;
use crate::limits::Limits;

/// Settings of a pull, which other requests to registries use too.
#[derive(Debug, Clone, Default)]
pub struct PullOptions {
    /// Limits on the resources that the image can use.
    pub limits: Limits,
    /// Registries (`host[:port]`, as in image names) that may use plain HTTP or any certificate. Registries on this
    /// machine's loopback may always use plain HTTP. HTTPS is tried first.
    pub insecure_registries: Vec<String>,
    /// File with certificates (PEM) to trust in addition to the system's.
    pub ca_file: Option<PathBuf>,
    /// Folders like Docker's `certs.d`: `HOST[:PORT]/` has CAs as `*.crt`, and a client certificate as `*.cert` and `*.key`.
    pub certs_dirs: Vec<PathBuf>,
    /// Mirrors, in the order in which they are tried.
    pub mirrors: Vec<Mirror>,
    /// Platform to pull instead of this machine's.
    pub platform: Option<Platform>,
}

/// Server with copies of a registry's images, written as `[REGISTRY=]URL`.
#[derive(Debug, Clone)]
pub struct Mirror {
    /// Registry as in image names.
    pub registry: String,
    /// Address of the mirror, without `/v2`.
    pub url: Url,
}

impl FromStr for Mirror {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (registry, url) = text.split_once('=').unwrap_or(("docker.io", text));
        let is_usable =
            |url: &Url| matches!(url.scheme(), "http" | "https") && !url.authority().contains('@');
        let url = url
            .parse()
            .ok()
            .filter(is_usable)
            .ok_or("write [REGISTRY=]https://HOST[:PORT], without credentials")?;
        Ok(Self {
            registry: registry.to_owned(),
            url,
        })
    }
}

/// Credentials for a registry. `Debug` hides the secrets.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub enum Auth {
    /// No account. The registry's token server may still issue a token.
    #[default]
    Anonymous,
    /// Account of the registry. Exchanged for a token if the registry requires one.
    Basic {
        /// Name of the account.
        username: String,
        /// Password or access token.
        password: String,
    },
    /// Token from the registry's token server.
    Bearer(String),
    /// Refresh token, which the token server exchanges for a token.
    Refresh(String),
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("Anonymous"),
            Self::Basic { username, .. } => write!(f, "Basic({username}, …)"),
            Self::Bearer(_) => f.write_str("Bearer(…)"),
            Self::Refresh(_) => f.write_str("Refresh(…)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_secrets() {
        let secret = || "hunter2".to_owned();
        let all = [
            Auth::Basic {
                username: "me".to_owned(),
                password: secret(),
            },
            Auth::Bearer(secret()),
            Auth::Refresh(secret()),
        ];
        assert!(!format!("{all:?}").contains("hunter2"));
    }
}
