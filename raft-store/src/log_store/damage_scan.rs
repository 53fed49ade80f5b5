//! Finds damage in sled's files without sled.
//!
//! sled drops messages with a wrong checksum without reporting where they were, and overwrites them as it opens. So the
//! files are scanned before. A position found here need not be damage, because reused space holds halves of old
//! messages. It is reported only once something is known to be missing.
//!
//! The file `db` consists of segments of 512 KiB. A segment is a header (`checksum, log sequence number of its first
//! byte, another number`) and messages. A message is `checksum, kind, length, segment number, page id, body`; its
//! numbers have a variable length.

use crate::disk::{damaged, path_error};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const SEGMENT: usize = 512 * 1024;
const SEGMENT_HEADER: usize = 20;
/// No message begins closer to a segment's end than this.
const MESSAGE_HEADER_MAX: usize = 32;
/// Kind of the message after which the rest of its segment is unused.
const CAP: u8 = 2;
/// Most positions listed in an error.
const LISTED: usize = 8;

/// Returns the first unreadable position of each segment, in bytes from the file's beginning. A missing file has none.
pub(super) fn scan(path: &Path) -> io::Result<Vec<u64>> {
    let mut found = Vec::new();
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
        Err(error) => return Err(path_error(error, "open", path)),
    };
    let mut segment = Vec::with_capacity(SEGMENT);
    for number in 0_u64.. {
        segment.clear();
        let read = (&mut file).take(SEGMENT as u64).read_to_end(&mut segment);
        let read = read.map_err(|error| {
            let at = number * SEGMENT as u64 + segment.len() as u64;
            path_error(error, &format!("read byte {at} of"), path)
        })?;
        if read == 0 {
            break;
        }
        let at = first_unreadable(&segment).map(|at| number * SEGMENT as u64 + at as u64);
        found.extend(at);
    }
    Ok(found)
}

/// Checks sled's page table: `table, its length, its checksum`. sled writes it when it opens, and later refuses a
/// damaged one without naming the file.
pub(super) fn check_page_table(path: &Path) -> io::Result<()> {
    let bytes = std::fs::read(path).map_err(|e| path_error(e, "read", path))?;
    let what = format!("the log's page table {}", path.display());
    let (rest, checksum) = bytes
        .split_last_chunk()
        .ok_or_else(|| damaged(&what, "it is cut short"))?;
    match rest.split_last_chunk::<8>() {
        Some((table, _)) if crc32fast::hash(table) == u32::from_le_bytes(*checksum) => Ok(()),
        _ => Err(damaged(&what, "its checksum doesn't match")),
    }
}

/// Checks sled's settings: `settings, their checksum`. sled would read a damaged file as far as it can. A missing file
/// is fine.
pub(super) fn check_settings(path: &Path) -> io::Result<()> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|e| path_error(e, "read", path))?,
    };
    match bytes.split_last_chunk() {
        Some((body, checksum)) if crc32fast::hash(body) == u32::from_le_bytes(*checksum) => Ok(()),
        _ => Err(damaged(
            &format!("the log's settings {}", path.display()),
            "their checksum doesn't match",
        )),
    }
}

/// Describes the positions found by [`scan`], as the end of an error message.
pub(super) fn describe(path: &Path, found: &[u64]) -> String {
    if found.is_empty() {
        return String::new();
    }
    let listed: Vec<String> = found.iter().take(LISTED).map(u64::to_string).collect();
    let more = if found.len() > LISTED {
        " and more"
    } else {
        ""
    };
    format!(
        "; {} can't be read at byte {}{more}",
        path.display(),
        listed.join(", ")
    )
}

/// Reads a little-endian `u32`.
fn word(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (word, rest) = bytes.split_first_chunk()?;
    Some((u32::from_le_bytes(*word), rest))
}

/// Reads a number in sled's variable-length encoding.
fn number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (first, rest) = bytes.split_first()?;
    let first = u64::from(*first);
    match first {
        0..=240 => Some((first, rest)),
        241..=248 => {
            let (low, rest) = rest.split_first()?;
            Some((240 + 256 * (first - 241) + u64::from(*low), rest))
        }
        249 => {
            let ([high, low], rest) = rest.split_first_chunk()?;
            Some((2288 + 256 * u64::from(*high) + u64::from(*low), rest))
        }
        _ => {
            let count = usize::try_from(first - 247).ok()?;
            let (bytes, rest) = rest.split_at_checked(count)?;
            let mut whole = [0; 8];
            whole.get_mut(..count)?.copy_from_slice(bytes);
            Some((u64::from_le_bytes(whole), rest))
        }
    }
}

/// Returns the length and the kind of the message that begins here, if it is whole and belongs to this segment.
fn message(bytes: &[u8], segment_number: u64) -> Option<(usize, u8)> {
    let (checksum, rest) = word(bytes)?;
    let (kind, rest) = rest.split_first()?;
    let (length, rest) = number(rest)?;
    let (segment, rest) = number(rest)?;
    let (_, rest) = number(rest)?;
    let head = bytes.len() - rest.len();
    let body = rest.get(..usize::try_from(length).ok()?)?;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(body);
    hasher.update(bytes.get(4..head)?);
    let is_whole =
        hasher.finalize() ^ u32::MAX == checksum && *kind != 0 && segment == segment_number;
    is_whole.then_some((head + body.len(), *kind))
}

/// Returns the position in a segment of the first thing that is neither a message nor the unwritten rest.
fn first_unreadable(segment: &[u8]) -> Option<usize> {
    // Comparing blocks is much faster than testing each byte.
    static ZEROS: [u8; 4096] = [0; 4096];
    let blank = |from: usize| {
        segment
            .get(from..)
            .is_none_or(|rest| rest.chunks(ZEROS.len()).all(|part| ZEROS.starts_with(part)))
    };
    if blank(0) {
        return None;
    }
    let head = segment.get(..SEGMENT_HEADER).and_then(|head| {
        let (checksum, rest) = word(head)?;
        let first = i64::from_le_bytes(*rest.first_chunk()?) ^ i64::MAX;
        (crc32fast::hash(rest) ^ u32::MAX == checksum).then_some(first)
    });
    let Some(first) = head.and_then(|first| u64::try_from(first).ok()) else {
        return Some(0);
    };
    let mut at = SEGMENT_HEADER;
    while at + MESSAGE_HEADER_MAX <= SEGMENT && !blank(at) {
        match segment
            .get(at..)
            .and_then(|rest| message(rest, first / SEGMENT as u64))
        {
            Some((_, CAP)) => return None,
            Some((length, _)) => at += length,
            None => return Some(at),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleds_file_is_readable_and_a_flipped_byte_is_located() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        {
            let db = sled::open(dir.path()).unwrap();
            for n in 0..900_u32 {
                db.insert(n.to_be_bytes(), vec![7; 900]).unwrap();
            }
            db.flush().unwrap();
        }
        assert_eq!(scan(&path).unwrap(), Vec::<u64>::new());
        let whole = std::fs::read(&path).unwrap();
        assert!(whole.len() > 2 * SEGMENT, "more than one segment");
        for at in [5, 100_000, SEGMENT + 300_000] {
            let mut bad = whole.clone();
            bad[at] ^= 1;
            std::fs::write(&path, bad).unwrap();
            let found = scan(&path).unwrap();
            // The beginning of the message or of the segment.
            let [position] = found[..] else {
                panic!("{found:?}")
            };
            let position = usize::try_from(position).unwrap();
            assert!(
                position <= at && at - position < 32 << 10,
                "{position} for {at}"
            );
        }
    }

    #[test]
    fn random_bytes_cause_no_panic() {
        for seed in 0..2_000_u64 {
            let bytes: Vec<u8> = (0..90)
                .map(|n: u64| ((seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15 + n) >> 40) as u8)
                .collect();
            let _ = first_unreadable(&bytes);
            let _ = message(&bytes, 0);
        }
    }
}
