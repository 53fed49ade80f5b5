//! Durations as Go writes them: `90s`, `1m30s`, `1.5h`, `500ms`; also days and weeks, as Compose does.

const UNITS: [(&str, u64); 9] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("d", 86_400_000_000_000),
    ("w", 604_800_000_000_000),
];

/// Returns a duration in milliseconds, rounded up.
#[must_use]
pub fn millis(text: &str) -> Option<u64> {
    Some(nanos(text)?.div_ceil(1_000_000))
}

/// Returns a duration in nanoseconds.
#[must_use]
pub fn nanos(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest.is_empty() {
        return None;
    }
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let number = rest.len()
            - rest
                .trim_start_matches(|c: char| c.is_ascii_digit() || c == '.')
                .len();
        let (digits, after) = rest.split_at(number);
        let unit = after
            .find(|c: char| c.is_ascii_digit() || c == '.')
            .unwrap_or(after.len());
        let (unit, after) = after.split_at(unit);
        let factor = UNITS.iter().find(|(name, _)| *name == unit)?.1;
        total = total.checked_add(part(digits, factor)?)?;
        rest = after;
    }
    Some(total)
}

/// Returns a decimal number of units in nanoseconds, rounded down.
fn part(digits: &str, nanos: u64) -> Option<u64> {
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    let whole: u64 = if whole.is_empty() {
        0
    } else {
        whole.parse().ok()?
    };
    let mut total = whole.checked_mul(nanos)?;
    let mut scale = nanos;
    for digit in fraction.chars() {
        scale /= 10;
        total = total.checked_add(scale * u64::from(digit.to_digit(10)?))?;
    }
    Some(total)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn durations_are_read() {
        for (text, want) in [
            ("5s", Some(5_000)),
            ("1m30s", Some(90_000)),
            ("1.5h", Some(5_400_000)),
            (".5s", Some(500)),
            ("500ms", Some(500)),
            ("100us", Some(1)),
            ("1µs", Some(1)),
            ("0", Some(0)),
            ("0s", Some(0)),
            ("+1s", Some(1_000)),
            ("120s", Some(120_000)),
            ("5", None),
            ("", None),
            ("s", None),
            ("1d12h", Some(129_600_000)),
            ("1w", Some(604_800_000)),
            ("1y", None),
            ("-1s", None),
            ("1.2.3s", None),
            (".s", None),
            ("5 s", None),
            ("99999999999h", None),
            ("99999999999999999999s", None),
        ] {
            assert_eq!(millis(text), want, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[0-9.hmsnuµ+ -]{0,20}") {
            let _ = millis(&text);
        }

        #[test]
        fn whole_seconds_are_read(h in 0u64..100, m in 0u64..100, s in 0u64..100) {
            prop_assert_eq!(millis(&format!("{h}h{m}m{s}s")), Some((h * 3600 + m * 60 + s) * 1000));
        }
    }
}
