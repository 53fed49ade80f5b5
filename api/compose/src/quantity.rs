//! Sizes in bytes (`64m`, `1.5gb`, `1024`) and numbers of cores (`0.5`).

use super::field::{Field, Report};
use api::syntax::size;
use api::yaml::{Value, shorten};

/// Returns a size in bytes. The units are powers of 1024, as in Docker.
pub(super) fn bytes(report: &mut Report<'_>, field: &Field<'_>) -> Option<u64> {
    read(report, field, "a size such as 64m or 1g", size::bytes)
}

/// Returns a number of cores in billionths.
pub(super) fn cores(report: &mut Report<'_>, field: &Field<'_>) -> Option<u64> {
    read(
        report,
        field,
        "a number of cores such as 0.5",
        size::nano_cpus,
    )
}

fn read(
    report: &mut Report<'_>,
    field: &Field<'_>,
    what: &str,
    parse: impl Fn(&str) -> Option<u64>,
) -> Option<u64> {
    let (Value::Number(text, _) | Value::Text(text)) = &field.node.value else {
        report.expected(field, what);
        return None;
    };
    let read = parse(text.trim());
    if read.is_none() {
        report.refuse(field, format!("expected {what}, found {:?}", shorten(text)));
    }
    read
}
