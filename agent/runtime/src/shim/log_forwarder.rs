//! Sends a container's output to journald, a syslog server or another collector, besides its log file.
//!
//! The shim has one thread, so a server that doesn't answer delays the container only briefly: after a failure, lines are
//! dropped and counted for a while. The log file has them all, and says what was dropped.

use super::{fluentd, gelf, journald, syslog};
use crate::log_output::{LogOutput, SyslogAddress};
use jiff::Timestamp;
use socket2::{Domain, SockAddr, Socket, Type};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Maximum duration of a connection attempt, and of sending one line.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);
/// Time after a failure until the next attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A line of output.
#[derive(Debug, Clone, Copy)]
pub(super) struct OutputLine<'a> {
    pub at: Timestamp,
    pub is_stderr: bool,
    /// False if the next line of the stream continues this one.
    pub is_whole: bool,
    pub bytes: &'a [u8],
}

/// Connection to the second destination of a container's output.
pub(super) struct Forwarder {
    output: LogOutput,
    socket: Option<Socket>,
    failure: Option<Failure>,
}

struct Failure {
    retry_at: Instant,
    lines: u64,
}

impl Forwarder {
    /// Returns `None` if the log file is the only destination.
    pub fn new(output: &LogOutput) -> Option<Self> {
        match output {
            LogOutput::File | LogOutput::Discard => None,
            _ => Some(Self {
                output: output.clone(),
                socket: None,
                failure: None,
            }),
        }
    }

    /// Sends a line. Returns a remark for the log file when sending begins or ceases to fail.
    pub fn send(&mut self, line: &OutputLine<'_>) -> Option<String> {
        if let Some(failure) = &mut self.failure
            && Instant::now() < failure.retry_at
        {
            failure.lines += 1;
            return None;
        }
        let Err(error) = self.try_send(line) else {
            let lines = self.failure.take()?.lines;
            return Some(format!("{lines} lines did not reach {}", self.name()));
        };
        self.socket = None;
        let lines = self.failure.as_ref().map_or(0, |failure| failure.lines);
        let is_new = self.failure.is_none();
        self.failure = Some(Failure {
            retry_at: Instant::now() + RETRY_INTERVAL,
            lines: lines + 1,
        });
        is_new.then(|| format!("this output does not reach {}: {error}", self.name()))
    }

    fn name(&self) -> String {
        match self.output.server() {
            Some((name, SyslogAddress::Unix(path))) => format!("{name} at {}", path.display()),
            Some((name, SyslogAddress::Udp(host))) => format!("{name} at udp://{host}"),
            Some((name, SyslogAddress::Tcp(host))) => format!("{name} at tcp://{host}"),
            None => "journald".to_owned(),
        }
    }

    fn try_send(&mut self, line: &OutputLine<'_>) -> io::Result<()> {
        let socket = match self.socket.take().filter(|socket| !is_closed(socket)) {
            Some(socket) => socket,
            None => connect(&self.output)?,
        };
        let messages = match &self.output {
            LogOutput::Journald(journald) => vec![journald::entry(journald, line)],
            LogOutput::Syslog(syslog) => {
                let mut message = syslog::message(syslog, line);
                if socket.r#type()? == Type::STREAM {
                    message.push(b'\n');
                }
                vec![message]
            }
            LogOutput::Fluentd(fluentd) => vec![fluentd::message(fluentd, line)],
            LogOutput::Gelf(gelf) => gelf::packets(gelf, line),
            LogOutput::File | LogOutput::Discard => return Ok(()),
        };
        for message in &messages {
            let mut rest = message.as_slice();
            // A datagram is sent as a whole.
            while !rest.is_empty() {
                let sent = socket.send_with_flags(rest, libc::MSG_NOSIGNAL)?;
                rest = rest.get(sent.max(1)..).unwrap_or_default();
            }
        }
        self.socket = Some(socket);
        Ok(())
    }
}

/// Returns true if the server has closed the connection, as in a restart. The next line would be lost without an error.
fn is_closed(socket: &Socket) -> bool {
    let mut byte = [std::mem::MaybeUninit::uninit()];
    let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
    matches!(socket.recv_with_flags(&mut byte, flags), Ok(0))
}

fn connect(output: &LogOutput) -> io::Result<Socket> {
    let ip = |host: &str| -> io::Result<(Domain, SockAddr)> {
        let address: SocketAddr = SyslogAddress::parse(host)?;
        Ok((Domain::for_address(address), address.into()))
    };
    // Both kinds of Unix sockets are in use for syslog.
    let unix: &[Type] = &[Type::DGRAM, Type::STREAM];
    let ((domain, address), types) = match (output, output.server().map(|(_, address)| address)) {
        (LogOutput::Journald(journald), _) => {
            ((Domain::UNIX, SockAddr::unix(&journald.socket)?), unix)
        }
        (_, Some(SyslogAddress::Unix(path))) => ((Domain::UNIX, SockAddr::unix(path)?), unix),
        (_, Some(SyslogAddress::Udp(host))) => (ip(host)?, &[Type::DGRAM][..]),
        (_, Some(SyslogAddress::Tcp(host))) => (ip(host)?, &[Type::STREAM][..]),
        (_, None) => return Err(io::ErrorKind::Unsupported.into()),
    };
    let mut failed = io::Error::from(io::ErrorKind::Unsupported);
    for kind in types {
        let socket = Socket::new(domain, *kind, None)?;
        // Limits the connection attempt, too.
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        match socket.connect(&address) {
            Ok(()) => return Ok(socket),
            Err(error) => failed = error,
        }
        if failed.raw_os_error() != Some(libc::EPROTOTYPE) {
            break;
        }
    }
    Err(match failed.raw_os_error() {
        Some(libc::EINPROGRESS) => io::Error::new(io::ErrorKind::TimedOut, "it does not answer"),
        _ => failed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_output::{Journald, Syslog, SyslogFormat};
    use std::io::{BufRead, BufReader};
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::UnixDatagram;

    fn line(text: &str) -> OutputLine<'_> {
        OutputLine {
            at: "2026-01-02T03:04:05.678901Z".parse().unwrap(),
            is_stderr: false,
            is_whole: true,
            bytes: text.as_bytes(),
        }
    }

    fn syslog(address: SyslogAddress) -> Forwarder {
        Forwarder::new(&LogOutput::Syslog(Syslog {
            address,
            facility: 3,
            tag: "web".into(),
            hostname: "node1".into(),
            format: SyslogFormat::Rfc5424,
        }))
        .unwrap()
    }

    #[test]
    fn lines_reach_syslog_over_each_transport() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let expected = "<30>1 2026-01-02T03:04:05Z node1 web - - - hello";
        let mut buffer = [0; 200];

        let unix = UnixDatagram::bind(&path).unwrap();
        assert_eq!(syslog(SyslogAddress::Unix(path)).send(&line("hello")), None);
        let length = unix.recv(&mut buffer).unwrap();
        assert_eq!(std::str::from_utf8(&buffer[..length]), Ok(expected));

        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        let host = udp.local_addr().unwrap().to_string();
        assert_eq!(syslog(SyslogAddress::Udp(host)).send(&line("hello")), None);
        let length = udp.recv(&mut buffer).unwrap();
        assert_eq!(std::str::from_utf8(&buffer[..length]), Ok(expected));

        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let host = tcp.local_addr().unwrap().to_string();
        let mut forwarder = syslog(SyslogAddress::Tcp(host));
        assert_eq!(forwarder.send(&line("hello")), None);
        assert_eq!(forwarder.send(&line("again")), None);
        let lines = BufReader::new(tcp.accept().unwrap().0).lines();
        let lines: Vec<String> = lines.take(2).map(Result::unwrap).collect();
        assert_eq!(lines[0], expected);
        assert!(lines[1].ends_with("again"), "{lines:?}");
    }

    #[test]
    fn a_missing_server_is_reported_once_and_its_return_with_the_number_of_lost_lines() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("journal");
        let fields = vec![("CONTAINER_NAME".to_owned(), "web.1".to_owned())];
        let output = LogOutput::Journald(Journald {
            socket: socket.clone(),
            fields,
        });
        let mut forwarder = Forwarder::new(&output).unwrap();
        let remark = forwarder.send(&line("a")).unwrap();
        assert!(
            remark.contains("does not reach journald: No such file"),
            "{remark}"
        );
        assert_eq!(forwarder.send(&line("b")), None);
        let journald = UnixDatagram::bind(&socket).unwrap();
        // Instead of waiting for the next attempt.
        forwarder.failure.as_mut().unwrap().retry_at = Instant::now();
        let remark = forwarder.send(&line("c")).unwrap();
        assert_eq!(remark, "2 lines did not reach journald");
        let mut buffer = [0; 200];
        let length = journald.recv(&mut buffer).unwrap();
        let text = String::from_utf8_lossy(&buffer[..length]).into_owned();
        assert!(text.contains("CONTAINER_NAME=web.1\n"), "{text}");
        assert!(
            text.ends_with("MESSAGE\n\u{1}\0\0\0\0\0\0\0c\n"),
            "{text:?}"
        );
    }
}
