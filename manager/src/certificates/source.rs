//! Selects the origin of a host's certificate. Pure.

use api::model::{Route, RouteSecret, is_private_host};

/// Origin of a host's certificate.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source<'a> {
    Secret(&'a RouteSecret),
    Cluster,
    Acme,
}

impl<'a> Source<'a> {
    /// Takes an entry of [`api::state::State::https_hosts`].
    pub fn of(host: &str, own: Option<&'a Route>) -> Self {
        match own.and_then(|route| route.certificate.as_ref()) {
            Some(secret) => Self::Secret(secret),
            None if is_private_host(host) => Self::Cluster,
            None => Self::Acme,
        }
    }
}
