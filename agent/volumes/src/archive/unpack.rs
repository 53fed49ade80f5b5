//! Extracts an archive.

use std::io::{self, Read};
use std::path::Path;

use super::reader::Reader;
use crate::target::Target;

/// Extracts an archive into the empty folder `dir` and syncs it. The entry `.` describes `dir`.
/// Without root, the files belong to the caller.
///
/// Fails with `InvalidData` if the input is empty, truncated or no tar archive, or has a path that
/// is absolute or contains `..`. A failure leaves the entries extracted so far.
pub fn unpack(mut input: impl Read, dir: &Path) -> io::Result<()> {
    let mut reader = Reader::new(&mut input).writing_to(dir);
    let mut target = Target::open(dir)?;
    while let Some(entry) = reader.next_entry()? {
        if let Some(inode) = target.create(&entry)? {
            while let Some((offset, data)) = reader.next_data()? {
                target.write(&inode, &entry, offset, data)?;
            }
            target.close(inode, &entry)?;
        }
    }
    target.finish()
}
