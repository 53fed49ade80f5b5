//! Syslog messages, in the formats of RFC 3164 and RFC 5424.

use super::log_forwarder::OutputLine;
use crate::log_output::{Syslog, SyslogAddress, SyslogFormat};
use jiff::tz::TimeZone;

/// Severities of standard error and standard output: error and informational.
const SEVERITIES: (u8, u8) = (3, 6);

/// Returns the message for a line.
pub(super) fn message(syslog: &Syslog, line: &OutputLine<'_>) -> Vec<u8> {
    message_in(syslog, line, TimeZone::system())
}

fn message_in(syslog: &Syslog, line: &OutputLine<'_>, zone: TimeZone) -> Vec<u8> {
    let severity = match line.is_stderr {
        true => SEVERITIES.0,
        false => SEVERITIES.1,
    };
    let priority = syslog.facility * 8 + severity;
    let (host, tag) = (&syslog.hostname, &syslog.tag);
    let head = match syslog.format {
        SyslogFormat::Rfc3164 => {
            let time = line
                .at
                .to_zoned_datetime(zone)
                .strftime("%b %e %H:%M:%S")
                .to_string();
            // This machine's own server expects no host name.
            match &syslog.address {
                SyslogAddress::Unix(_) => format!("<{priority}>{time} {tag}: "),
                _ => format!("<{priority}>{time} {host} {tag}: "),
            }
        }
        SyslogFormat::Rfc5424 => {
            let time = line.at.strftime("%Y-%m-%dT%H:%M:%SZ");
            format!("<{priority}>1 {time} {host} {tag} - - - ")
        }
        SyslogFormat::Rfc5424Micro => {
            let time = line.at.strftime("%Y-%m-%dT%H:%M:%S.%6fZ");
            format!("<{priority}>1 {time} {host} {tag} - - - ")
        }
    };
    [head.as_bytes(), line.bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_standard_formats() {
        let line = OutputLine {
            at: "2026-01-02T03:04:05.678901234Z".parse().unwrap(),
            is_stderr: true,
            is_whole: true,
            bytes: b"hello",
        };
        let message = |address, format| {
            let syslog = Syslog {
                address,
                facility: 16,
                tag: "web".into(),
                hostname: "node1".into(),
                format,
            };
            String::from_utf8(message_in(&syslog, &line, TimeZone::UTC)).unwrap()
        };
        let (local, remote) = (
            SyslogAddress::Unix("/dev/log".into()),
            SyslogAddress::Udp("192.0.2.1:514".into()),
        );
        for (address, format, expected) in [
            (
                &local,
                SyslogFormat::Rfc3164,
                "<131>Jan  2 03:04:05 web: hello",
            ),
            (
                &remote,
                SyslogFormat::Rfc3164,
                "<131>Jan  2 03:04:05 node1 web: hello",
            ),
            (
                &remote,
                SyslogFormat::Rfc5424Micro,
                "<131>1 2026-01-02T03:04:05.678901Z node1 web - - - hello",
            ),
        ] {
            assert_eq!(message(address.clone(), format), expected);
        }
    }
}
