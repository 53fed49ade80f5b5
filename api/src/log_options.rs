//! Logging drivers and their options, as Compose files name them.

mod collectors;

pub use collectors::{CollectorOptions, collector_options};

use crate::model::LogSettings;
use std::path::PathBuf;

/// Options that Docker's drivers have, and that change nothing here: the log files have a format of their own, and a
/// container never waits for them.
const WITHOUT_EFFECT: [&str; 9] = [
    "cache-disabled",
    "compress",
    "env",
    "env-regex",
    "labels",
    "labels-regex",
    "max-buffer-size",
    "mode",
    "tag",
];
/// Names of the syslog facilities, by number.
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4",
    "local5", "local6", "local7",
];
/// Docker's default facility.
const DAEMON: u8 = 3;
/// Socket of this machine's syslog server.
const LOCAL_SYSLOG: &str = "/dev/log";
const SYSLOG_PORT: u16 = 514;
/// Maximum number of log files of a container.
const FILES_MAX: u32 = 1000;

/// Parsed settings of a container's log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogOptions {
    /// Destination besides the log file on the node.
    pub output: LogOutput,
    /// Maximum size of a log file in bytes (`max-size`).
    pub bytes_max: Option<u64>,
    /// Maximum number of log files (`max-file`).
    pub files_max: Option<u32>,
    /// Name of the container in journald and syslog (`tag`). May have placeholders: see [`expand_tag`].
    pub tag: Option<String>,
    /// Options of the file that have no effect.
    pub without_effect: Vec<String>,
}

/// Destination of a container's output besides the log file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum LogOutput {
    /// None (`json-file` and `local`).
    #[default]
    File,
    /// The output is not kept at all.
    Discard,
    /// The systemd journal of the node.
    Journald,
    /// A syslog server.
    Syslog(SyslogOptions),
    /// Fluentd or Fluent Bit.
    Fluentd(CollectorOptions),
    /// A receiver of the Graylog Extended Log Format.
    Gelf(CollectorOptions),
}

/// Options of the syslog driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyslogOptions {
    /// Address of the server.
    pub address: SyslogAddress,
    /// Number of the facility.
    pub facility: u8,
    /// Format of the messages.
    pub format: SyslogFormat,
}

impl Default for SyslogOptions {
    fn default() -> Self {
        Self {
            address: SyslogAddress::Unix(LOCAL_SYSLOG.into()),
            facility: DAEMON,
            format: SyslogFormat::default(),
        }
    }
}

/// Address of a syslog server or of a collector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyslogAddress {
    /// Socket on the node.
    Unix(PathBuf),
    /// `host:port`.
    Udp(String),
    /// `host:port`.
    Tcp(String),
}

/// Format of syslog messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SyslogFormat {
    /// RFC 3164.
    #[default]
    Rfc3164,
    /// RFC 5424.
    Rfc5424,
    /// RFC 5424 with microseconds.
    Rfc5424Micro,
}

/// Values of the placeholders in a tag.
#[derive(Debug, Clone, Copy, Default)]
pub struct TagValues<'a> {
    /// Id of the container.
    pub id: &'a str,
    /// Name of the container.
    pub name: &'a str,
    /// Name of its image.
    pub image: &'a str,
}

/// Parses the logging settings of a container.
///
/// # Errors
/// Returns each unknown driver or option, and each invalid value, with its cure.
pub fn parse(settings: &LogSettings) -> Result<LogOptions, Vec<String>> {
    let driver = match settings.driver.as_str() {
        "" => "json-file",
        name => name,
    };
    let known: &[&str] = match driver {
        "json-file" | "local" => &["max-size", "max-file"],
        "none" => &[],
        "journald" => &["tag"],
        "syslog" => &["tag", "syslog-address", "syslog-facility", "syslog-format"],
        "fluentd" | "gelf" => return collectors::parse(settings),
        _ => {
            return Err(vec![format!(
                "driver {driver:?} is not supported: use json-file, local, journald, syslog, fluentd, gelf or none"
            )]);
        }
    };
    let mut options = LogOptions {
        output: match driver {
            "none" => LogOutput::Discard,
            "journald" => LogOutput::Journald,
            "syslog" => LogOutput::Syslog(SyslogOptions::default()),
            _ => LogOutput::File,
        },
        ..LogOptions::default()
    };
    let mut errors = Vec::new();
    for (name, value) in &settings.options {
        if known.contains(&name.as_str()) {
            if let Err(error) = set(&mut options, name, value) {
                errors.push(format!("option {name}: {error}"));
            }
        } else if WITHOUT_EFFECT.contains(&name.as_str()) {
            options.without_effect.push(name.clone());
        } else {
            let known = match known {
                [] => "none".to_owned(),
                _ => known.join(", "),
            };
            errors.push(format!(
                "option {name}: the driver {driver} has no such option; supported: {known}"
            ));
        }
    }
    match errors.is_empty() {
        true => Ok(options),
        false => Err(errors),
    }
}

/// Sets an option that the driver has.
fn set(options: &mut LogOptions, name: &str, value: &str) -> Result<(), String> {
    match (name, &mut options.output) {
        ("max-size", _) => options.bytes_max = size(value)?,
        ("max-file", _) => options.files_max = Some(files(value)?),
        ("tag", _) => {
            expand_tag(value, &TagValues::default())?;
            options.tag = Some(value.to_owned()).filter(|tag| !tag.is_empty());
        }
        ("syslog-address", LogOutput::Syslog(syslog)) => syslog.address = syslog_address(value)?,
        ("syslog-facility", LogOutput::Syslog(syslog)) => syslog.facility = facility(value)?,
        ("syslog-format", LogOutput::Syslog(syslog)) => syslog.format = syslog_format(value)?,
        _ => {}
    }
    Ok(())
}

/// Returns a tag with its placeholders replaced. They are Docker's: `{{.ID}}`, `{{.FullID}}`, `{{.Name}}` and
/// `{{.ImageName}}`.
///
/// # Errors
/// When a placeholder is unknown.
pub fn expand_tag(tag: &str, values: &TagValues<'_>) -> Result<String, String> {
    let short_id = values.id.get(..12).unwrap_or(values.id);
    let mut out = String::new();
    let mut rest = tag;
    while let Some((before, after)) = rest.split_once("{{") {
        out.push_str(before);
        let (name, after) = after
            .split_once("}}")
            .ok_or_else(|| format!("{tag:?} has no closing }}}}"))?;
        out.push_str(match name.trim() {
            ".ID" => short_id,
            ".FullID" => values.id,
            ".Name" => values.name,
            ".ImageName" => values.image,
            ".DaemonName" => "clusterd",
            name => {
                return Err(format!(
                    "{{{{{name}}}}} is unknown: use {{{{.Name}}}}, {{{{.ID}}}}, {{{{.FullID}}}} or {{{{.ImageName}}}}"
                ));
            }
        });
        rest = after;
    }
    out.push_str(rest);
    Ok(out)
}

/// Parses a size such as `10m`, in Docker's decimal units. -1 means the default size.
fn size(text: &str) -> Result<Option<u64>, String> {
    let lower = text.trim().to_ascii_lowercase();
    if lower == "-1" {
        return Ok(None);
    }
    match crate::syntax::size::decimal_bytes(&lower) {
        Some(bytes @ 1..1_000_000_000_000_000) => Ok(Some(bytes)),
        _ => Err(format!(
            "{text:?} is not a size: use a number with k, m or g, such as 10m"
        )),
    }
}

/// Parses a number of files. More than the maximum are never needed, so the maximum stands for them.
fn files(text: &str) -> Result<u32, String> {
    match text.trim().parse::<u32>() {
        Ok(files) if files > 0 => Ok(files.min(FILES_MAX)),
        _ => Err(format!("{text:?} is not a number of files: use 1 or more")),
    }
}

fn with_default_port(host: &str, port: u16) -> String {
    // An IPv6 address has colons of its own, and stands in brackets.
    let has_port = host
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    match has_port && !host.ends_with(']') {
        true => host.to_owned(),
        false => format!("{host}:{port}"),
    }
}

fn syslog_address(text: &str) -> Result<SyslogAddress, String> {
    let with_port = |host| with_default_port(host, SYSLOG_PORT);
    match text.split_once("://") {
        Some(("udp", host)) if !host.is_empty() => Ok(SyslogAddress::Udp(with_port(host))),
        Some(("tcp", host)) if !host.is_empty() => Ok(SyslogAddress::Tcp(with_port(host))),
        Some(("unix" | "unixgram", path)) if path.starts_with('/') => {
            Ok(SyslogAddress::Unix(path.into()))
        }
        Some(("tcp+tls", _)) => Err("tcp+tls is not supported: use tcp:// or udp://, or a local syslog server that forwards with TLS".into()),
        _ => Err(format!(
            "{text:?} is not an address: use udp://HOST:PORT, tcp://HOST:PORT or unix:///PATH"
        )),
    }
}

fn facility(text: &str) -> Result<u8, String> {
    let named = FACILITIES.iter().position(|name| *name == text);
    let number = named.or_else(|| {
        text.parse()
            .ok()
            .filter(|number| *number < FACILITIES.len())
    });
    number
        .and_then(|number| u8::try_from(number).ok())
        .ok_or_else(|| format!("{text:?} is not a facility: use a name such as daemon or local0"))
}

fn syslog_format(text: &str) -> Result<SyslogFormat, String> {
    match text {
        "" | "rfc3164" => Ok(SyslogFormat::Rfc3164),
        "rfc5424" => Ok(SyslogFormat::Rfc5424),
        "rfc5424micro" => Ok(SyslogFormat::Rfc5424Micro),
        _ => Err(format!(
            "{text:?} is unknown: use rfc3164, rfc5424 or rfc5424micro"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(driver: &str, options: &[(&str, &str)]) -> Result<LogOptions, String> {
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let settings = LogSettings {
            driver: driver.into(),
            options: options.iter().map(pair).collect(),
        };
        parse(&settings).map_err(|errors| errors.join("\n"))
    }

    #[test]
    fn file_drivers_have_a_size_and_a_number_of_files() {
        for driver in ["", "json-file", "local"] {
            assert_eq!(parsed(driver, &[]), Ok(LogOptions::default()));
        }
        let options = [("max-size", "10m"), ("max-file", "3"), ("compress", "true")];
        let parsed = parsed("json-file", &options).unwrap();
        assert_eq!(
            (parsed.bytes_max, parsed.files_max),
            (Some(10_000_000), Some(3))
        );
        assert_eq!(parsed.without_effect, ["compress"]);
        for (text, bytes) in [
            ("100k", 100_000),
            ("1g", 1_000_000_000),
            ("0.5M", 500_000),
            ("10MB", 10_000_000),
            ("4096", 4096),
        ] {
            assert_eq!(size(text), Ok(Some(bytes)), "{text}");
        }
        assert_eq!(size("-1"), Ok(None));
    }

    #[test]
    fn syslog_has_an_address_a_facility_and_a_tag() {
        let syslog = |options: &[(&str, &str)]| match parsed("syslog", options).unwrap().output {
            LogOutput::Syslog(syslog) => (syslog.address, syslog.facility),
            other => panic!("{other:?}"),
        };
        assert_eq!(syslog(&[]), (SyslogAddress::Unix("/dev/log".into()), 3));
        for (text, address) in [
            (
                "udp://10.0.0.1:1514",
                SyslogAddress::Udp("10.0.0.1:1514".into()),
            ),
            ("tcp://logs", SyslogAddress::Tcp("logs:514".into())),
            (
                "udp://[fd00::1]",
                SyslogAddress::Udp("[fd00::1]:514".into()),
            ),
            (
                "unixgram:///run/log",
                SyslogAddress::Unix("/run/log".into()),
            ),
        ] {
            let options = [("syslog-address", text), ("syslog-facility", "local7")];
            assert_eq!(syslog(&options), (address, 23));
        }
        let values = TagValues {
            id: "0123456789abcdef",
            name: "web.1",
            image: "nginx",
        };
        let tag = expand_tag("a/{{.Name}}/{{ .ID }}", &values);
        assert_eq!(tag.unwrap(), "a/web.1/0123456789ab");
    }

    #[test]
    fn an_error_names_the_driver_or_the_option() {
        for (driver, options, expected) in [
            ("splunk", vec![], "driver \"splunk\" is not supported"),
            (
                "json-file",
                vec![("max-sise", "1m")],
                "option max-sise: the driver json-file has no such option; supported: max-size",
            ),
            (
                "json-file",
                vec![("max-size", "big")],
                "option max-size: \"big\" is not a size",
            ),
            (
                "local",
                vec![("max-file", "0")],
                "option max-file: \"0\" is not a number of files",
            ),
            (
                "syslog",
                vec![("syslog-address", "tcp+tls://x")],
                "tcp+tls is not supported",
            ),
            (
                "syslog",
                vec![("syslog-facility", "x")],
                "is not a facility",
            ),
            ("journald", vec![("tag", "{{.Nam}}")], "{{.Nam}} is unknown"),
            ("none", vec![("max-size", "1m")], "supported: none"),
        ] {
            let error = parsed(driver, &options).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let two = [("max-size", "x"), ("max-file", "x")];
        assert_eq!(parsed("local", &two).unwrap_err().lines().count(), 2);
    }
}
