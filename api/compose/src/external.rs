//! `external:` of a network, volume, secret or config: the object exists already and is not part of the stack.

use super::field::{Field, Report};
use super::keys::{self, EXTERNAL};

/// Returns true if the object is external. `name` is set by the older form `external: {name: x}`.
pub(super) fn read(report: &mut Report<'_>, fields: &[Field<'_>], name: &mut String) -> bool {
    let Some(field) = fields.iter().find(|f| f.key == "external") else {
        return false;
    };
    if !field.is_map() {
        return field.flag(report).unwrap_or_default();
    }
    for key in field.fields(report, "true or false").unwrap_or_default() {
        match key.key {
            "name" if fields.iter().any(|f| f.key == "name") => {
                report.refuse_with(
                    &key,
                    "the name is also set next to external",
                    "remove one of the two",
                );
            }
            "name" => *name = key.text(report, "a name").unwrap_or_default().into(),
            _ => keys::refuse(report, &key, &EXTERNAL),
        }
    }
    true
}

/// Reports the settings of an object that exists already. They are ignored.
pub(super) fn ignore(report: &mut Report<'_>, field: &Field<'_>, keys: &[&str]) {
    if !keys.is_empty() {
        let keys = keys.join(", ");
        let notice = format!("{keys}: ignored, because it exists already (external: true)");
        report.warn(field, notice);
    }
}
