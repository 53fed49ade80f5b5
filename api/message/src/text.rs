//! Texts of other machines and of users, as parts of a message.

/// Returns a text of another machine or a user as one line: at most 1,000 characters, with spaces for control characters.
pub fn printable(text: &str) -> String {
    printable_within(text, 1_000)
}

/// Does the same as [`printable`] with another limit.
pub fn printable_within(text: &str, chars_max: usize) -> String {
    let shown = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().take(chars_max).map(shown).collect()
}

/// Returns the parts of a cause that each get a line of their own.
pub fn facts(cause: &str) -> Vec<&str> {
    clauses(cause, "; ")
}

/// Divides a text at each `separator` that is outside of double quotes, backticks and parentheses. Leaves out empty parts.
pub(crate) fn clauses<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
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
