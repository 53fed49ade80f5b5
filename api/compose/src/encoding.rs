//! Decodes text files as editors and shells save them: UTF-8 or UTF-16, with or without a byte-order mark.

/// Text that can't be decoded.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Undecodable {
    /// Line of the first invalid character.
    pub line: u64,
    pub problem: &'static str,
}

/// Cure for an [`Undecodable`] file.
pub(super) const CURE: &str = "save the file as UTF-8";

/// Returns the text of a file, without its byte-order mark.
pub(super) fn decode(bytes: &[u8]) -> Result<String, Undecodable> {
    match bytes {
        [0xEF, 0xBB, 0xBF, text @ ..] => utf8(text),
        // The mark of UTF-32 begins like that of UTF-16.
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => Err(Undecodable {
            line: 1,
            problem: "the text is encoded in UTF-32",
        }),
        [0xFF, 0xFE, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xFE, 0xFF, text @ ..] => utf16(text, u16::from_be_bytes),
        // Without a mark: an ASCII character, which a Compose file begins with, has one zero byte.
        [1..=255, 0, _, _, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=255, _, _, ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, Undecodable> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => {
            let valid = bytes.get(..error.valid_up_to()).unwrap_or_default();
            Err(Undecodable {
                line: line_after(valid.iter().filter(|byte| **byte == b'\n').count()),
                problem: "the text is not UTF-8",
            })
        }
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Undecodable> {
    let (units, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(units.len());
    let decoded = char::decode_utf16(units.iter().map(|pair| unit(*pair)));
    for character in decoded {
        match character {
            Ok(character) => text.push(character),
            Err(_) => return Err(broken_utf16(&text)),
        }
    }
    match rest {
        [] => Ok(text),
        _ => Err(broken_utf16(&text)),
    }
}

fn broken_utf16(before: &str) -> Undecodable {
    Undecodable {
        line: line_after(before.matches('\n').count()),
        problem: "the text is not valid UTF-16",
    }
}

fn line_after(breaks: usize) -> u64 {
    u64::try_from(breaks).unwrap_or(u64::MAX).saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_common_editors_and_shells_are_decoded() {
        let text = "a: ü€😀\r\nb: 1\n";
        let units = || text.encode_utf16();
        let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            [b"\xFF\xFE", little.as_slice()].concat(),
            [b"\xFE\xFF", big.as_slice()].concat(),
            little,
            big,
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
        for short in ["", "a", "ab", "ü"] {
            assert_eq!(decode(short.as_bytes()).as_deref(), Ok(short));
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_line() {
        for (bytes, line, problem) in [
            (&b"a: 1\nb: gr\xFC\xDF\n"[..], 2, "the text is not UTF-8"),
            (b"\xFF\xFE\0\0a\0\0\0", 1, "the text is encoded in UTF-32"),
            (
                b"\xFF\xFEa\0\n\0\x00\xD8",
                2,
                "the text is not valid UTF-16",
            ),
            (b"\xFF\xFEa\0b", 1, "the text is not valid UTF-16"),
        ] {
            assert_eq!(decode(bytes), Err(Undecodable { line, problem }));
        }
    }
}
