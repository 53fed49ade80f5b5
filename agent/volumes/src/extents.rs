//! Finds and makes holes in files.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::unistd::{Whence, lseek};

/// Returns the first run of data within `range`. The run is never empty.
pub fn first(file: &File, range: Range<u64>) -> io::Result<Option<Range<u64>>> {
    if range.is_empty() {
        return Ok(None);
    }
    let found = lseek(file, range.start.cast_signed(), Whence::SeekData)
        .and_then(|start| Ok((start as u64, lseek(file, start, Whence::SeekHole)? as u64)));
    match found {
        Ok((start, end)) if start < range.end => Ok(Some(start..end.clamp(start + 1, range.end))),
        Ok(_) | Err(Errno::ENXIO) => Ok(None),
        Err(Errno::EINVAL | Errno::EOPNOTSUPP) => Ok(Some(range)),
        Err(error) => Err(error.into()),
    }
}

/// Turns `range` into a hole, or into zeros if the file system can't punch holes.
pub fn clear(file: &File, mut range: Range<u64>) -> io::Result<()> {
    const ZEROS: &[u8] = &[0; 4096];
    let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    while let Some(Range { start, end }) = first(file, range.clone())? {
        match fallocate(
            file,
            flags,
            start.cast_signed(),
            (end - start).cast_signed(),
        ) {
            Err(Errno::EOPNOTSUPP) => {
                for offset in (start..end).step_by(ZEROS.len()) {
                    file.write_all_at(&ZEROS[..ZEROS.len().min((end - offset) as usize)], offset)?;
                }
            }
            result => result?,
        }
        range.start = end;
    }
    Ok(())
}
