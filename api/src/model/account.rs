//! Users of the dashboard, and the deploy tokens of pipelines.

use super::{Confidential, Timestamp};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// A user. Its record has the user's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Account {
    /// Operations that the user may request.
    pub role: AccountRole,
    /// Stacks that the user is limited to, sorted; empty for all.
    pub stacks: Vec<String>,
    /// Hash of the password.
    pub password: PasswordHash,
    /// Sessions, the oldest first.
    pub logins: Vec<AccountLogin>,
    /// Addresses of the last successful logins, the oldest first.
    pub known_clients: Vec<String>,
    /// Key of the one-time codes in base32, for a second factor. Needs [`LEVEL_0_4`](super::LEVEL_0_4).
    pub totp_key: Option<Confidential>,
    /// Time step of the last code that was accepted.
    pub totp_step: u64,
    /// Number of the logins with the right password and a wrong code. Needs [`LEVEL_0_5`](super::LEVEL_0_5).
    pub wrong_codes: u32,
    /// Time of the last such login.
    pub wrong_code_at: Timestamp,
    /// Token of a deployer, which has no password. Needs [`LEVEL_0_6`](super::LEVEL_0_6).
    pub token: Option<AccountLogin>,
}

impl Account {
    /// Number of wrong codes from which they are reported.
    pub const WRONG_CODES_REPORTED: u32 = 3;

    /// Returns the number of wrong codes. They expire a day after the last one.
    #[must_use]
    pub fn recent_wrong_codes(&self, now: Timestamp) -> u32 {
        let is_recent = now.since_ms(self.wrong_code_at.or_long_ago(now)) < 86_400_000;
        if is_recent { self.wrong_codes } else { 0 }
    }
}

/// Argon2id hash of a password, with its parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct PasswordHash {
    /// Random text, which is new for each password.
    pub salt: Confidential,
    /// Memory cost.
    pub memory_kib: u32,
    /// Time cost.
    pub passes: u32,
    /// The hash in lower-case hex.
    pub digest: Confidential,
}

/// Session or deploy token of an [`Account`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct AccountLogin {
    /// SHA-256 of the session's token in lower-case hex.
    pub digest: String,
    /// End of the session.
    pub expires_at: Timestamp,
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
    /// Deploys one stack with a token, rolls it back, and runs commands in it.
    Deployer,
}

impl AccountRole {
    /// Returns the name, as on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
            Self::Deployer => "deployer",
        }
    }
}
