//! Labels, as a mapping or as a list.

use super::field::{Field, Report};
use api::model::Labels;

/// Reads `{key: value}` or `[key=value, key]`. Of several values for one key, the last applies.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Labels {
    let mut labels = Labels::new();
    for (entry, key, value) in field.pairs(report, "labels") {
        if key.trim().is_empty() {
            report.refuse(&entry, "the label has no key");
        } else {
            labels.insert(key, value.unwrap_or_default());
        }
    }
    labels
}
