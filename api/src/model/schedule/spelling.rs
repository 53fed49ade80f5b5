//! Rewrites the loose spellings that stored schedules may have, and that the parser refuses. Such a schedule would otherwise
//! never be due again, and its backups or jobs would stop without a message.

/// Names of the weekdays, from 0.
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
/// Names of the months, from 1.
const MONTHS: [&str; 12] = [
    "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];

/// Returns an expression with the same times, in the parser's spelling. An invalid one stays invalid.
pub(super) fn respell(cron: &str) -> String {
    if cron.trim_start().starts_with('@') {
        return cron.to_owned();
    }
    let numeric = with_numbers(cron);
    let fields: Vec<&str> = numeric.split_whitespace().collect();
    let [times @ .., days, months, weekdays] = &fields[..] else {
        return cron.to_owned();
    };
    // With a leading `+`, both the day and the weekday must match. Otherwise, one is enough.
    let (plus, weekdays) = match weekdays.strip_prefix('+') {
        Some(rest) => ("+", rest),
        None => ("", *weekdays),
    };
    let mut days = list(days.split(','));
    // An `L` without a weekday matches nothing.
    let mut weekdays = list(weekdays.split(',').filter(|entry| *entry != "L"));
    // If one of the two matches nothing, the other decides alone.
    if plus.is_empty() && weekdays.is_empty() && names_days(&days) {
        weekdays = "*".into();
    } else if plus.is_empty() && days.is_empty() && names_days(&weekdays) {
        days = "*".into();
    }

    let mut fields: Vec<String> = times.iter().map(|field| list(field.split(','))).collect();
    fields.extend([days, list(months.split(',')), format!("{plus}{weekdays}")]);
    if fields.iter().any(String::is_empty) {
        return cron.to_owned();
    }
    fields.join(" ")
}

/// Replaces the names of weekdays and months by their numbers, in any field.
fn with_numbers(cron: &str) -> String {
    // Sunday is 7 at the end of a range.
    let mut numeric = cron.to_ascii_uppercase().replace("-SUN", "-7");
    for (number, name) in (0..).zip(WEEKDAYS).chain((1..).zip(MONTHS)) {
        numeric = numeric.replace(name, &number.to_string());
    }
    numeric
}

/// Returns true if a field of days or weekdays chooses some of them.
fn names_days(field: &str) -> bool {
    !matches!(field, "" | "*" | "?")
}

/// Joins the entries of a field that aren't empty.
fn list<'a>(entries: impl Iterator<Item = &'a str>) -> String {
    let entries = entries.filter(|entry| !entry.is_empty());
    let entries: Vec<String> = entries.map(without_stray_text).collect();
    entries.join(",")
}

/// Removes the text after a `W`, as in `15W5`, and between a weekday and a final `L`, as in `5#2L`.
fn without_stray_text(entry: &str) -> String {
    if let Some((day, _)) = entry.split_once('W')
        && !entry.contains(['-', '/'])
    {
        return format!("{day}W");
    }
    match entry.split_once(['#', 'L']) {
        Some((weekdays, _)) if entry.ends_with('L') && !weekdays.is_empty() => {
            format!("{weekdays}#L")
        }
        _ => entry.to_owned(),
    }
}
