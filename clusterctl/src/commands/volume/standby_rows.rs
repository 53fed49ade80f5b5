//! Standby copies and promotions as `--format json` prints them.

use crate::time::format_timestamp;
use api::model::{Failover, Promotion, seconds_text};
use api::proto;
use serde::Serialize;

/// A standby copy.
#[derive(Debug, Serialize)]
pub struct StandbyRow {
    pub node: String,
    /// `copying`, `ready`, `held`, `spare` or `obsolete`.
    pub state: String,
    /// Time of its instant; `None` before the first whole one.
    pub taken_at: Option<String>,
    /// The same in milliseconds since the epoch.
    pub taken_at_ms: Option<i64>,
    pub age_ms: Option<u64>,
    /// Content of the current or last round.
    pub bytes: u64,
    /// Error of the last round.
    pub trouble: Option<String>,
}

impl From<proto::StandbyRow> for StandbyRow {
    fn from(row: proto::StandbyRow) -> Self {
        Self {
            node: row.node,
            state: row.state,
            taken_at: row.taken_at.map(format_timestamp),
            taken_at_ms: row.taken_at,
            age_ms: row.age_ms,
            bytes: row.bytes,
            trouble: Some(row.trouble).filter(|text| !text.is_empty()),
        }
    }
}

impl StandbyRow {
    /// Returns a text such as `node2 (12s old)` or `node2 (5m old, failing)`.
    pub fn text(&self) -> String {
        let age = self.age_ms.map(|ms| format!("{} old", seconds_text(ms)));
        let state = (self.state != "ready" || age.is_none()).then(|| self.state.clone());
        let trouble = self.trouble.as_ref().map(|_| "failing".to_owned());
        let details: Vec<String> = [age, state, trouble].into_iter().flatten().collect();
        format!("{} ({})", self.node, details.join(", "))
    }
}

/// The promotion from which a copy has come.
#[derive(Debug, Serialize)]
pub struct PromotionRow {
    pub from: String,
    pub to: String,
    /// Time of the instant that was used.
    pub taken_at: String,
    /// The same in milliseconds since the epoch.
    pub taken_at_ms: i64,
    /// Its age when the promotion began.
    pub age_ms: u64,
    pub automatic: bool,
}

impl PromotionRow {
    pub fn new(promotion: Promotion, to: &str) -> Self {
        Self {
            to: to.to_owned(),
            taken_at: format_timestamp(promotion.taken_at.0),
            taken_at_ms: promotion.taken_at.0,
            age_ms: promotion.at.since_ms(promotion.taken_at),
            automatic: promotion.failover == Failover::Automatic,
            from: promotion.from,
        }
    }
}
