//! Users of the dashboard.

use super::Confidential;
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// A user. Its record has the user's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Account {
    /// Operations that the user may request.
    pub role: AccountRole,
    /// Stacks that the user is limited to; empty for all.
    pub stacks: Vec<String>,
    /// Hash of the password.
    pub password_hash: Confidential,
}

/// Role of an [`Account`].
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "lowercase")]
pub enum AccountRole {
    /// Reads everything except environment values, configs and tokens.
    #[default]
    Viewer,
    /// Also scales, restarts and rolls back services.
    Operator,
    /// Has all rights.
    Admin,
}
