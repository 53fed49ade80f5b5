//! Destinations of a container's output besides its log file.

use crate::error::{IoContext, Result};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

/// Destination of a container's output.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogOutput {
    /// The log file only.
    #[default]
    File,
    /// None. The log file says so.
    Discard,
    /// The log file and the systemd journal.
    Journald(Journald),
    /// The log file and a syslog server.
    Syslog(Syslog),
    /// The log file and Fluentd or Fluent Bit.
    Fluentd(Fluentd),
    /// The log file and a receiver of the Graylog Extended Log Format.
    Gelf(Gelf),
}

/// Settings for Fluentd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fluentd {
    /// Address of the collector.
    pub address: SyslogAddress,
    /// Tag by which the collector routes the records.
    pub tag: String,
    /// Fields of each record, such as `container_name` and its value.
    pub fields: Vec<(String, String)>,
    /// Sends times in nanoseconds instead of seconds.
    pub precise_time: bool,
}

/// Settings for a receiver of GELF.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gelf {
    /// Address of the receiver.
    pub address: SyslogAddress,
    /// Fields of each message, such as `host` or `_container_name`, with their values.
    pub fields: Vec<(String, String)>,
}

/// Settings for the systemd journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Journald {
    /// Socket of journald.
    pub socket: PathBuf,
    /// Fields of each entry, such as `CONTAINER_NAME` and its value.
    pub fields: Vec<(String, String)>,
}

/// Settings for a syslog server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Syslog {
    /// Address of the server.
    pub address: SyslogAddress,
    /// Number of the facility, from 0 to 23.
    pub facility: u8,
    /// Name of the program in each message.
    pub tag: String,
    /// Name of this machine in messages to other machines.
    pub hostname: String,
    /// Format of the messages.
    pub format: SyslogFormat,
}

/// Address of a syslog server or of another collector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyslogAddress {
    /// Socket on this machine.
    Unix(PathBuf),
    /// `host:port`.
    Udp(String),
    /// `host:port`.
    Tcp(String),
}

/// Format of syslog messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyslogFormat {
    /// RFC 3164, which most servers expect.
    #[default]
    Rfc3164,
    /// RFC 5424, with times in seconds.
    Rfc5424,
    /// RFC 5424, with times in microseconds.
    Rfc5424Micro,
}

impl LogOutput {
    /// Returns the name of the protocol and the address of the server, if the output goes to one.
    pub(crate) fn server(&self) -> Option<(&'static str, &SyslogAddress)> {
        match self {
            Self::Syslog(syslog) => Some(("syslog", &syslog.address)),
            Self::Fluentd(fluentd) => Some(("fluentd", &fluentd.address)),
            Self::Gelf(gelf) => Some(("gelf", &gelf.address)),
            Self::File | Self::Discard | Self::Journald(_) => None,
        }
    }

    /// Replaces the name of a server by its address. The shim can't do that, because it has one thread, which must not wait.
    pub(crate) fn resolve(&mut self) -> Result<()> {
        let protocol = self.server().map_or("", |(protocol, _)| protocol);
        let (Self::Syslog(Syslog { address, .. })
        | Self::Fluentd(Fluentd { address, .. })
        | Self::Gelf(Gelf { address, .. })) = self
        else {
            return Ok(());
        };
        let (SyslogAddress::Udp(host) | SyslogAddress::Tcp(host)) = address else {
            return Ok(());
        };
        let found = host.to_socket_addrs().and_then(|addresses| {
            let none = || io::Error::other("the name has no address");
            // `localhost` also has an IPv6 address, on which many collectors don't listen.
            addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(none)
        });
        let found =
            found.context(|| format!("logging: can't find the {protocol} server {host}"))?;
        *host = found.to_string();
        Ok(())
    }
}

impl SyslogAddress {
    /// Parses a resolved `host:port`.
    pub(crate) fn parse(host: &str) -> io::Result<SocketAddr> {
        host.parse().map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_with_an_address_needs_no_name_service() {
        let mut output = LogOutput::Syslog(Syslog {
            address: SyslogAddress::Udp("[::1]:514".into()),
            facility: 3,
            tag: "web".into(),
            hostname: "node1".into(),
            format: SyslogFormat::default(),
        });
        let before = output.clone();
        output.resolve().unwrap();
        assert_eq!(output, before);
        let LogOutput::Syslog(syslog) = &mut output else {
            panic!("{output:?}")
        };
        syslog.address = SyslogAddress::Tcp("no port".into());
        let error = output.resolve().unwrap_err().to_string();
        assert!(error.contains("syslog server no port"), "{error}");
    }
}
