//! Decompresses gzip and zstd. The first bytes of the data determine the format.

use std::io::{self, BufReader, Read};

use crate::error::Error;
use crate::fault::Fault;

const BUFFER_BYTES: usize = 32 << 10;

/// Returns the decompressed data. Ignores media types and file names, because some image builders write wrong ones.
pub fn decompress<'a>(reader: impl Read + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
    let (format, whole) = sniff(reader)?;
    format.decoder(whole)
}

/// Format of a file, by its first bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Gzip,
    Zstd,
    Tar,
    /// Anything else, which includes empty tar archives and those of the oldest format.
    Unknown,
}

/// Returns the format of the data, and a reader of all of it.
pub(crate) fn sniff<R: Read>(mut reader: R) -> io::Result<(Format, impl Read + use<R>)> {
    const TAR_MAGIC: std::ops::Range<usize> = 257..262;
    let mut head = Vec::with_capacity(TAR_MAGIC.end);
    reader
        .by_ref()
        .take(TAR_MAGIC.end as u64)
        .read_to_end(&mut head)?;
    let format = match head.as_slice() {
        [0x1f, 0x8b, ..] => Format::Gzip,
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Format::Zstd,
        // JSON may have the same word there, but no zero bytes.
        _ if head.get(TAR_MAGIC) == Some(b"ustar") && head.contains(&0) => Format::Tar,
        _ => Format::Unknown,
    };
    Ok((format, io::Cursor::new(head).chain(reader)))
}

impl Format {
    pub(crate) fn is_compressed(self) -> bool {
        matches!(self, Self::Gzip | Self::Zstd)
    }

    pub(crate) fn decoder<'a>(
        self,
        reader: impl Read + Send + 'a,
    ) -> io::Result<Box<dyn Read + Send + 'a>> {
        let reader = BufReader::with_capacity(BUFFER_BYTES, reader);
        Ok(match self {
            Self::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(reader)),
            Self::Zstd => Box::new(zstd::Decoder::with_buffer(reader)?),
            Self::Tar | Self::Unknown => Box::new(reader),
        })
    }
}

/// Returns the error for a failed read of the archive `object`.
pub(crate) fn read_error(object: &str, error: io::Error) -> Error {
    if let Some(volume_data::AlmostFull(dir)) = error.get_ref().and_then(|it| it.downcast_ref()) {
        return Error::io("write", dir)(nix::errno::Errno::ENOSPC.into());
    }
    match fault_of(&error) {
        Some(fault) => Error::invalid(object, fault),
        None => Error::io("read", object.as_ref())(error),
    }
}

/// Returns the defect of the data that a failed read reports, or `None` if the system failed.
pub(crate) fn fault_of(error: &io::Error) -> Option<Fault> {
    if let Some(fault) = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Fault>())
    {
        return Some(fault.clone());
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Some(Fault::Truncated),
        _ if error.raw_os_error().is_some() => None,
        // Decompressors report damaged data under several kinds, always without an errno.
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput | io::ErrorKind::Other => {
            Some(match error.to_string() {
                text if text.contains("incomplete frame") => Fault::Truncated,
                text => Fault::Corrupt(text),
            })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn gz(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        decompress(bytes)?.read_to_end(&mut out)?;
        Ok(out)
    }

    #[test]
    fn all_formats_are_decompressed() {
        let data = vec![7_u8; 100_000];
        assert_eq!(read(&data).unwrap(), data);
        assert_eq!(read(&gz(&data)).unwrap(), data);
        assert_eq!(
            read(&zstd::encode_all(&data[..], 1).unwrap()).unwrap(),
            data
        );
        assert_eq!(read(&[gz(b"a"), gz(b"b")].concat()).unwrap(), b"ab");
        assert_eq!(read(b"").unwrap(), b"");
        assert_eq!(read(b"abc").unwrap(), b"abc");
    }

    #[test]
    fn damaged_data_is_reported() {
        let data: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
        let mut bent = gz(&data);
        let middle = bent.len() / 2;
        bent[middle..middle + 50].fill(0xff);
        let fault = read(&bent).err().and_then(|error| fault_of(&error));
        assert!(
            matches!(fault, Some(Fault::Corrupt(_) | Fault::Truncated)),
            "{fault:?}"
        );
        for packed in [gz(&data), zstd::encode_all(&data[..], 1).unwrap()] {
            let fault = read(&packed[..packed.len() / 2])
                .err()
                .and_then(|error| fault_of(&error));
            assert_eq!(fault, Some(Fault::Truncated));
        }
    }
}
