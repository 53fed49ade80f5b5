//! Parses values of tar header fields.

/// Parses a number: octal, blank for 0 as many programs write it, or GNU's base 256.
pub(super) fn number(field: &[u8]) -> Option<u64> {
    if let Some((first @ 0x80..=0xbf, rest)) = field.split_first() {
        let fold =
            |value: u64, byte: &u8| value.checked_mul(256).map(|value| value + u64::from(*byte));
        return rest.iter().try_fold(u64::from(first & 0x3f), fold);
    }
    let end = field
        .iter()
        .position(|byte| *byte == 0)
        .unwrap_or(field.len());
    match text(&field[..end])?.trim_matches(' ') {
        "" => Some(0),
        digits => u64::from_str_radix(digits, 8).ok(),
    }
}

/// Parses a time in seconds, which GNU's base 256 may put before 1970.
pub(super) fn time(field: &[u8; 12]) -> Option<i64> {
    match field {
        [0xff, _, _, _, rest @ ..] => Some(i64::from_be_bytes(*rest)),
        _ => number(field)?.try_into().ok(),
    }
}

pub(super) fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

pub(super) fn until_nul(bytes: &[u8]) -> Vec<u8> {
    bytes
        .split(|byte| *byte == 0)
        .next()
        .unwrap_or_default()
        .to_vec()
}
