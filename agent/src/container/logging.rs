//! Destination of a container's output.

use super::input::{ContainerError, ContainerInput};
use api::log_options::{self, CollectorOptions, LogOptions, LogOutput, TagValues};
use runtime::LogConfig;
use runtime::log_output::{self as to, Fluentd, Gelf, Journald, Syslog};
use std::collections::BTreeMap;

/// Socket of the node's systemd journal.
const JOURNAL: &str = "/run/systemd/journal/socket";
/// Minimum size of a log file in bytes.
const BYTES_MIN: u64 = 4096;

/// Returns the settings of the container's log.
///
/// # Errors
/// When the driver or one of its options is unknown.
pub(super) fn log_config(input: &ContainerInput<'_>) -> Result<LogConfig, ContainerError> {
    let invalid = |errors: Vec<String>| ContainerError::Logging(errors.join("; "));
    let options = log_options::parse(&input.spec.logging).map_err(invalid)?;
    let mut config = LogConfig::new(input.dir.log());
    if let Some(bytes) = options.bytes_max {
        config.max_bytes = bytes.max(BYTES_MIN);
    }
    if let Some(files) = options.files_max {
        config.max_files = files;
    }
    config.output = output(input, options).map_err(|error| invalid(vec![error]))?;
    Ok(config)
}

fn output(input: &ContainerInput<'_>, options: LogOptions) -> Result<to::LogOutput, String> {
    let (id, name) = (&*input.dir.container_id(), input.name);
    let values = TagValues {
        id,
        name,
        image: &input.spec.image,
    };
    let tag = options.tag.as_deref().unwrap_or(match options.output {
        LogOutput::Fluentd(_) | LogOutput::Gelf(_) => "{{.ID}}",
        _ => "{{.Name}}",
    });
    let tag = log_options::expand_tag(tag, &values)?;
    Ok(match options.output {
        LogOutput::File => to::LogOutput::File,
        LogOutput::Discard => to::LogOutput::Discard,
        LogOutput::Journald => to::LogOutput::Journald(Journald {
            socket: JOURNAL.into(),
            // The names are those of Docker's driver.
            fields: [
                ("CONTAINER_ID", id.get(..12).unwrap_or(id)),
                ("CONTAINER_ID_FULL", id),
                ("CONTAINER_NAME", name),
                ("CONTAINER_TAG", &tag),
                ("IMAGE_NAME", &input.spec.image),
                ("SYSLOG_IDENTIFIER", &tag),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        }),
        LogOutput::Fluentd(options) => {
            let mut fields = chosen_fields(input, &options);
            fields.insert("container_id".into(), id.into());
            fields.insert("container_name".into(), format!("/{name}"));
            to::LogOutput::Fluentd(Fluentd {
                address: address(options.address),
                tag,
                fields: fields.into_iter().collect(),
                precise_time: options.precise_time,
            })
        }
        LogOutput::Gelf(options) => {
            let mut fields = chosen_fields(input, &options);
            let own = [
                ("container_id", id),
                ("container_name", name),
                ("image_name", &input.spec.image),
                (
                    "command",
                    &super::process::command(input.spec, input.image).join(" "),
                ),
                ("tag", &tag),
            ];
            fields.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
            let additional = fields
                .into_iter()
                .map(|(name, value)| (format!("_{name}"), value));
            to::LogOutput::Gelf(Gelf {
                address: address(options.address),
                fields: additional
                    .chain([("host".to_owned(), node_name())])
                    .collect(),
            })
        }
        LogOutput::Syslog(syslog) => to::LogOutput::Syslog(Syslog {
            address: address(syslog.address),
            facility: syslog.facility,
            tag,
            hostname: node_name(),
            format: match syslog.format {
                log_options::SyslogFormat::Rfc3164 => to::SyslogFormat::Rfc3164,
                log_options::SyslogFormat::Rfc5424 => to::SyslogFormat::Rfc5424,
                log_options::SyslogFormat::Rfc5424Micro => to::SyslogFormat::Rfc5424Micro,
            },
        }),
    })
}

fn address(address: log_options::SyslogAddress) -> to::SyslogAddress {
    match address {
        log_options::SyslogAddress::Unix(path) => to::SyslogAddress::Unix(path),
        log_options::SyslogAddress::Udp(host) => to::SyslogAddress::Udp(host),
        log_options::SyslogAddress::Tcp(host) => to::SyslogAddress::Tcp(host),
    }
}

/// Returns the labels and variables that the options `labels` and `env` name.
fn chosen_fields(
    input: &ContainerInput<'_>,
    options: &CollectorOptions,
) -> BTreeMap<String, String> {
    let labels = input.image.labels.iter().chain(&input.spec.labels);
    let labels = labels.filter(|(name, _)| options.labels.contains(name));
    let env = input.image.env.iter().chain(&input.spec.env);
    let env = env.filter_map(|entry| entry.split_once('='));
    let env = env.filter(|(name, _)| options.env.iter().any(|chosen| chosen == name));
    let all = labels
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .chain(env);
    all.map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the name of this machine.
fn node_name() -> String {
    let name = nix::unistd::gethostname().ok();
    name.and_then(|name| name.into_string().ok())
        .unwrap_or_else(|| "localhost".to_owned())
}
