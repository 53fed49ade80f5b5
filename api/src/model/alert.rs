//! Receivers of alerts.

use super::{Confidential, Finding, Severity, Timestamp};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// A webhook. Its record has the name that the user gave it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Alert {
    /// Address of the webhook.
    pub url: Confidential,
    /// The user's choices.
    pub settings: AlertSettings,
    /// Findings whose beginning the receiver has got, and whose end it hasn't.
    pub reported: Vec<ReportedFinding>,
    /// Results of the last attempts.
    pub delivery: AlertDelivery,
}

/// Settings of an [`Alert`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Proto)]
pub struct AlertSettings {
    /// Format of the messages.
    #[proto(with = lenient)]
    pub kind: AlertType,
    /// Milliseconds for which a finding has to last; 0 for a ping.
    pub after_ms: u64,
    /// Lowest severity that is reported.
    #[proto(with = lenient)]
    pub severity: Severity,
    /// Milliseconds between two pings; 0 for other types.
    pub every_ms: u64,
}

/// Format of an alert's messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum AlertType {
    /// The findings as JSON.
    #[default]
    Json,
    /// Slack's incoming webhooks.
    Slack,
    /// Discord's webhooks.
    Discord,
    /// A topic of ntfy.
    Ntfy,
    /// A regular request without content, while the cluster has a leader.
    Ping,
}

impl AlertType {
    /// Returns the name, as in `--type`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
            Self::Ping => "ping",
        }
    }
}

/// A finding that a receiver has got.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct ReportedFinding {
    /// The finding, with a shortened cause and no cure.
    pub finding: Finding,
    /// Time at which a leader first found it.
    pub since: Timestamp,
}

/// Results of the leaders' attempts to reach a receiver.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct AlertDelivery {
    /// Time of the last success.
    pub delivered_at: Option<Timestamp>,
    /// Time of the first failure since then.
    pub failing_since: Option<Timestamp>,
    /// Number of these failures.
    pub failures: u32,
    /// Cause of the last of them, without the URL.
    pub error: String,
}
