//! Sizes in bytes (`64m`, `1.5gb`, `1024`) and numbers of cores (`0.5`).

/// Billionths of a core in one core.
const CORE: u64 = 1_000_000_000;

/// Returns a size such as `64m` or `1.5GiB` in bytes. The units are powers of 1024, as for Docker's memory.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    in_units(text, 1024)
}

/// Does the same as [`bytes`] with powers of 1000, as for Docker's logs.
#[must_use]
pub fn decimal_bytes(text: &str) -> Option<u64> {
    in_units(text, 1000)
}

/// Returns a number of cores such as `0.5` in billionths.
#[must_use]
pub fn nano_cpus(text: &str) -> Option<u64> {
    scale(text, CORE)
}

fn in_units(text: &str, base: u64) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text.get(digits.len()..)?.to_ascii_lowercase();
    let power = match unit.strip_suffix('b').unwrap_or(&unit) {
        "" => 0,
        "k" | "ki" => 1,
        "m" | "mi" => 2,
        "g" | "gi" => 3,
        "t" | "ti" => 4,
        "p" | "pi" => 5,
        _ => return None,
    };
    scale(digits.trim_end(), base.pow(power))
}

/// Returns a decimal number of units, rounded down.
#[must_use]
pub fn scale(text: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    if (whole.is_empty() && fraction.is_empty()) || !digits(whole) || !digits(fraction) {
        return None;
    }
    let whole: u64 = if whole.is_empty() {
        0
    } else {
        whole.parse().ok()?
    };
    // Further digits are less than a billionth of a unit.
    let fraction = fraction.get(..fraction.len().min(9)).unwrap_or_default();
    let (mut part, mut parts) = (0, 1);
    for digit in fraction.bytes() {
        part = part * 10 + u128::from(digit - b'0');
        parts *= 10;
    }
    let scaled = part * u128::from(unit) / parts;
    whole
        .checked_mul(unit)?
        .checked_add(u64::try_from(scaled).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn sizes_are_read_as_docker_reads_them() {
        for (text, want) in [
            ("64m", Some(64 << 20)),
            ("64M", Some(64 << 20)),
            ("1g", Some(1 << 30)),
            ("1.5gb", Some(3 << 29)),
            ("512 MB", Some(512 << 20)),
            ("1GiB", Some(1 << 30)),
            ("2t", Some(2 << 40)),
            ("100b", Some(100)),
            ("1024", Some(1024)),
            ("0", Some(0)),
            ("", None),
            ("m", None),
            ("-1", None),
            ("1x", None),
            ("1.2.3m", None),
            ("99999999p", None),
        ] {
            assert_eq!(bytes(text), want, "{text}");
        }
    }

    #[test]
    fn cores_are_read_in_billionths() {
        for (text, want) in [
            ("0.5", Some(500_000_000)),
            ("2", Some(2_000_000_000)),
            (".25", Some(250_000_000)),
            ("0.0000000019", Some(1)),
            ("1,5", None),
            ("one", None),
        ] {
            assert_eq!(scale(text, CORE), want, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[0-9.kmgbi -]{0,24}") {
            let _ = bytes(&text);
            let _ = scale(&text, CORE);
        }
    }
}
