//! Keys that detach a client from a terminal: `ctrl-p,ctrl-q`.

/// Keys for a user who names none.
pub const DEFAULT: &str = "ctrl-p,ctrl-q";

/// Returns the bytes that a terminal sends for the keys: at least one. An empty text stands for [`DEFAULT`].
#[must_use]
pub fn parse(text: &str) -> Option<Vec<u8>> {
    let key = |name: &str| match (
        name.as_bytes(),
        name.strip_prefix("ctrl-").map(str::as_bytes),
    ) {
        ([key], _) => Some(*key),
        (_, Some([key @ (b'@'..=b'_' | b'a'..=b'z')])) => Some(key & 0x1f),
        _ => None,
    };
    let names = if text.is_empty() { DEFAULT } else { text };
    names.split(',').map(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_characters_or_control_keys() {
        assert_eq!(parse(""), Some(vec![0x10, 0x11]));
        assert_eq!(parse("ctrl-@,q,ctrl-A"), Some(vec![0, b'q', 1]));
        for wrong in ["ctrl-", "ctrl-1", "ab", "a,", "é"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
