//! The lines that the user has read, and the phrases that count as a notice.

use api::model::data_title;

#[derive(Default)]
pub struct Transcript {
    pub lines: Vec<String>,
}

/// Returns true if a text has these words, and not only as the beginning of a longer name.
pub fn names(text: &str, words: &str) -> bool {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut found = text.match_indices(words);
    found.any(|(at, _)| !text[at + words.len()..].starts_with(is_name))
}

impl Transcript {
    /// Returns the position of the next line.
    pub fn end(&self) -> usize {
        self.lines.len()
    }

    /// Returns true if a line from a position on names a volume or a folder, and has one of the phrases.
    pub fn says(&self, since: usize, source: &str, phrases: &[&str]) -> bool {
        let (title, mut lines) = (data_title(source), self.lines[since..].iter());
        lines.any(|line| names(line, &title) && phrases.iter().any(|it| line.contains(it)))
    }

    /// Does the same for the volume without a name of a service at a path.
    pub fn says_unnamed(
        &self,
        since: usize,
        (service, path): (&str, &str),
        phrases: &[&str],
    ) -> bool {
        let (service, place) = (format!("service {service}"), format!(" at {path},"));
        self.lines[since..].iter().any(|line| {
            names(line, &service)
                && (line.contains(&place) || line.contains("anonymous volumes"))
                && phrases.iter().any(|it| line.contains(it))
        })
    }
}
