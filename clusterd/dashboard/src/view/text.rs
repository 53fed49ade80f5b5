//! Numbers, times and commands as text.

pub use api::text::{bytes, memory};
use maud::{Markup, html};

/// Formats billionths of a processor.
pub fn cpus(nano_cpus: u64) -> String {
    let count = (nano_cpus / 1_000_000) as f64 / 1000.0;
    format!(
        "{count} {}",
        if nano_cpus == 1_000_000_000 {
            "CPU"
        } else {
            "CPUs"
        }
    )
}

/// Returns a number with its noun, such as "2 tasks".
pub fn count<N: From<u8> + PartialEq + std::fmt::Display>(number: N, noun: &str) -> String {
    let ending = if number == N::from(1) { "" } else { "s" };
    format!("{number} {noun}{ending}")
}

/// Returns a time that the script shows relative to now. The markup stays equal while time passes.
pub fn ago(at_ms: i64) -> Markup {
    time(at_ms, "ago")
}

/// Returns a time that the script shows in the browser's time zone.
pub fn clock(at_ms: i64) -> Markup {
    time(at_ms, "clock")
}

/// Returns a time that the script shows in the format of this class.
pub fn time(at_ms: i64, class: &str) -> Markup {
    match jiff::Timestamp::from_millisecond(at_ms) {
        Ok(at) if at_ms > 0 => html! { time class=(class) datetime=(at.to_string()) {} },
        _ => html! { "–" },
    }
}

/// Returns a line that a POSIX shell reads as these words.
pub fn quoted(words: &[impl AsRef<str>]) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@%+,".contains(c);
    let quote = |word: &str| match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    };
    let words: Vec<String> = words.iter().map(|word| quote(word.as_ref())).collect();
    words.join(" ")
}

/// Returns a command line of `clusterctl`.
pub fn command(words: &[&str]) -> String {
    format!("clusterctl {}", quoted(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_command_as_its_words() {
        let words = ["web=3", "", "a b", "it's", "$HOME;`x`", "~", "*", "\"\\"];
        let script = format!(
            "clusterctl() {{ printf '%s\\n' \"$@\"; }}; {}",
            command(&words)
        );
        let output = std::process::Command::new("sh")
            .args(["-c", &script])
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8(output.stdout)
                .unwrap()
                .lines()
                .collect::<Vec<_>>(),
            words
        );
    }

    #[test]
    fn amounts_have_units() {
        assert_eq!(
            [cpus(500_000_000), cpus(1_000_000_000)],
            ["0.5 CPUs", "1 CPU"]
        );
    }
}
