//! A ring of the latest requests. Once it is full, a record reuses the memory of the one it replaces.

use crate::{Failure, lock};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, net::IpAddr, sync::Mutex};

/// Longest text in a record. Longer ones are cut.
const TEXT_BYTES_MAX: usize = 256;

/// A request that has ended. Its query and headers may contain secrets, and are not recorded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// Counts from 1. A gap shows that records were overwritten.
    pub number: u64,
    /// End of the request, in milliseconds since 1970.
    pub time_ms: u64,
    pub duration_us: u64,
    /// Absent if a trusted proxy has named no valid address.
    pub client: Option<IpAddr>,
    pub method: String,
    /// Text of the request.
    pub host: String,
    /// Text of the request, with `?` for control characters.
    pub path: String,
    /// URL of the route; empty without one.
    pub route: String,
    pub service: String,
    /// Id of the last back end that was tried; empty without one.
    pub backend: String,
    pub status: u16,
    /// Also set if the response was cut off behind its status.
    pub failure: Option<Failure>,
    pub request_bytes: u64,
    pub response_bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Records {
    ring: Mutex<VecDeque<Record>>,
    capacity: usize,
}

impl Records {
    pub fn new(capacity: usize) -> Self {
        let ring = Mutex::default();
        Self { ring, capacity }
    }

    /// Adds a record. `fill` sets all fields but the number.
    pub fn push(&self, fill: impl FnOnce(&mut Record)) {
        if self.capacity == 0 {
            return;
        }
        let mut ring = lock(&self.ring);
        let number = ring.back().map_or(1, |last| last.number + 1);
        let is_full = ring.len() >= self.capacity;
        let mut record = ring.pop_front_if(|_| is_full).unwrap_or_default();
        record.number = number;
        fill(&mut record);
        ring.push_back(record);
    }

    pub fn after(&self, number: u64) -> Vec<Record> {
        let ring = lock(&self.ring);
        let start = ring.partition_point(|record| record.number <= number);
        ring.range(start..).cloned().collect()
    }
}

/// Replaces a text of a record.
pub(crate) fn set_text(field: &mut String, text: &str) {
    let text = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
    field.clear();
    match text.bytes().all(|b| b.is_ascii_graphic()) {
        true => field.push_str(text),
        // Control characters would reach the terminal of a reader.
        false => field.extend(text.chars().map(|c| if c.is_control() { '?' } else { c })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ring_keeps_the_latest_records() {
        let records = Records::new(3);
        (0..5).for_each(|_| records.push(|_| {}));
        let numbers = |after| Vec::from_iter(records.after(after).iter().map(|r| r.number));
        assert_eq!(numbers(0), [3, 4, 5]);
        assert_eq!(numbers(4), [5]);
        assert!(numbers(9).is_empty());
    }

    #[test]
    fn texts_are_short_and_printable() {
        let mut field = String::from("old");
        set_text(&mut field, &format!("/\u{9b}{}", "ä".repeat(200)));
        assert_eq!(field, format!("/?{}", "ä".repeat(126)));
    }
}
