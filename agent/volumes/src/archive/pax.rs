//! PAX records: `<length> <key>=<value>\n`, where the length counts the whole record.

use std::collections::BTreeMap;

const XATTR_PREFIX: &[u8] = b"SCHILY.xattr.";
const NANOS: u32 = 1_000_000_000;

#[derive(Default)]
pub struct Records(pub BTreeMap<Vec<u8>, Vec<u8>>);

impl Records {
    pub fn set(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.0.insert(key.into(), value.into());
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
}

/// Returns the name of an attribute in a key.
pub fn unescape(mut key: &[u8]) -> Vec<u8> {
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

pub fn format_time((seconds, nanos): (i64, u32)) -> String {
    if seconds < 0 && nanos > 0 {
        return format!("-{}.{:09}", -(seconds + 1), NANOS - nanos);
    }
    format!("{seconds}.{nanos:09}")
}
