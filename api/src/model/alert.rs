//! Receivers of alerts.

use super::Confidential;
use crate::wire::Proto;

/// A webhook.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Alert {
    /// Address of the webhook.
    pub url: Confidential,
}
