//! The header of the PROXY protocol, in its versions 1 and 2.

use std::net::IpAddr;

const TEXT_START: &[u8] = b"PROXY ";
const TEXT_BYTES_MAX: usize = 107;
const BINARY_START: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// Length of a binary header without its addresses.
const BINARY_BYTES_MIN: usize = 16;

/// Meaning of the first bytes of a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Header {
    /// At least this many further bytes belong to the header.
    Lacks(usize),
    /// The client's address; absent for the balancer's own connection.
    Complete(Option<IpAddr>),
    Invalid,
}

pub fn read(bytes: &[u8]) -> Header {
    let lacks = |len: usize| Header::Lacks(len - bytes.len());
    if bytes.len() < TEXT_START.len() {
        return lacks(TEXT_START.len());
    }
    if let Some(line) = bytes.strip_prefix(TEXT_START) {
        return match line.strip_suffix(b"\r\n") {
            Some(line) => text(line).map_or(Header::Invalid, Header::Complete),
            None if bytes.len() >= TEXT_BYTES_MAX => Header::Invalid,
            None => Header::Lacks(if line.ends_with(b"\r") { 1 } else { 2 }),
        };
    }
    if bytes.iter().zip(BINARY_START).any(|(a, b)| a != b) {
        return Header::Invalid;
    }
    let Some(&[command, family, high, low]) = bytes.get(BINARY_START.len()..BINARY_BYTES_MIN)
    else {
        return lacks(BINARY_BYTES_MIN);
    };
    let len = BINARY_BYTES_MIN + usize::from(u16::from_be_bytes([high, low]));
    let Some(addresses) = bytes.get(BINARY_BYTES_MIN..len) else {
        return lacks(len);
    };
    let client = match (command, family >> 4) {
        (0x20, _) | (0x21, 0 | 3) => return Header::Complete(None),
        (0x21, 1) => addresses.first_chunk::<4>().map(|it| IpAddr::from(*it)),
        (0x21, 2) => addresses.first_chunk::<16>().map(|it| IpAddr::from(*it)),
        _ => None,
    };
    client.map_or(Header::Invalid, |it| Header::Complete(Some(it)))
}

fn text(line: &[u8]) -> Option<Option<IpAddr>> {
    let mut words = str::from_utf8(line).ok()?.split(' ');
    match words.next()? {
        "UNKNOWN" => Some(None),
        "TCP4" | "TCP6" => words.next()?.parse().ok().map(Some),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result, and the bytes that were left unread.
    fn take(all: &[u8]) -> (Header, &[u8]) {
        let mut len = 0;
        loop {
            match read(&all[..len]) {
                Header::Lacks(more) => len += more,
                other => return (other, &all[len..]),
            }
        }
    }

    #[test]
    fn a_header_is_read_to_its_end_and_no_further() {
        let binary = |rest: &[u8]| [BINARY_START, rest, b"GET"].concat();
        for (bytes, client) in [
            (
                b"PROXY TCP4 192.0.2.1 10.0.0.1 1 80\r\nGET".to_vec(),
                "192.0.2.1",
            ),
            (
                b"PROXY TCP6 2001:db8::1 ::1 12 80\r\nGET".to_vec(),
                "2001:db8::1",
            ),
            (b"PROXY UNKNOWN\r\nGET".to_vec(), "none"),
            (
                binary(b"\x21\x11\0\x0f\xc0\0\x02\x01\x0a\0\0\x01\0\x01\0\x50\x04\0\0"),
                "192.0.2.1",
            ),
            (binary(b"\x20\0\0\0"), "none"),
        ] {
            assert_eq!(
                take(&bytes),
                (Header::Complete(client.parse().ok()), &b"GET"[..])
            );
        }
        let endless = [TEXT_START, &[b'x'; 200]].concat();
        for bytes in [
            b"GET / HTTP/1.1\r\n",
            &b"PROXY TCP4 x\r\n"[..],
            &endless,
            &binary(b"\x21\x11\0\0"),
        ] {
            assert_eq!(take(bytes).0, Header::Invalid);
        }
    }
}
