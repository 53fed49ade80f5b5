//! The lines that the user has read, and the phrases that count as a notice.

use api::model::data_title;

/// Beginning of the line about a change that was not made.
pub const REFUSED: &str = "Refused: ";
/// Beginning of the manager's line about an effect that has the user's consent.
const ACCEPTED: &str = "Accepted: ";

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

    /// Returns the transcript with only the lines about accepted effects, at the same positions.
    pub fn consent(&self) -> Self {
        let lines = self.lines.iter().map(|line| line.strip_prefix(ACCEPTED));
        Self {
            lines: lines
                .map(|line| line.unwrap_or_default().to_owned())
                .collect(),
        }
    }

    /// Returns the lines from a position on, without the refusals.
    fn of_changes(&self, since: usize) -> impl Iterator<Item = &String> {
        let lines = self.lines[since..].iter();
        lines.filter(|line| !line.starts_with(REFUSED))
    }

    /// Returns true if a line from a position on names a volume or a folder, and has one of the phrases.
    pub fn says(&self, since: usize, source: &str, phrases: &[&str]) -> bool {
        let title = data_title(source);
        self.of_changes(since)
            .any(|line| names(line, &title) && phrases.iter().any(|it| line.contains(it)))
    }

    /// Does the same for the volume without a name of a service at a path.
    pub fn says_unnamed(
        &self,
        since: usize,
        (service, path): (&str, &str),
        phrases: &[&str],
    ) -> bool {
        let (service, place) = (format!("service {service}"), format!(" at {path},"));
        self.of_changes(since).any(|line| {
            names(line, &service)
                && (line.contains(&place) || line.contains("anonymous volumes"))
                && phrases.iter().any(|it| line.contains(it))
        })
    }
}
