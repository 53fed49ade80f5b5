//! Durations in a Compose file.

use super::field::{Field, Report};
use api::yaml::shorten;

/// Reads a duration in milliseconds, rounded up.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Option<u64> {
    let what = "a duration such as 5s or 1m30s";
    let text = match &field.node.value {
        api::yaml::Value::Text(text) => text,
        _ => {
            report.expected(field, what);
            return None;
        }
    };
    let read = api::syntax::duration::millis(text);
    if read.is_none() {
        report.refuse(field, format!("expected {what}, found {:?}", shorten(text)));
    }
    read
}
