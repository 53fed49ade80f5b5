//! Messages of the Graylog Extended Log Format 1.1, without compression.

use super::log_forwarder::OutputLine;
use crate::log_output::{Gelf, SyslogAddress};
use serde_json::{Map, Value};
use std::hash::{BuildHasher, RandomState};

/// Bytes of a message in one datagram. With its headers, that fits into a packet of 1500 bytes.
const CHUNK_LEN: usize = 1408;
/// First bytes of a chunk.
const CHUNK_MAGIC: [u8; 2] = [0x1e, 0x0f];
/// Maximum number of chunks of one message. A line of 16 KiB needs at most 70.
const CHUNKS_MAX: u8 = 128;

/// Returns the datagrams or the bytes of the stream for a line. Receivers refuse an empty message, so it is left out.
pub(super) fn packets(gelf: &Gelf, line: &OutputLine<'_>) -> Vec<Vec<u8>> {
    if line.bytes.is_empty() {
        return Vec::new();
    }
    let own = gelf.fields.iter();
    let mut fields: Map<String, Value> = own
        .map(|(name, value)| (name.clone(), value.as_str().into()))
        .collect();
    let standard = [
        ("version", "1.1".into()),
        ("short_message", String::from_utf8_lossy(line.bytes).into()),
        (
            "timestamp",
            Value::from(line.at.as_millisecond() as f64 / 1000.0),
        ),
        // Syslog's severities error and informational.
        ("level", if line.is_stderr { 3 } else { 6 }.into()),
    ];
    fields.extend(standard.map(|(name, value)| (name.to_owned(), value)));
    let mut message = Value::Object(fields).to_string().into_bytes();
    if !matches!(gelf.address, SyslogAddress::Udp(_)) {
        message.push(0);
        return vec![message];
    }
    if message.len() <= CHUNK_LEN {
        return vec![message];
    }
    let count = u8::try_from(message.len().div_ceil(CHUNK_LEN)).ok();
    let Some(count) = count.filter(|count| *count <= CHUNKS_MAX) else {
        return Vec::new();
    };
    let id = RandomState::new().hash_one(line.at).to_be_bytes();
    let chunks = message.chunks(CHUNK_LEN).zip(0..count);
    chunks
        .map(|(chunk, number)| [&CHUNK_MAGIC[..], &id, &[number, count], chunk].concat())
        .collect()
}
