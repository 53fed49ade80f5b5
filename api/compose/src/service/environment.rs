//! `environment:`, the variables of a container, as a mapping or a list.

use crate::field::{Field, Report};
use api::template;
use api::yaml::shorten;
use std::collections::BTreeMap;

/// Returns `KEY=value` strings ordered by key, so that reordering the file changes no task. A key without a value gets it
/// from the caller's environment. Of several values for one key, the last applies.
pub(super) fn read(
    report: &mut Report<'_>,
    field: &Field<'_>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let mut set: BTreeMap<String, String> = BTreeMap::new();
    for (item, key, value) in field.pairs(report, "variables") {
        if key.trim().is_empty() || key.contains(['=', '\0']) {
            report.refuse(
                &item,
                format!("{:?} is not a valid variable name", shorten(&key)),
            );
            continue;
        }
        if key.trim() != key {
            let notice = format!(
                "the name {:?} contains the space beside it; write KEY=value if you don't mean that",
                shorten(&key)
            );
            report.warn(&item, notice);
        }
        let Some(value) = value.or_else(|| env(&key)) else {
            let text = format!(
                "the variable {} has no value here or in your environment; the container runs without it",
                shorten(&key)
            );
            report.lacks(crate::Lack::Variable, item.at, &item.path, text);
            continue;
        };
        if let Err(problem) = template::check(&value) {
            report.refuse(&item, problem);
        }
        set.insert(key, value);
    }
    set.into_iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect()
}
