//! Messages of Fluentd's forward protocol: a MessagePack array of tag, time and record.

use super::log_forwarder::OutputLine;
use crate::log_output::Fluentd;

/// MessagePack's first bytes of an array of three values, and of a number, a map and a string with 32 bits for value or length.
const ARRAY_OF_3: u8 = 0x93;
const UINT_32: u8 = 0xce;
const MAP_32: u8 = 0xdf;
const STR_32: u8 = 0xdb;
/// Header of Fluentd's `EventTime`: the extension 0 with 8 bytes.
const EVENT_TIME: [u8; 2] = [0xd7, 0];

/// Returns the message for a line, with the fields of Docker's driver.
pub(super) fn message(fluentd: &Fluentd, line: &OutputLine<'_>) -> Vec<u8> {
    let text = String::from_utf8_lossy(line.bytes);
    let own = fluentd.fields.iter();
    let mut record: Vec<(&str, &str)> = own.map(|(name, value)| (&**name, &**value)).collect();
    record.push(("source", if line.is_stderr { "stderr" } else { "stdout" }));
    record.push(("log", &text));
    if !line.is_whole {
        record.push(("partial_message", "true"));
    }
    let mut out = vec![ARRAY_OF_3];
    add_text(&mut out, &fluentd.tag);
    let seconds = u32::try_from(line.at.as_second()).unwrap_or(0);
    if fluentd.precise_time {
        out.extend(EVENT_TIME);
        out.extend(seconds.to_be_bytes());
        out.extend(line.at.subsec_nanosecond().to_be_bytes());
    } else {
        out.push(UINT_32);
        out.extend(seconds.to_be_bytes());
    }
    add_header(&mut out, MAP_32, record.len());
    for (name, value) in record {
        add_text(&mut out, name);
        add_text(&mut out, value);
    }
    out
}

fn add_header(out: &mut Vec<u8>, kind: u8, len: usize) {
    out.push(kind);
    out.extend(u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
}

fn add_text(out: &mut Vec<u8>, text: &str) {
    add_header(out, STR_32, text.len());
    out.extend(text.as_bytes());
}
