//! Backup files, as far as they can be read without the passphrase. `backup.proto` describes the format.

use crate::proto::BackupHeader;
use prost::Message;
use sha2::{Digest, Sha256};

/// First bytes of each backup file.
pub const MAGIC: &[u8; 8] = b"CLSTBKUP";
/// Format version that this release writes, and the latest that it reads.
pub const FORMAT: u8 = 1;
/// Size in bytes of the authentication tag of each encrypted chunk.
pub const TAG: usize = 16;
/// Size in bytes of the checksum at the end.
pub const SUM: usize = 32;
/// Size in bytes of the part before the header: magic bytes, format version and length of the header.
const HEAD: usize = MAGIC.len() + 1 + 4;

/// Error of a file that is not a valid backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    /// The file is not a backup.
    #[error("not a backup of a cluster")]
    NotABackup,
    /// The format is later than [`FORMAT`].
    #[error(
        "the backup has format {0}, but this version only reads up to {FORMAT}; upgrade clusterd and clusterctl"
    )]
    Newer(u8),
    /// The end of the file is missing.
    #[error(
        "the backup is incomplete: it has {has} of {whole} bytes; copy it again or use another backup"
    )]
    Incomplete {
        /// Size of the file in bytes.
        has: u64,
        /// Expected size in bytes.
        whole: u64,
    },
    /// The content has changed.
    #[error(
        "the backup is damaged: its checksum does not match; copy it again or use another backup"
    )]
    Damaged,
}

/// Parts of a backup file whose checksum matches.
#[derive(Debug, Clone)]
pub struct Envelope<'a> {
    /// Header. Only decryption proves that it is authentic.
    pub header: BackupHeader,
    /// Bytes before the encrypted chunks.
    pub head: &'a [u8],
    /// Encrypted chunks.
    pub chunks: &'a [u8],
}

/// Returns the bytes of a backup file before its encrypted chunks.
#[must_use]
pub fn head(header: &BackupHeader) -> Vec<u8> {
    let mut head = MAGIC.to_vec();
    head.push(FORMAT);
    let length = u32::try_from(header.encoded_len()).unwrap_or(u32::MAX);
    head.extend_from_slice(&length.to_be_bytes());
    head.extend_from_slice(&header.encode_to_vec());
    head
}

/// Returns the total size in bytes of the encrypted chunks.
fn chunks_length(header: &BackupHeader) -> Option<u64> {
    let chunk = u64::from(header.chunk_bytes);
    // An empty content has one chunk too.
    let count = header.content_bytes.div_ceil(chunk.max(1)).max(1);
    header
        .content_bytes
        .checked_add(count.checked_mul(TAG as u64)?)
}

impl<'a> Envelope<'a> {
    /// Splits a backup file into its parts.
    ///
    /// # Errors
    /// The file is not a complete backup in a known format.
    pub fn read(file: &'a [u8]) -> Result<Self, EnvelopeError> {
        let start = file.get(..MAGIC.len()).unwrap_or(file);
        if start.is_empty() || !MAGIC.starts_with(start) {
            return Err(EnvelopeError::NotABackup);
        }
        let has = file.len() as u64;
        let short = |whole: usize| EnvelopeError::Incomplete {
            has,
            whole: whole as u64,
        };
        let (beginning, rest) = file.split_at_checked(HEAD).ok_or_else(|| short(HEAD))?;
        let (_, beginning) = beginning.split_at(MAGIC.len());
        match beginning.first() {
            Some(&FORMAT) => {}
            Some(&newer) if newer > FORMAT => return Err(EnvelopeError::Newer(newer)),
            _ => return Err(EnvelopeError::Damaged),
        }
        let length = beginning.last_chunk().map_or(0, |b| u32::from_be_bytes(*b)) as usize;
        let whole_sum = file
            .split_last_chunk::<SUM>()
            .is_some_and(|(before, sum)| Sha256::digest(before).as_slice() == sum);
        let Some(header) = rest.get(..length) else {
            return Err(short(HEAD.saturating_add(length).saturating_add(SUM)));
        };
        let header = BackupHeader::decode(header).map_err(|_| EnvelopeError::Damaged)?;
        let head_length = HEAD + length;
        let chunks = chunks_length(&header).ok_or(EnvelopeError::Damaged)?;
        let whole = chunks.saturating_add((head_length + SUM) as u64);
        if !whole_sum {
            return Err(match whole > has {
                true => EnvelopeError::Incomplete { has, whole },
                false => EnvelopeError::Damaged,
            });
        }
        if whole != has {
            return Err(EnvelopeError::Damaged);
        }
        let (head, rest) = file.split_at(head_length);
        let chunks = rest.get(..rest.len() - SUM).ok_or(EnvelopeError::Damaged)?;
        Ok(Self {
            header,
            head,
            chunks,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> Vec<u8> {
        let header = BackupHeader {
            revision: 7,
            chunk_bytes: 10,
            content_bytes: 25,
            ..BackupHeader::default()
        };
        let mut file = head(&header);
        file.extend_from_slice(&[9; 25 + 3 * TAG]);
        let sum = Sha256::digest(&file);
        file.extend_from_slice(&sum);
        file
    }

    #[test]
    fn every_missing_and_every_changed_byte_is_detected() {
        let whole = file();
        let read = Envelope::read(&whole).unwrap();
        assert_eq!((read.header.revision, read.chunks.len()), (7, 25 + 3 * TAG));
        for cut in 0..whole.len() {
            let error = Envelope::read(&whole[..cut]).unwrap_err();
            match cut {
                0 => assert_eq!(error, EnvelopeError::NotABackup),
                _ => assert!(
                    matches!(error, EnvelopeError::Incomplete { .. }),
                    "{cut}: {error}"
                ),
            }
        }
        for at in 0..whole.len() {
            let mut bad = whole.clone();
            bad[at] ^= 0x40;
            let error = Envelope::read(&bad).unwrap_err();
            match at {
                0..8 => assert_eq!(error, EnvelopeError::NotABackup),
                8 => assert_eq!(error, EnvelopeError::Newer(0x41)),
                _ => assert!(
                    matches!(
                        error,
                        EnvelopeError::Damaged | EnvelopeError::Incomplete { .. }
                    ),
                    "{at}: {error}"
                ),
            }
        }
        let longer = [&whole[..], b"x"].concat();
        assert_eq!(Envelope::read(&longer).unwrap_err(), EnvelopeError::Damaged);
        assert_eq!(
            Envelope::read(b"#!/bin/sh").unwrap_err(),
            EnvelopeError::NotABackup
        );
    }
}
