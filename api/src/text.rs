//! Times, sizes and lists as messages show them.

use jiff::Timestamp;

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

/// Returns a text of another machine or a user as one line: at most 1,000 characters, with spaces for control characters.
pub fn printable(text: &str) -> String {
    printable_within(text, 1_000)
}

/// Does the same as [`printable`] with another limit.
pub fn printable_within(text: &str, chars_max: usize) -> String {
    let shown = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().take(chars_max).map(shown).collect()
}

/// Returns the output of a program in a form that no reader of a message takes for a clause or a command of ours.
pub fn inert(output: &str) -> String {
    output.replace('`', "'").replace("; ", ", ")
}

/// Divides a text at each `separator` that is outside of double quotes, backticks and parentheses. Leaves out empty parts.
pub fn clauses<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (at, _) in text.match_indices(separator) {
        let count = |mark| text[start..at].matches(mark).count();
        if (count("\"") - count("\\\"")) % 2 == 0 && count("`") % 2 == 0 && count("(") <= count(")")
        {
            parts.push(&text[start..at]);
            start = at + separator.len();
        }
    }
    parts.push(&text[start..]);
    parts.retain(|part| !part.is_empty());
    parts
}

/// Returns a name as one word of a shell's command.
pub fn shell_word(name: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:@=+,".contains(c);
    match !name.is_empty() && name.chars().all(is_plain) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    }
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
    use super::task_counts;

    #[test]
    fn completed_tasks_are_not_counted_as_missing() {
        assert_eq!(task_counts(0, 1, 0), "0/1");
        assert_eq!(task_counts(0, 1, 1), "completed");
        assert_eq!(task_counts(1, 3, 2), "1/1 (2 completed)");
    }
}
