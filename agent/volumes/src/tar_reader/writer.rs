//! Encodes the headers of tar archives, in the format PAX.

use tar::{EntryType, Header};

use super::{Entry, Kind};

/// End of an archive.
pub const TAR_END: &[u8] = &[0; 1024];
/// Size of a header's fields for the path and the link target, in bytes.
const NAME_BYTES: usize = 100;

/// Returns the zeros that follow `size` bytes of data.
pub fn padding(size: u64) -> &'static [u8] {
    &TAR_END[..(size.wrapping_neg() % 512) as usize]
}

impl Entry {
    /// Returns the entry of a regular file of root, dated 1970.
    pub fn file(path: &[u8], size: u64) -> Self {
        Self {
            path: path.to_vec(),
            target: Vec::new(),
            kind: Kind::File,
            mode: 0o644,
            uid: 0,
            gid: 0,
            size,
            mtime: (0, 0),
            device: (0, 0),
            xattrs: Vec::new(),
        }
    }

    /// Returns the blocks that precede the entry's data. Times are cut to seconds.
    pub fn encode(&self) -> Vec<u8> {
        let mut records = Vec::new();
        for (key, name) in [("path", &self.path), ("linkpath", &self.target)] {
            if name.len() > NAME_BYTES {
                records.extend(pax_record(key.as_bytes(), name));
            }
        }
        for (name, value) in &self.xattrs {
            records.extend(pax_record(&[b"SCHILY.xattr.", &name[..]].concat(), value));
        }
        let header = self.header(match self.kind {
            Kind::File => EntryType::Regular,
            Kind::Directory => EntryType::Directory,
            Kind::Symlink => EntryType::Symlink,
            Kind::HardLink => EntryType::Link,
            Kind::CharDevice => EntryType::Char,
            Kind::BlockDevice => EntryType::Block,
            Kind::Fifo => EntryType::Fifo,
        });
        if records.is_empty() {
            return header.as_bytes().to_vec();
        }
        let size = records.len() as u64;
        let extended = Self::file(b"PaxHeader", size).header(EntryType::XHeader);
        [
            extended.as_bytes(),
            &records[..],
            padding(size),
            header.as_bytes(),
        ]
        .concat()
    }

    fn header(&self, kind: EntryType) -> Header {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(self.mode);
        header.set_uid(self.uid.into());
        header.set_gid(self.gid.into());
        header.set_size(self.size);
        header.set_mtime(self.mtime.0.try_into().unwrap_or(0));
        if let Some(fields) = header.as_ustar_mut() {
            fields.set_device_major(self.device.0);
            fields.set_device_minor(self.device.1);
            for (field, name) in [
                (&mut fields.name, &self.path),
                (&mut fields.linkname, &self.target),
            ] {
                let length = name.len().min(NAME_BYTES);
                field[..length].copy_from_slice(&name[..length]);
            }
        }
        header.set_cksum();
        header
    }
}

/// Returns `LENGTH KEY=VALUE\n`. The length includes its own digits.
fn pax_record(key: &[u8], value: &[u8]) -> Vec<u8> {
    let digits = |n: usize| n.to_string().len();
    let rest = key.len() + value.len() + 3;
    let length = rest + digits(rest + digits(rest));
    [format!("{length} ").as_bytes(), key, b"=", value, b"\n"].concat()
}
