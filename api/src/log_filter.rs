//! Selects the lines of a log by a regular expression.
//!
//! The node that has the log applies the [`Pattern`]. Earlier releases ignore it, so the next receiver of their lines uses a
//! [`LateFilter`].

use crate::proto::LogRecord;
use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};
use std::collections::{BTreeMap, VecDeque};

/// Header of a response whose sender applies the request's pattern.
pub const FILTERED_HEADER: &str = "x-cluster-filtered";

/// Maximum length of a pattern in bytes.
const LEN_MAX: usize = 1_000;
/// Maximum memory of a compiled pattern, and of its cache, in bytes.
const SIZE_MAX: usize = 1 << 20;

/// Reason why a pattern is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The text is too long.
    #[error("the regular expression has {0} bytes; shorten it to {LEN_MAX}")]
    TooLong(usize),
    /// The compiled form is too large.
    #[error("the regular expression {0:?} is too complex; use fewer or smaller repetitions")]
    TooComplex(String),
    /// The text is no regular expression.
    #[error(
        "invalid regular expression {text:?}: {reason}; put a backslash before each of \\.+*?()|[]{{}}^$ that stands for itself"
    )]
    Invalid {
        /// The pattern.
        text: String,
        /// The parser's message.
        reason: String,
    },
}

/// A regular expression of limited size. The time of a search is linear in the length of the line.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern. Returns `None` for the empty one, which selects all lines.
    ///
    /// # Errors
    /// If the text is no regular expression, or a too large one.
    pub fn new(text: &str) -> Result<Option<Self>, PatternError> {
        if text.is_empty() {
            return Ok(None);
        }
        if text.len() > LEN_MAX {
            return Err(PatternError::TooLong(text.len()));
        }
        let mut builder = RegexBuilder::new(text);
        builder.size_limit(SIZE_MAX).dfa_size_limit(SIZE_MAX);
        match builder.build() {
            Ok(regex) => Ok(Some(Self(regex))),
            Err(regex::Error::CompiledTooBig(_)) => Err(PatternError::TooComplex(text.into())),
            Err(error) => {
                // The lines before the last one repeat the pattern.
                let message = error.to_string();
                let reason = message.lines().last().unwrap_or_default();
                Err(PatternError::Invalid {
                    text: text.into(),
                    reason: reason.trim_start_matches("error: ").into(),
                })
            }
        }
    }

    /// Returns true if a part of a line matches. The carriage return of a terminal is not a part of the line.
    #[must_use]
    pub fn matches(&self, line: &[u8]) -> bool {
        self.0.is_match(line.strip_suffix(b"\r").unwrap_or(line))
    }
}

/// Time of a matching line, and its number among the matching lines of that time. Lines that a container writes at once have
/// one time.
type Place = (i64, u64);

/// Progress in the log of one task.
#[derive(Debug, Default)]
struct Progress {
    /// Places of the last matching lines of the first reading. Empty once the second reading has reached them.
    tail: VecDeque<Place>,
    scanned: Option<Place>,
    skipped: Option<Place>,
}

fn advance(last: &mut Option<Place>, at_ns: i64) -> Place {
    let same = last.filter(|(at, _)| *at == at_ns);
    *last.insert((at_ns, same.map_or(0, |(_, number)| number + 1)))
}

/// Filter for the lines of a sender that ignores the pattern.
///
/// The sender's tail would count all lines, so the receiver requests the whole log twice: for [`Self::scan`], which finds
/// the start of the tail, and for [`Self::accepts`]. No line is kept in memory.
#[derive(Debug)]
pub struct LateFilter {
    pattern: Pattern,
    /// By the id and the name of the task: the first release sends no id.
    tasks: BTreeMap<(Bytes, String), Progress>,
}

impl LateFilter {
    /// Returns a filter that accepts all matching lines.
    #[must_use]
    pub fn new(pattern: Pattern) -> Self {
        Self {
            pattern,
            tasks: BTreeMap::new(),
        }
    }

    /// Takes a record of the first reading. The second one starts at the last `tail` matching lines of each task, at least one.
    pub fn scan(&mut self, record: &LogRecord, tail: u64) {
        if !record.notice.is_empty() || !self.pattern.matches(&record.line) {
            return;
        }
        let progress = self.tasks.entry(key(record)).or_default();
        if progress.tail.len() as u64 >= tail {
            progress.tail.pop_front();
        }
        let place = advance(&mut progress.scanned, record.at_ns);
        progress.tail.push_back(place);
    }

    /// Returns true if a record of the second reading is selected. Each notice is.
    pub fn accepts(&mut self, record: &LogRecord) -> bool {
        if !record.notice.is_empty() {
            return true;
        }
        if !self.pattern.matches(&record.line) {
            return false;
        }
        let Some(progress) = self.tasks.get_mut(&key(record)) else {
            return true;
        };
        let place = advance(&mut progress.skipped, record.at_ns);
        // A rotation may have removed the first line of the tail.
        if progress.tail.front().is_some_and(|first| place < *first) {
            return false;
        }
        progress.tail = VecDeque::new();
        true
    }
}

fn key(record: &LogRecord) -> (Bytes, String) {
    (record.task_id.clone(), record.task.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text).unwrap().unwrap()
    }

    #[test]
    fn a_pattern_matches_lines_of_terminals_and_invalid_text() {
        assert!(pattern("^(?i)error \\d+$").matches(b"ERROR 12\r"));
        assert!(pattern("größe").matches(&[b"\xff", "größe".as_bytes()].concat()));
        assert!(!pattern("^error").matches(b"no error"));
        assert!(Pattern::new("").unwrap().is_none());
    }

    #[test]
    fn invalid_and_large_patterns_are_refused_in_one_line() {
        let error = |text: &str| Pattern::new(text).unwrap_err().to_string();
        assert!(error("a(\n").contains("\"a(\\n\": unclosed group; put"));
        assert!(error("(a{1000}){1000}").contains("too complex"));
        assert!(error(&"a".repeat(1_001)).contains("1001 bytes"));
    }

    #[test]
    fn a_tail_counts_the_matching_lines_of_each_task_even_of_one_time() {
        let record = |(task, at_ns, line): (&str, i64, &'static str)| LogRecord {
            task: task.into(),
            at_ns,
            line: line.into(),
            ..LogRecord::default()
        };
        let log = [
            ("a", 1, "x1"),
            ("b", 1, "x2"),
            ("a", 2, "x3"),
            ("a", 2, "y"),
            ("a", 2, "x4"),
            ("a", 3, "x5"),
            ("a", 4, "y"),
        ];
        let mut filter = LateFilter::new(pattern("x"));
        for line in log {
            filter.scan(&record(line), 2);
        }
        // After the first reading, the clock of a was set back, and c has started.
        let all = log.into_iter().chain([("a", 0, "x6"), ("c", 0, "x7")]);
        let accepted = all.filter(|line| filter.accepts(&record(*line)));
        let lines: Vec<_> = accepted.map(|(_, _, line)| line).collect();
        assert_eq!(lines, ["x2", "x4", "x5", "x6", "x7"]);
    }
}
