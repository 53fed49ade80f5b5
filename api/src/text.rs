//! Times, sizes and lists as messages show them.

use jiff::Timestamp;
pub use message::text::{facts, printable, printable_within, shell_word};

/// Formats a past time relative to now, such as "5 minutes ago".
pub fn ago(at_ms: i64, now: Timestamp) -> String {
    let seconds = (now.as_millisecond().saturating_sub(at_ms) / 1000).max(0);
    format!("{} ago", largest_units(seconds, 1))
}

/// Formats a duration in its two largest units, such as "1 hour 30 minutes".
pub fn format_duration(seconds: i64) -> String {
    largest_units(seconds, 2)
}

/// Formats a clock's offset from another clock, such as "1 hour 30 minutes ahead".
pub fn clock_offset(ahead_ms: i64) -> String {
    let ms = ahead_ms.unsigned_abs().saturating_add(500);
    let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
    let direction = if ahead_ms < 0 { "behind" } else { "ahead" };
    format!("{} {direction}", format_duration(seconds))
}

/// Formats a duration in its largest `units` units, leaving out zeros after the first.
fn largest_units(seconds: i64, units: usize) -> String {
    const STEPS: [(i64, &str); 4] = [
        (86_400, "day"),
        (3_600, "hour"),
        (60, "minute"),
        (1, "second"),
    ];
    let mut left = seconds;
    let counts = STEPS.map(|(size, name)| {
        let count = left / size;
        left %= size;
        (count, name)
    });
    let shown: Vec<String> = counts
        .iter()
        .skip_while(|(count, _)| *count == 0)
        .take(units)
        .filter(|(count, _)| *count > 0)
        .map(|(count, name)| format!("{count} {name}{}", if *count == 1 { "" } else { "s" }))
        .collect();
    if shown.is_empty() {
        return "less than a second".into();
    }
    shown.join(" ")
}

/// Formats a point in time to the second: `2026-01-02T03:04:05Z`.
pub fn format_timestamp(at_ms: i64) -> String {
    Timestamp::from_second(at_ms.div_euclid(1000))
        .map_or_else(|_| at_ms.to_string(), |at| at.to_string())
}

/// Joins the first names of a list, and counts the others: "a, b, c and 97 more".
pub fn few<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const MOST: usize = 3;
    let names: Vec<&str> = names.into_iter().collect();
    match names.len().saturating_sub(MOST) {
        // The name of one more is as short as its count.
        0 | 1 => names.join(", "),
        more => format!("{} and {more} more", names[..MOST].join(", ")),
    }
}

/// Returns the output of a program in a form that no reader of a message takes for a clause or a command of ours.
pub fn inert(output: &str) -> String {
    output.replace('`', "'").replace("; ", ", ")
}

/// Shortens a text at its beginning to at most `chars_max` characters, between two words if possible.
pub fn end_of(text: &str, chars_max: usize) -> String {
    let excess = text.chars().count().saturating_sub(chars_max);
    if excess == 0 {
        return text.to_owned();
    }
    let end = String::from_iter(text.chars().skip(excess + 1));
    format!("…{}", &end[end.find(' ').unwrap_or(0)..])
}

/// Returns the end of a line of a program's output, without colours, control characters and overwritten progress.
pub fn output_line(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut parts = line
        .trim_end()
        .rsplit('\r')
        .take(1)
        .flat_map(|last| last.split("\x1b["));
    let first = parts.next();
    let others =
        parts.filter_map(|part| Some(part.split_once(|c: char| c.is_ascii_alphabetic())?.1));
    printable(&end_of(
        String::from_iter(first.into_iter().chain(others)).trim_end(),
        1_000,
    ))
}

/// Returns the singular for a count of one, and the plural otherwise.
pub fn plural<'a, N: From<u8> + PartialEq>(count: N, one: &'a str, many: &'a str) -> &'a str {
    if count == N::from(1) { one } else { many }
}

/// Formats a number of bytes with a decimal unit, such as "1.5 MB".
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["B", "kB", "MB", "GB", "TB"];
    let mut unit = 0;
    let mut tenths = u128::from(count) * 10;
    while tenths >= 10_000 && unit + 1 < UNITS.len() {
        tenths /= 1000;
        unit += 1;
    }
    match unit {
        0 => format!("{count} B"),
        _ => format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit]),
    }
}

/// Formats an amount of memory with a binary unit, as limits are given: "200 MiB", "1.5 GiB".
pub fn memory(bytes: u64) -> String {
    let (shift, unit) = match bytes {
        0x4000_0000.. => (30, "GiB"),
        0x10_0000.. => (20, "MiB"),
        0x400.. => (10, "KiB"),
        _ => (0, "B"),
    };
    match (u128::from(bytes) * 10) >> shift {
        tenths if tenths % 10 == 0 => format!("{} {unit}", tenths / 10),
        tenths => format!("{}.{} {unit}", tenths / 10, tenths % 10),
    }
}

/// Formats the tasks of a service: `1/2`, `completed`, or `1/1 (2 completed)`. Completed tasks are no longer wanted.
pub fn task_counts(running: u32, wanted: u32, completed: u32) -> String {
    match (running, wanted.saturating_sub(completed), completed) {
        (_, _, 0) => format!("{running}/{wanted}"),
        (0, 0, _) => "completed".into(),
        (_, open, _) => format!("{running}/{open} ({completed} completed)"),
    }
}

#[cfg(test)]
mod tests {
    use super::{memory, task_counts};

    #[test]
    fn a_limit_of_memory_is_shown_as_it_was_given() {
        assert_eq!(
            [0, 200 << 20, 1536 << 20].map(memory),
            ["0 B", "200 MiB", "1.5 GiB"]
        );
    }

    #[test]
    fn completed_tasks_are_not_counted_as_missing() {
        assert_eq!(task_counts(0, 1, 0), "0/1");
        assert_eq!(task_counts(0, 1, 1), "completed");
        assert_eq!(task_counts(1, 3, 2), "1/1 (2 completed)");
    }
}
