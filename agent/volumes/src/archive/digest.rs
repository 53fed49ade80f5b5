//! Identifies the content of an archive.

use std::io::{self, Read};

use sha2::{Digest, Sha256};

use super::SECTOR_BYTES;
use super::reader::Reader;

/// Returns 64 hex digits over the names, kinds, owners, modes, link targets, extended attributes
/// and content of the entries, in their order. Ignores times, and treats holes as zeros.
pub fn digest(mut input: impl Read) -> io::Result<String> {
    let mut reader = Reader::new(&mut input);
    let mut hasher = Sha256::new();
    while let Some(mut entry) = reader.next_entry()? {
        entry.attributes.mtime = (0, 0);
        hasher.update(b"e");
        hasher.update(
            bincode::encode_to_vec(entry, bincode::config::standard()).map_err(io::Error::other)?,
        );
        while let Some((start, data)) = reader.next_data()? {
            for (sector, number) in data.chunks(SECTOR_BYTES).zip(start / SECTOR_BYTES as u64..) {
                let (zeros, padding) = [0; SECTOR_BYTES].split_at(sector.len());
                if sector != zeros {
                    for part in [b"d", &number.to_le_bytes()[..], sector, padding] {
                        hasher.update(part);
                    }
                }
            }
        }
    }
    Ok(hasher
        .finalize()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect())
}
