//! Certificate authority of the cluster: roots, node certificates and join tokens.

pub(crate) mod call_back;
mod issue;
mod path_check;
mod renew;
mod root;
mod rotate;
mod secret;
mod service;

pub use issue::{issue, request_key_digest};
pub use renew::{Renewal, role_now};
pub use root::{CaError, bring, cross_sign, make_root, root_digest};
pub(crate) use root::{EARLIEST, at, backdated, serial};
pub use rotate::{issuer_of, laggards};
pub use secret::{Limiter, Tokens, new_secret, new_secrets, role_of};
pub(crate) use service::CaService;
