//! Destination of a container's output.

use super::input::{ContainerError, ContainerInput};
use api::log_options::{self, LogOptions, LogOutput, TagValues};
use runtime::LogConfig;
use runtime::log_output::{self as to, Journald, Syslog};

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
    let (id, name) = (input.id, input.name);
    let values = TagValues {
        id,
        name,
        image: &input.spec.image,
    };
    let tag = options.tag.as_deref().unwrap_or("{{.Name}}");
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
        LogOutput::Syslog(syslog) => to::LogOutput::Syslog(Syslog {
            address: match syslog.address {
                log_options::SyslogAddress::Unix(path) => to::SyslogAddress::Unix(path),
                log_options::SyslogAddress::Udp(host) => to::SyslogAddress::Udp(host),
                log_options::SyslogAddress::Tcp(host) => to::SyslogAddress::Tcp(host),
            },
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

/// Returns the name of this machine.
fn node_name() -> String {
    let name = nix::unistd::gethostname().ok();
    name.and_then(|name| name.into_string().ok())
        .unwrap_or_else(|| "localhost".to_owned())
}
