//! Versions of releases and of the C library.

use std::fmt;

/// Numbers with dots, and an optional pre-release after `-` or `~`. A commit after `+` is dropped: commits have no order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    numbers: Vec<u64>,
    is_release: bool,
    pre_release: String,
}

impl Version {
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.split('+').next()?;
        let (numbers, pre_release) = text.split_once(['-', '~']).unwrap_or((text, ""));
        Some(Self {
            numbers: numbers
                .split('.')
                .map(|number| number.parse().ok())
                .collect::<Option<_>>()?,
            is_release: pre_release.is_empty(),
            pre_release: pre_release.to_owned(),
        })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.numbers.iter().map(u64::to_string).collect();
        let dash = if self.is_release { "" } else { "-" };
        write!(f, "{}{dash}{}", numbers.join("."), self.pre_release)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_their_numbers() {
        let sorted = ["0.2.0", "0.9.1", "0.10.0-rc1", "0.10.0", "1.0.0"]
            .map(|text| Version::parse(text).unwrap());
        assert!(sorted.is_sorted_by(|a, b| a < b));
        assert_eq!(
            Version::parse("0.2.0+8d19223-dirty"),
            Version::parse("0.2.0")
        );
        assert_eq!(Version::parse("1.0~rc1").unwrap().to_string(), "1.0-rc1");
        for wrong in ["", "v1", "1..2", "PRIVATE"] {
            assert_eq!(Version::parse(wrong), None);
        }
    }
}
