//! Selects the origin of a host's certificate. Pure.

use api::model::{Route, RouteSecret};
use api::state::State;

/// Origin of a host's certificate.
#[derive(Debug, Clone, Copy)]
pub enum Source<'a> {
    Secret(&'a RouteSecret),
    Cluster,
    Acme,
    /// The certificate of this wildcard.
    Wildcard(&'a str),
}

impl<'a> Source<'a> {
    /// Takes an entry of [`api::state::State::https_hosts`].
    pub fn of(state: &'a State, host: &str, own: Option<&'a Route>) -> Self {
        match own.and_then(|route| route.certificate.as_ref()) {
            Some(secret) => Self::Secret(secret),
            None if state.signs_itself(host) => Self::Cluster,
            None => state
                .shared_wildcard(host)
                .map_or(Self::Acme, Self::Wildcard),
        }
    }
}
