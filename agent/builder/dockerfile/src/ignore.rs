//! `.dockerignore`, and `--exclude` of COPY.

use crate::glob::Glob;
use crate::text::{clean_path, decode};

/// Rules that exclude paths. The last rule that matches a path or one of its folders decides.
#[derive(Debug, Clone, Default)]
pub struct Ignore(Vec<Rule>);

#[derive(Debug, Clone)]
struct Rule {
    pattern: String,
    glob: Glob,
    /// The pattern up to its first wildcard.
    literal: String,
    is_exception: bool,
}

impl Ignore {
    /// Parses a file with one pattern on each line.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let mut rules = Vec::new();
        for line in decode(bytes).lines().filter(|line| !line.starts_with('#')) {
            let exception = line.trim().strip_prefix('!');
            let pattern = clean_path(exception.unwrap_or(line).trim());
            if !pattern.is_empty() {
                rules.push(Rule {
                    glob: Glob::new(&pattern)?,
                    literal: pattern
                        .chars()
                        .take_while(|c| !"*?[\\".contains(*c))
                        .collect(),
                    is_exception: exception.is_some(),
                    pattern,
                });
            }
        }
        Ok(Self(rules))
    }

    /// Returns the rules as patterns. Exceptions start with `!`.
    pub fn patterns(&self) -> Vec<String> {
        let text = |rule: &Rule| match rule.is_exception {
            true => format!("!{}", rule.pattern),
            false => rule.pattern.clone(),
        };
        self.0.iter().map(text).collect()
    }

    /// Returns true if a relative path is excluded.
    pub fn excludes(&self, path: &str) -> bool {
        let ends_name = |end: usize| matches!(path.as_bytes().get(end), None | Some(b'/'));
        let matches = |rule: &&Rule| {
            path.starts_with(&rule.literal) && rule.glob.prefixes(path).into_iter().any(ends_name)
        };
        self.0
            .iter()
            .rfind(matches)
            .is_some_and(|rule| !rule.is_exception)
    }

    /// Returns true if an exception may match a path inside this excluded folder.
    pub fn may_include_below(&self, folder: &str) -> bool {
        let mut exceptions = self.0.iter().filter(|rule| rule.is_exception);
        exceptions.any(|rule| rule.literal.starts_with(folder) || folder.starts_with(&rule.literal))
    }
}
