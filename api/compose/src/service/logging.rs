//! `logging:`, the destination of a container's output.

use crate::field::{Field, Report};
use crate::keys::{self, LOGGING};
use api::log_options::{self, collector_options};
use api::model::{Command, LogSettings};
use api::yaml::shorten;
use std::collections::BTreeMap;

/// Options of `json-file` that limit its size.
const SIZES: [&str; 2] = ["max-size", "max-file"];
/// Name of the container in its log.
const TAG: [&str; 1] = ["tag"];
/// Options of `syslog`.
const SYSLOG: [&str; 3] = ["syslog-address", "syslog-facility", "syslog-format"];
/// Options for the way from the program to the driver. Here a program never waits for its log.
const DELIVERY: [&str; 4] = ["mode", "max-buffer-size", "compress", "cache-disabled"];
/// Options that add words to each line.
const ATTRIBUTES: [&str; 4] = ["labels", "labels-regex", "env", "env-regex"];

pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> LogSettings {
    let mut settings = LogSettings::default();
    let mut options = None;
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if LOGGING.is_unset(&key) {
            continue;
        }
        match key.key {
            "driver" => match driver(report, &key) {
                Some(driver) => settings.driver = driver,
                None => return settings,
            },
            "options" => options = Some(key),
            _ => keys::refuse(report, &key, &LOGGING),
        }
    }
    if collector_options(&settings.driver).is_some() {
        read_for_collector(report, field, options.as_ref(), &mut settings);
    } else if let Some(options) = options {
        settings.options = read_options(report, &options, &settings.driver);
    }
    settings
}

/// Returns the driver's name, or an empty text for the default one. Returns nothing for a driver that is refused.
fn driver(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let driver = key.text(report, "the name of a driver").unwrap_or_default();
    match driver {
        // The driver `local` has the same purpose and options as `json-file`.
        "" | "json-file" | "local" => return Some(String::new()),
        "journald" | "syslog" | "fluentd" | "gelf" | "none" => return Some(driver.into()),
        _ => report.refuse_with(
            key,
            format!(
                "the driver {:?} is not supported, so nothing would arrive at its destination",
                shorten(driver)
            ),
            format!(
                "use json-file, journald, syslog, fluentd, gelf or none, or remove this key: {} shows the output",
                Command::any_service_logs()
            ),
        ),
    }
    None
}

/// Reads and checks the options of `fluentd` or `gelf`.
fn read_for_collector(
    report: &mut Report<'_>,
    logging: &Field<'_>,
    options: Option<&Field<'_>>,
    settings: &mut LogSettings,
) {
    let entries = options.and_then(|field| field.fields(report, "a mapping of options"));
    let mut ignored = Vec::new();
    for entry in entries.unwrap_or_default() {
        if entry.is_null() || entry.key.starts_with("x-") {
            continue;
        }
        if SIZES.contains(&entry.key) {
            ignored.push(entry.key);
        } else if let Some(value) = entry.scalar(report, "a string or a number") {
            settings.options.insert(entry.key.to_owned(), value);
        }
    }
    let field = options.unwrap_or(logging);
    for problem in log_options::parse(settings).err().unwrap_or_default() {
        report.refuse(field, problem);
    }
    let names = settings.options.keys().map(String::as_str);
    ignored.extend(names.filter(|name| name.ends_with("-regex") || name.ends_with("-ack")));
    if !ignored.is_empty() {
        let (ignored, driver) = (ignored.join(", "), &settings.driver);
        report.warn(
            field,
            format!("{ignored}: ignored, without effect for the driver {driver}"),
        );
    }
}

fn read_options(
    report: &mut Report<'_>,
    field: &Field<'_>,
    driver: &str,
) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    let mut ignored = Vec::new();
    let known: &[&[&str]] = match driver {
        "syslog" => &[&SYSLOG, &TAG],
        "journald" => &[&TAG],
        "none" => &[],
        _ => &[&SIZES],
    };
    let others = [&SIZES[..], &TAG, &SYSLOG, &ATTRIBUTES];
    for entry in field
        .fields(report, "a mapping of options")
        .unwrap_or_default()
    {
        let name = entry.key;
        if entry.is_null() || DELIVERY.contains(&name) || name.starts_with("x-") {
            continue;
        }
        let Some(value) = entry.scalar(report, "a string or a number") else {
            continue;
        };
        if known.iter().any(|names| names.contains(&name)) {
            check(report, &entry, &value);
            options.insert(name.to_owned(), value);
        } else if others.iter().any(|names| names.contains(&name)) {
            ignored.push(name);
        } else if name.starts_with("syslog-tls-") {
            report.refuse_with(
                &entry,
                "the log can't be sent with TLS, so others could read it on the way",
                "send it to a syslog server on the node, which forwards it with TLS",
            );
        } else {
            let problem = format!("unknown option {:?}", shorten(name));
            let near = keys::nearest(name, others.iter().copied().flatten());
            match near {
                Some(near) => report.refuse_with(&entry, problem, format!("did you mean {near}?")),
                None => report.refuse(&entry, problem),
            }
        }
    }
    if !ignored.is_empty() {
        let driver = if driver.is_empty() {
            "json-file"
        } else {
            driver
        };
        let ignored = ignored.join(", ");
        let notice = format!("{ignored}: ignored, without effect for the driver {driver}");
        report.warn(field, notice);
    }
    options
}

/// Refuses an invalid size or number of files.
fn check(report: &mut Report<'_>, entry: &Field<'_>, value: &str) {
    let is_size =
        || value == "-1" || api::syntax::size::bytes(value).is_some_and(|bytes| bytes > 0);
    let is_count = || value.parse::<u16>().is_ok_and(|files| files > 0);
    let shown = shorten(value);
    if entry.key == "max-size" && !is_size() {
        let problem = format!("{shown:?} is not a size");
        report.refuse_with(entry, problem, "write a size such as 10m");
    } else if entry.key == "max-file" && !is_count() {
        let problem = format!("{shown:?} is not a number of files");
        report.refuse_with(entry, problem, "write a number from 1");
    }
}
