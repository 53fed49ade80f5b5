//! Options of the drivers `fluentd` and `gelf`.

use super::{LogOptions, LogOutput, SyslogAddress, WITHOUT_EFFECT, set, with_default_port};
use crate::model::LogSettings;

const FLUENTD_PORT: u16 = 24224;
const GELF_PORT: u16 = 12201;
/// Options that tune the delivery in Docker's drivers. The shim always reconnects, never blocks and doesn't compress.
const DELIVERY: [&str; 13] = [
    "fluentd-async",
    "fluentd-async-connect",
    "fluentd-async-reconnect-interval",
    "fluentd-buffer-limit",
    "fluentd-max-retries",
    "fluentd-read-timeout",
    "fluentd-request-ack",
    "fluentd-retry-wait",
    "fluentd-write-timeout",
    "gelf-compression-level",
    "gelf-compression-type",
    "gelf-tcp-max-reconnect",
    "gelf-tcp-reconnect-delay",
];

/// Options of a collector of logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectorOptions {
    /// Address of the collector.
    pub address: SyslogAddress,
    /// Labels of the container that each message contains.
    pub labels: Vec<String>,
    /// Variables of the container that each message contains.
    pub env: Vec<String>,
    /// Sends times to Fluentd in nanoseconds instead of seconds.
    pub precise_time: bool,
}

/// Returns the options that have an effect with the driver `fluentd` or `gelf`, and `None` for other drivers.
#[must_use]
pub fn collector_options(driver: &str) -> Option<&'static [&'static str]> {
    match driver {
        "fluentd" => Some(&[
            "fluentd-address",
            "fluentd-sub-second-precision",
            "tag",
            "labels",
            "env",
        ]),
        "gelf" => Some(&["gelf-address", "tag", "labels", "env"]),
        _ => None,
    }
}

pub(super) fn parse(settings: &LogSettings) -> Result<LogOptions, Vec<String>> {
    let driver = settings.driver.as_str();
    let known = collector_options(driver).unwrap_or_default();
    let (mut options, mut errors) = (LogOptions::default(), Vec::new());
    for name in settings.options.keys().map(String::as_str) {
        if known.contains(&name) {
            continue;
        }
        if WITHOUT_EFFECT.contains(&name) || (name.starts_with(driver) && DELIVERY.contains(&name))
        {
            options.without_effect.push(name.to_owned());
        } else {
            errors.push(format!(
                "option {name}: the driver {driver} has no such option; supported: {}",
                known.join(", ")
            ));
        }
    }
    let value = |name: &str| settings.options.get(name).map_or("", String::as_str);
    if let Err(error) = set(&mut options, "tag", value("tag")) {
        errors.push(format!("option tag: {error}"));
    }
    let list = |name| {
        let items = value(name).split(',').map(str::trim);
        items
            .filter(|item| !item.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let (address, output): (_, fn(CollectorOptions) -> LogOutput) = match driver {
        "gelf" => (gelf_address(value("gelf-address")), LogOutput::Gelf),
        _ => (
            fluentd_address(value("fluentd-address")),
            LogOutput::Fluentd,
        ),
    };
    match address {
        Ok(address) => {
            options.output = output(CollectorOptions {
                address,
                labels: list("labels"),
                env: list("env"),
                precise_time: matches!(
                    value("fluentd-sub-second-precision"),
                    "true" | "True" | "1"
                ),
            });
        }
        Err(error) => errors.push(format!("option {driver}-address: {error}")),
    }
    match errors.is_empty() {
        true => Ok(options),
        false => Err(errors),
    }
}

fn fluentd_address(text: &str) -> Result<SyslogAddress, String> {
    match text.split_once("://").unwrap_or(("tcp", text)) {
        ("tcp", host) => {
            let own = if host.is_empty() || host.starts_with(':') {
                "127.0.0.1"
            } else {
                ""
            };
            Ok(SyslogAddress::Tcp(with_default_port(
                &format!("{own}{host}"),
                FLUENTD_PORT,
            )))
        }
        ("unix", path) if path.starts_with('/') => Ok(SyslogAddress::Unix(path.into())),
        ("tls", _) => {
            Err("tls is not supported: use a collector on the node that forwards with TLS".into())
        }
        _ => Err(format!(
            "{text:?} is not an address: use HOST:PORT or unix:///PATH"
        )),
    }
}

fn gelf_address(text: &str) -> Result<SyslogAddress, String> {
    match text.split_once("://").filter(|(_, host)| !host.is_empty()) {
        Some(("udp", host)) => Ok(SyslogAddress::Udp(with_default_port(host, GELF_PORT))),
        Some(("tcp", host)) => Ok(SyslogAddress::Tcp(with_default_port(host, GELF_PORT))),
        _ => Err(format!(
            "{text:?} is not an address: use udp://HOST:PORT or tcp://HOST:PORT"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(driver: &str, name: &str, value: &str) -> Result<SyslogAddress, String> {
        let settings = LogSettings {
            driver: driver.into(),
            options: [(name.to_owned(), value.to_owned())].into(),
        };
        match super::super::parse(&settings)
            .map_err(|errors| errors.join("; "))?
            .output
        {
            LogOutput::Fluentd(options) | LogOutput::Gelf(options) => Ok(options.address),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn addresses_have_dockers_forms_and_defaults() {
        let tcp = |host: &str| Ok(SyslogAddress::Tcp(host.into()));
        assert_eq!(
            address("fluentd", "fluentd-async", "true"),
            tcp("127.0.0.1:24224")
        );
        assert_eq!(
            address("fluentd", "fluentd-address", "logs"),
            tcp("logs:24224")
        );
        assert_eq!(
            address("fluentd", "fluentd-address", "tcp://:9"),
            tcp("127.0.0.1:9")
        );
        assert_eq!(
            address("gelf", "gelf-address", "tcp://[::1]"),
            tcp("[::1]:12201")
        );
        for (driver, name, value, error) in [
            (
                "fluentd",
                "fluentd-address",
                "tls://logs",
                "tls is not supported",
            ),
            (
                "fluentd",
                "gelf-compression-type",
                "none",
                "has no such option",
            ),
            ("gelf", "tag", "web", "option gelf-address: "),
        ] {
            assert!(
                address(driver, name, value).unwrap_err().contains(error),
                "{name}"
            );
        }
    }
}
