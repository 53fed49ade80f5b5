//! Finds the position in the log at which a database had the commits up to some time. Pure.
//!
//! That is the end of the last such commit. PostgreSQL's own `recovery_target_time` continues up to the next commit, and so
//! replays a `DROP DATABASE` whose commit it leaves out.

use super::number;

const PAGE_BYTES: u64 = 8_192;
/// Lengths of a page's header, and of the first one in a segment.
const HEADER_BYTES: u64 = 24;
const LONG_HEADER_BYTES: u64 = 40;
const RECORD_HEADER_BYTES: usize = 24;
/// Number of a record's first bytes, which contain the time of a commit.
const HEAD_BYTES: usize = 48;
/// A piece may have commits from after its time, as when the server was frozen while it reported its position.
const ARCHIVE_LAG_MS: i64 = 120_000;
/// PostgreSQL counts microseconds from the year 2000.
const EPOCH_US: i64 = 946_684_800_000_000;

/// Returns true if bytes from a position contain a page of another position, as a reused segment file does.
pub fn has_foreign_page(start: u64, bytes: &[u8]) -> bool {
    let pages = start.next_multiple_of(PAGE_BYTES)..start + bytes.len() as u64;
    pages
        .step_by(PAGE_BYTES as usize)
        .any(|page| ![0, page].contains(&number(bytes, (page - start) as usize + 8, 8)))
}

/// Reads the log from the start of a record on.
#[derive(Debug, Default)]
pub struct Commits {
    until_us: i64,
    segment_bytes: u64,
    /// Position of the next byte.
    pub position: u64,
    /// The bytes up to this position are padding.
    padded_to: u64,
    page_header: Vec<u8>,
    head: Vec<u8>,
    /// Number of the present record's bytes that were read.
    record_bytes: u64,
    /// End of the last commit up to the time.
    pub cut: u64,
    /// Time of that commit in milliseconds since the epoch.
    pub last_at: i64,
    /// End of the first later commit. Nothing after it is read.
    pub later: Option<u64>,
    /// Time of that commit in milliseconds since the epoch; 0 without one.
    pub later_at: i64,
    /// Time at which the next bytes were archived, if that is known. It replaces a commit's time that is much later.
    pub archived_at: Option<i64>,
    /// The last commit that was read has had such a time.
    pub is_misdated: bool,
}

impl Commits {
    pub fn new(start: u64, segment_bytes: u64, until_ms: i64) -> Self {
        Self {
            until_us: until_ms.saturating_mul(1_000),
            segment_bytes,
            position: start,
            cut: start,
            ..Self::default()
        }
    }

    /// Reads the next bytes. Returns false if they are no valid log.
    pub fn read(&mut self, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() && self.later.is_none() {
            let (offset, page) = (
                self.position % PAGE_BYTES,
                self.position / PAGE_BYTES * PAGE_BYTES,
            );
            let header_bytes = if page.is_multiple_of(self.segment_bytes) {
                LONG_HEADER_BYTES
            } else {
                HEADER_BYTES
            };
            if self.position < self.padded_to {
                self.take(&mut bytes, self.padded_to - self.position);
            } else if offset < header_bytes {
                let part = self.take(&mut bytes, header_bytes - offset);
                self.page_header.extend_from_slice(part);
                if self.position == page + header_bytes && !self.begin_page(page) {
                    return false;
                }
            } else {
                // A record begins with its length.
                let length = if self.head.len() < 4 {
                    4
                } else {
                    number(&self.head, 0, 4)
                };
                let part = self.take(
                    &mut bytes,
                    (length - self.record_bytes).min(PAGE_BYTES - offset),
                );
                self.head
                    .extend_from_slice(&part[..part.len().min(HEAD_BYTES - self.head.len())]);
                self.record_bytes += part.len() as u64;
                match self.record_bytes {
                    4 if number(&self.head, 0, 4) < RECORD_HEADER_BYTES as u64 => return false,
                    5.. if self.record_bytes == length => self.end_record(),
                    _ => {}
                }
            }
        }
        true
    }

    fn take<'b>(&mut self, bytes: &mut &'b [u8], most: u64) -> &'b [u8] {
        let (part, rest) = bytes.split_at(bytes.len().min(most as usize));
        *bytes = rest;
        self.position += part.len() as u64;
        part
    }

    fn begin_page(&mut self, page: u64) -> bool {
        let continues = number(&self.page_header, 2, 2) & 1 == 1;
        let is_valid =
            number(&self.page_header, 8, 8) == page && (self.record_bytes > 0 || !continues);
        // A server that crashes within a record begins a new one on the next page.
        if !continues {
            self.head.clear();
            self.record_bytes = 0;
        }
        self.page_header.clear();
        is_valid
    }

    fn end_record(&mut self) {
        let (kind, manager) = (self.head[16] & 0xf0, self.head[17]);
        let is_switch = (manager, kind) == (0, 0x40);
        self.padded_to =
            self.position
                .next_multiple_of(if is_switch { self.segment_bytes } else { 8 });
        // `COMMIT` and `COMMIT PREPARED`.
        if manager == 1 && matches!(kind & 0x70, 0x00 | 0x30) {
            let dated_us = commit_time_us(&self.head);
            let corrected = self
                .archived_at
                .filter(|at| dated_us / 1_000 > at.saturating_add(ARCHIVE_LAG_MS));
            self.is_misdated = corrected.is_some();
            match corrected.map_or(dated_us, |at| at.saturating_mul(1_000)) {
                at_us if at_us > self.until_us => {
                    self.later = Some(self.position);
                    self.later_at = at_us / 1_000;
                }
                at_us => (self.cut, self.last_at) = (self.position, at_us / 1_000),
            }
        }
        self.head.clear();
        self.record_bytes = 0;
    }
}

fn commit_time_us(head: &[u8]) -> i64 {
    let mut offset = RECORD_HEADER_BYTES;
    // An origin and a transaction may precede the short or long length of the data, which begins with the time.
    let data = loop {
        match head.get(offset) {
            Some(253) => offset += 3,
            Some(252) => offset += 5,
            Some(255) => break offset + 2,
            _ => break offset + 5,
        }
    };
    number(head, data, 8).cast_signed().saturating_add(EPOCH_US)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 4 * PAGE_BYTES;

    /// A log from position 0 on.
    #[derive(Default)]
    struct Written(Vec<u8>);

    impl Written {
        /// Appends a record whose data begins with a time, and returns its end.
        fn record(&mut self, (manager, kind): (u8, u8), at_ms: i64, length: u32) -> u64 {
            let mut record = vec![7; length as usize];
            record[..4].copy_from_slice(&length.to_le_bytes());
            (record[16], record[17], record[24], record[27]) = (kind, manager, 253, 255);
            record[29..37].copy_from_slice(&(at_ms * 1_000 - EPOCH_US).to_le_bytes());
            self.0.resize(self.0.len().next_multiple_of(8), 0);
            for (index, byte) in record.into_iter().enumerate() {
                let position = self.0.len() as u64;
                if position.is_multiple_of(PAGE_BYTES) {
                    let mut header = vec![
                        0;
                        if position.is_multiple_of(SEGMENT) {
                            40
                        } else {
                            24
                        }
                    ];
                    header[2] = u8::from(index > 0);
                    header[8..16].copy_from_slice(&position.to_le_bytes());
                    self.0.extend(header);
                }
                self.0.push(byte);
            }
            self.0.len() as u64
        }

        fn cut(&self, until_ms: i64, chunk_bytes: usize) -> Option<(u64, Option<u64>)> {
            let mut commits = Commits::new(40, SEGMENT, until_ms);
            let is_valid = self.0[40..]
                .chunks(chunk_bytes)
                .all(|chunk| commits.read(chunk));
            is_valid.then_some((commits.cut, commits.later))
        }
    }

    #[test]
    fn the_cut_follows_the_last_commit_wherever_pages_and_reads_end() {
        for filler in (8_080..8_170).step_by(5) {
            let mut log = Written::default();
            log.record((10, 0), 99, filler);
            let first = log.record((1, 0x80), 10, 46);
            log.record((1, 0x20), 99, 46);
            log.record((0, 0x40), 99, 40);
            log.0.resize(SEGMENT as usize, 0);
            let prepared = log.record((1, 0x30), 20, 20_000);
            log.record((1, 0), 99, 20_000);
            // A crash cuts that commit off.
            log.0.truncate(2 * SEGMENT as usize);
            let last = log.record((1, 0), 30, 41);
            for chunk_bytes in [3, 8_192, 1 << 20] {
                assert_eq!(log.cut(9, chunk_bytes), Some((40, Some(first))));
                assert_eq!(log.cut(10, chunk_bytes), Some((first, Some(prepared))));
                assert_eq!(log.cut(29, chunk_bytes), Some((prepared, Some(last))));
                assert_eq!(log.cut(i64::MAX, chunk_bytes), Some((last, None)));
            }
        }
    }

    #[test]
    fn a_page_of_zeros_or_of_another_position_is_refused() {
        let mut log = Written::default();
        log.record((1, 0), 10, 20_000);
        assert!(!has_foreign_page(40, &log.0[40..]));
        log.0[8_192 + 10] = 1;
        assert!(has_foreign_page(40, &log.0[40..]));
        assert_eq!(log.cut(10, 100), None);
        log.0[8_192..16_384].fill(0);
        assert_eq!(log.cut(10, 100), None);
    }
}
