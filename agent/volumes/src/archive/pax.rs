//! PAX records: `<length> <key>=<value>\n`, where the length counts the whole record.

use std::collections::BTreeMap;
use std::str::FromStr;

const XATTR_PREFIX: &[u8] = b"SCHILY.xattr.";
const NANOS: u32 = 1_000_000_000;

#[derive(Default)]
pub struct Records(pub BTreeMap<Vec<u8>, Vec<u8>>);

impl Records {
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(Vec::as_slice)
    }

    pub fn set(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.0.insert(key.into(), value.into());
    }

    pub fn has_prefix(&self, prefix: &str) -> bool {
        self.0.keys().any(|key| key.starts_with(prefix.as_bytes()))
    }

    /// Escapes the name as GNU tar does.
    pub fn set_xattr(&mut self, name: &[u8], value: &[u8]) {
        let mut key = XATTR_PREFIX.to_vec();
        for &byte in name {
            match byte {
                b'%' => key.extend(b"%25"),
                b'=' => key.extend(b"%3D"),
                _ => key.push(byte),
            }
        }
        self.0.insert(key, value.to_vec());
    }

    /// Omits the attributes of macOS, which Linux can't store.
    pub fn xattrs(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.0
            .iter()
            .filter_map(|(key, value)| {
                Some((unescape(key.strip_prefix(XATTR_PREFIX)?), value.clone()))
            })
            .filter(|(name, _)| !name.starts_with(b"com."))
            .collect()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut data = Vec::new();
        for (key, value) in &self.0 {
            let digits = |number: usize| number.ilog10() as usize + 1;
            let rest = key.len() + value.len() + 3;
            let len = (rest + digits(rest + digits(rest))).to_string();
            data.extend([len.as_bytes(), b" ", key, b"=", value, b"\n"].concat());
        }
        data
    }

    /// Adds the records in `data`. Returns `None` if they are malformed.
    pub fn decode(&mut self, mut data: &[u8]) -> Option<()> {
        while !data.is_empty() {
            let space = data.iter().position(|&byte| byte == b' ')?;
            let len = number(&data[..space])?;
            let record = data.get(space + 1..len)?.strip_suffix(b"\n")?;
            let equals = record.iter().position(|&byte| byte == b'=')?;
            self.0
                .insert(record[..equals].to_vec(), record[equals + 1..].to_vec());
            data = &data[len..];
        }
        Some(())
    }
}

fn unescape(mut key: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    loop {
        let (byte, rest) = match key {
            [b'%', b'2', b'5', rest @ ..] => (b'%', rest),
            [b'%', b'3', b'D', rest @ ..] => (b'=', rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return name,
        };
        name.push(byte);
        key = rest;
    }
}

pub fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

pub fn format_time((seconds, nanos): (i64, u32)) -> String {
    if seconds < 0 && nanos > 0 {
        return format!("-{}.{:09}", -(seconds + 1), NANOS - nanos);
    }
    format!("{seconds}.{nanos:09}")
}

pub fn parse_time(text: &[u8]) -> Option<(i64, u32)> {
    let text = str::from_utf8(text).ok()?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let seconds: i64 = whole.parse().ok()?;
    let nanos = format!("{fraction:0<9.9}").parse().ok()?;
    if text.starts_with('-') && nanos > 0 {
        return Some((seconds.checked_sub(1)?, NANOS - nanos));
    }
    Some((seconds, nanos))
}
