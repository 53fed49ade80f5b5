//! The one check of a user's rights for both protocols: gRPC and Docker's API.

use super::{Principal, effect};
use api::model::AccountRole;
use std::fmt;

pub use api::model::HIDDEN;

/// Consequence of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Changes nothing. The reply has only the caller's stacks, and only the values that the caller may see.
    View,
    /// Changes nothing. The reply concerns the whole cluster, and has no environment values.
    Survey,
    /// Changes nothing. The reply may have environment values.
    Read,
    /// Changes nothing, but returns files or credentials.
    Reveal,
    /// Scales, restarts or rolls back a service of the caller's stacks.
    Maintain,
    /// Rolls back one of the caller's stacks.
    RollBack,
    /// Runs the caller's code in one of its stacks, within the limits of that stack's source, or returns the output of that.
    Deploy,
    /// Changes something else, or runs a process.
    Change,
}

/// Operations that a principal may request. Its stacks and the role of its node limit them further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rights {
    /// [`Effect::View`] and [`Effect::Survey`].
    Viewer,
    /// The rights of a viewer, [`Effect::Maintain`] and [`Effect::RollBack`].
    Operator,
    /// The rights of a viewer, [`Effect::Deploy`] and [`Effect::RollBack`], for exactly one stack.
    Deployer,
    /// The rights of a viewer, and [`Effect::Read`].
    ReadOnly,
    All,
}

impl Rights {
    pub(super) const EACH: [Self; 5] = [
        Self::Viewer,
        Self::Operator,
        Self::Deployer,
        Self::ReadOnly,
        Self::All,
    ];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Deployer => "deployer",
            Self::ReadOnly => "read-only",
            Self::All => "all",
        }
    }
}

impl From<AccountRole> for Rights {
    fn from(role: AccountRole) -> Self {
        match role {
            AccountRole::Viewer => Self::Viewer,
            AccountRole::Operator => Self::Operator,
            AccountRole::Admin => Self::All,
            AccountRole::Deployer => Self::Deployer,
        }
    }
}

/// Refusal of an operation that exceeds a principal's rights.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{principal} has {access}, which doesn't include {operation}; ask an administrator of the cluster"
)]
pub struct Forbidden {
    principal: String,
    access: String,
    operation: String,
}

/// Checks that a principal may request an operation. `operation` names it in the refusal.
///
/// # Errors
/// If the effect exceeds the principal's rights.
pub fn authorize(
    principal: &Principal,
    effect: Effect,
    operation: impl fmt::Display,
) -> Result<(), Forbidden> {
    let (rights, is_unlimited) = (principal.rights, !principal.is_limited());
    let is_allowed = match effect {
        // An empty list would mean all stacks.
        _ if principal.is_deployer() && principal.stacks.len() != 1 => false,
        Effect::View => true,
        Effect::Survey => is_unlimited,
        Effect::Read => is_unlimited && principal.sees_values(),
        Effect::Maintain => matches!(rights, Rights::Operator | Rights::All),
        Effect::RollBack => matches!(rights, Rights::Operator | Rights::Deployer | Rights::All),
        Effect::Deploy => principal.is_deployer() || (is_unlimited && rights == Rights::All),
        Effect::Reveal | Effect::Change => is_unlimited && rights == Rights::All,
    };
    if is_allowed {
        return Ok(());
    }
    let scope = if is_unlimited { "" } else { " to some stacks" };
    Err(Forbidden {
        principal: principal.to_string(),
        access: format!("{} access{scope}", rights.as_str()),
        operation: operation.to_string(),
    })
}

impl Principal {
    /// Returns whether this principal may call a method of the service `Control`, such as `ScaleService`.
    #[must_use]
    pub fn may_call(&self, method: &str) -> bool {
        let path = format!("/clusterd.v1.Control/{method}");
        super::access(&path).is_some() && authorize(self, effect(&path), method).is_ok()
    }

    /// Returns true for the user of a deploy token.
    #[must_use]
    pub fn is_deployer(&self) -> bool {
        self.rights == Rights::Deployer
    }

    /// Returns whether this principal is limited to some stacks.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        !self.stacks.is_empty()
    }

    /// Returns whether this principal may see an object of a stack, or with `None` an object that belongs to none.
    #[must_use]
    pub fn sees(&self, stack: Option<&str>) -> bool {
        !self.is_limited() || stack.is_some_and(|stack| self.stacks.iter().any(|own| own == stack))
    }

    /// Returns whether this principal may see environment values, and other settings that often contain passwords.
    #[must_use]
    pub fn sees_values(&self) -> bool {
        matches!(self.rights, Rights::ReadOnly | Rights::All)
    }
}
