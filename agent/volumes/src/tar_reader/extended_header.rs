//! Extended headers: PAX records and GNU long names. They replace fields of the entry that follows.

use super::fields::text;
use super::sparse::SparseRecords;

/// Fields from the extended headers of one entry.
#[derive(Default)]
pub(super) struct ExtendedHeader {
    pub(super) path: Option<Vec<u8>>,
    pub(super) target: Option<Vec<u8>>,
    pub(super) size: Option<u64>,
    pub(super) uid: Option<u64>,
    pub(super) gid: Option<u64>,
    pub(super) mtime: Option<(i64, u32)>,
    pub(super) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) sparse: Option<SparseRecords>,
    /// There is an ACL in text form.
    pub(super) has_text_acl: bool,
    /// There is a record other than a comment.
    has_settings: bool,
}

impl ExtendedHeader {
    /// Returns true if PAX records are only comments.
    pub(super) fn is_comment(data: &[u8]) -> bool {
        let mut header = Self::default();
        header.pax(data).is_ok() && !header.has_settings
    }

    /// Adds PAX records: `LENGTH KEY=VALUE\n`, where the length covers the whole record.
    pub(super) fn pax(&mut self, mut data: &[u8]) -> Result<(), String> {
        while !data.is_empty() {
            // Some programs pad the header with zeros.
            if data[0] == 0 {
                return Ok(());
            }
            let bad = || "extended header".to_owned();
            let space = data
                .iter()
                .take(21)
                .position(|byte| *byte == b' ')
                .ok_or_else(bad)?;
            let length: usize = text(&data[..space])
                .and_then(|n| n.parse().ok())
                .ok_or_else(bad)?;
            if length <= space + 1 || length > data.len() || data[length - 1] != b'\n' {
                return Err(bad());
            }
            let record = &data[space + 1..length - 1];
            data = &data[length..];
            let equals = record
                .iter()
                .position(|byte| *byte == b'=')
                .ok_or_else(bad)?;
            self.record(&record[..equals], &record[equals + 1..])?;
        }
        Ok(())
    }

    fn record(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let number = |what: &str| {
            text(value)
                .and_then(|n| n.parse().ok())
                .ok_or_else(|| what.to_owned())
        };
        self.has_settings |= key != b"comment";
        self.has_text_acl |= key.starts_with(b"SCHILY.acl.");
        match key {
            b"path" => self.path = Some(value.to_vec()),
            b"linkpath" => self.target = Some(value.to_vec()),
            b"size" => self.size = Some(number("size")?),
            b"uid" => self.uid = Some(number("uid")?),
            b"gid" => self.gid = Some(number("gid")?),
            b"mtime" => self.mtime = Some(pax_time(value).ok_or("mtime")?),
            _ => {
                if let Some(key) = key.strip_prefix(b"GNU.sparse.") {
                    let sparse = self.sparse.get_or_insert_default();
                    sparse.record(key, value).ok_or("map of a sparse file")?;
                } else if let Some(name) = key.strip_prefix(b"SCHILY.xattr.") {
                    if name.is_empty() || name.contains(&0) {
                        return Err("extended attribute".to_owned());
                    }
                    self.xattrs.push((name.to_vec(), value.to_vec()));
                }
            }
        }
        Ok(())
    }
}

/// Parses a time such as `-12.345` into seconds and nanoseconds, rounded down.
pub(super) fn pax_time(value: &[u8]) -> Option<(i64, u32)> {
    let value = text(value)?;
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    let seconds: i64 = whole.parse().ok()?;
    if !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let digits: String = fraction
        .chars()
        .chain("000000000".chars())
        .take(9)
        .collect();
    let nanos: u32 = digits.parse().ok()?;
    if whole.starts_with('-') && nanos > 0 {
        return Some((seconds.checked_sub(1)?, 1_000_000_000 - nanos));
    }
    Some((seconds, nanos))
}
