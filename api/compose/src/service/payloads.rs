//! `secrets:` and `configs:` of a service, which become files in its containers.

use super::volumes::check_target;
use crate::field::{Field, Report};
use crate::keys::{self, SERVICE_PAYLOAD};
use crate::payloads::Payloads;
use api::model::{FILE_MODE, PayloadFile, PayloadKey, PayloadKind};
use api::yaml::{Value, shorten};

/// Reads `secrets:` or `configs:` of a service.
pub(super) fn read(
    payloads: &Payloads,
    field: &Field<'_>,
    kind: PayloadKind,
    report: &mut Report<'_>,
) -> Vec<PayloadFile> {
    let mut files: Vec<PayloadFile> = Vec::new();
    let items = field.items(report, &format!("a list of {kind}s"));
    for item in items.unwrap_or_default() {
        let read = if item.is_map() {
            long(payloads, &item, kind, report)
        } else {
            item.text(report, &format!("the name of a {kind}, or a mapping"))
                .and_then(|key| source(payloads, &item, key, kind, report))
        };
        let Some(file) = read else { continue };
        if files.iter().any(|other| other.target == file.target) {
            let shown = shorten(&file.target);
            report.refuse_with(
                &item,
                format!("the target {shown:?} is used twice"),
                "change one of the targets",
            );
        }
        files.push(file);
    }
    files
}

/// Returns a declared secret or config by its key in the file.
pub(super) fn declared(
    payloads: &Payloads,
    field: &Field<'_>,
    key: &str,
    kind: PayloadKind,
    report: &mut Report<'_>,
) -> Option<PayloadKey> {
    let shown = shorten(key);
    let Some(source) = payloads.find(key) else {
        let cure = match keys::nearest(key, payloads.keys()) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("declare it under {kind}s:"),
        };
        report.refuse_with(field, format!("the {kind} {shown:?} is not declared"), cure);
        return None;
    };
    Some(source)
}

/// Returns the file of a declared secret or config at its default path.
fn source(
    payloads: &Payloads,
    field: &Field<'_>,
    key: &str,
    kind: PayloadKind,
    report: &mut Report<'_>,
) -> Option<PayloadFile> {
    let source = declared(payloads, field, key, kind, report)?;
    let target = check_target(field, &kind.target(key), report)?;
    Some(PayloadFile {
        source,
        target,
        uid: 0,
        gid: 0,
        mode: FILE_MODE,
    })
}

/// Reads the long form: `{source: password, target: db_password, uid: "103", gid: "103", mode: 0440}`.
fn long(
    payloads: &Payloads,
    item: &Field<'_>,
    kind: PayloadKind,
    report: &mut Report<'_>,
) -> Option<PayloadFile> {
    let (mut file, mut target) = (None, None);
    let (mut uid, mut gid, mut mode) = (0, 0, FILE_MODE);
    let fields = item.fields(report, "a mapping")?;
    if !fields.iter().any(|field| field.key == "source") {
        let cure = format!("add source: with the {kind}'s name in this file");
        report.refuse_with(item, "the source is missing", cure);
    }
    for key in fields {
        if SERVICE_PAYLOAD.is_unset(&key) {
            continue;
        }
        match key.key {
            "source" => {
                file = key
                    .text(report, &format!("the name of a {kind}"))
                    .and_then(|name| source(payloads, &key, name, kind, report));
            }
            "target" => {
                target = key
                    .text(report, "a file name or an absolute path")
                    .and_then(|name| check_target(&key, &kind.target(name), report));
            }
            "uid" => uid = key.number(report, 0, u32::MAX).unwrap_or_default(),
            "gid" => gid = key.number(report, 0, u32::MAX).unwrap_or_default(),
            "mode" => mode = file_mode(&key, report).unwrap_or(FILE_MODE),
            _ => keys::refuse(report, &key, &SERVICE_PAYLOAD),
        }
    }
    let file = file?;
    Some(PayloadFile {
        target: target.unwrap_or(file.target),
        uid,
        gid,
        mode,
        ..file
    })
}

/// Reads the mode of a file. A decimal number counts only up to 511, because `644` and `755` are meant as octal.
fn file_mode(key: &Field<'_>, report: &mut Report<'_>) -> Option<u32> {
    read_permissions(key, 0o1777, 0o777, report)
}

/// Reads permission bits up to `most`. Like Docker, takes a quoted number and one with a leading zero as octal, and any
/// other number as decimal, unless only octal makes sense.
pub(super) fn permissions(key: &Field<'_>, most: u32, report: &mut Report<'_>) -> Option<u32> {
    read_permissions(key, most, most, report)
}

fn read_permissions(
    key: &Field<'_>,
    most: u32,
    decimal_most: u32,
    report: &mut Report<'_>,
) -> Option<u32> {
    let octal = |digits: &str| {
        let digits = if digits.is_empty() { "0" } else { digits };
        let are_digits = digits.bytes().all(|digit| digit.is_ascii_digit());
        let mode = u32::from_str_radix(digits, 8).ok();
        mode.filter(|mode| are_digits && *mode <= most)
    };
    let mode = match &key.node.value {
        Value::Text(text) => octal(text.strip_prefix("0o").unwrap_or(text)),
        Value::Number(text, value) => match text.strip_prefix("0o").or(text.strip_prefix('0')) {
            Some(digits) => octal(digits),
            None => {
                let decimal = value.and_then(|value| u32::try_from(value).ok());
                let decimal = decimal.filter(|mode| *mode <= decimal_most);
                let meant = octal(text).filter(|_| text.len() > 2);
                let mode = decimal.or(meant);
                if let (Some(mode), Some(meant)) = (mode, meant) {
                    let notice = match mode == meant {
                        true => format!(
                            "{text} is read as octal, but by Docker as decimal; write 0{text}"
                        ),
                        false => format!(
                            "{text} is read as {mode:04o}; write 0{text} if you mean that, and 0{mode:o} otherwise"
                        ),
                    };
                    report.warn(key, notice);
                }
                mode
            }
        },
        _ => None,
    };
    if mode.is_none() {
        let problem = format!(
            "expected permission bits in octal, found {}",
            key.node.value.kind()
        );
        let cure = format!("write them with a leading zero, from 0000 to {most:04o}, such as 0440");
        report.refuse_with(key, problem, cure);
    }
    mode
}
