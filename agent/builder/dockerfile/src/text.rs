//! Encodings, words and paths.

/// Decodes UTF-8, or UTF-16 with a byte order mark as PowerShell writes it. All line ends become `\n`.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    let line_end = if text.contains('\n') { "\r\n" } else { "\r" };
    text.trim_start_matches('\u{feff}').replace(line_end, "\n")
}

/// Removes `.`, `..` and outer slashes. The result is relative to the root, which `..` can't leave.
pub fn clean_path(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => {
                names.pop();
            }
            name => names.push(name),
        }
    }
    names.join("/")
}

/// Splits at the first white space outside of quotes and `${…}`. Keeps quotes and escapes.
pub(crate) fn first_word(text: &str, escape: char) -> (&str, &str) {
    let text = text.trim_start();
    let mut closer = None;
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match closer {
            _ if c == escape && closer != Some('\'') => {
                chars.next();
            }
            Some(end) if c == end => closer = None,
            None if c == '"' || c == '\'' => closer = Some(c),
            None if text[at..].starts_with("${") => closer = Some('}'),
            None if c.is_whitespace() => return (&text[..at], text[at..].trim_start()),
            _ => {}
        }
    }
    (text, "")
}

/// Splits a text into words by the rules of [`first_word`].
pub(crate) fn words(mut text: &str, escape: char) -> Vec<String> {
    let next = || {
        let (word, rest) = first_word(text, escape);
        text = rest;
        (!word.is_empty()).then(|| word.to_owned())
    };
    std::iter::from_fn(next).collect()
}

/// Removes the quotes in the value of an option. Variables and escapes stay.
pub(crate) fn unquote(text: &str) -> String {
    let (mut plain, mut closer) = (String::new(), None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match closer {
            _ if c == '\\' => plain.extend([Some(c), chars.next()].into_iter().flatten()),
            Some(end) if c == end => closer = None,
            None if c == '"' || c == '\'' => closer = Some(c),
            // Expansion would take the character for a quote.
            _ if c == '"' || c == '\'' => plain.extend(['\\', c]),
            _ => plain.push(c),
        }
    }
    plain
}

/// Parses a truth value in any of the spellings that Docker accepts.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}
