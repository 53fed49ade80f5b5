//! Patterns with `*`, `**`, `?` and `[a-z]`.

/// A pattern. Matching takes time in proportion to the lengths of pattern and text.
#[derive(Debug, Clone)]
pub struct Glob(Vec<Token>);

#[derive(Debug, Clone, PartialEq)]
enum Token {
    Char(char),
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
    /// `*`: any text within one name.
    Name,
    /// `**/`: any number of folders.
    Folders,
    /// `**`: any text.
    Any,
}

impl Glob {
    /// Parses a pattern for paths. Fails if a `[` isn't closed.
    pub fn new(pattern: &str) -> Result<Self, String> {
        let unclosed =
            || format!("the pattern {pattern:?} has a [ without a ]; write [[] for the character");
        let mut chars = pattern.chars().peekable();
        let mut tokens = Vec::new();
        while let Some(c) = chars.next() {
            tokens.push(match c {
                '*' if chars.next_if_eq(&'*').is_none() => Token::Name,
                '*' if chars.next_if_eq(&'/').is_some() => Token::Folders,
                '*' => Token::Any,
                '?' => Token::Class {
                    negated: true,
                    ranges: vec![('/', '/')],
                },
                '\\' => Token::Char(chars.next().unwrap_or(c)),
                '[' => {
                    let negated = chars.next_if_eq(&'^').is_some();
                    let mut ranges = Vec::new();
                    while chars.next_if_eq(&']').is_none() {
                        chars.next_if_eq(&'\\');
                        let low = chars.next().ok_or_else(unclosed)?;
                        let high = chars.next_if_eq(&'-').and_then(|_| chars.next());
                        ranges.push((low, high.unwrap_or(low)));
                    }
                    Token::Class { negated, ranges }
                }
                c => Token::Char(c),
            });
        }
        Ok(Self(tokens))
    }

    /// Parses a pattern of the shell, in which `*` matches `/` too.
    pub(crate) fn for_text(pattern: &str) -> Result<Self, String> {
        let widen = |token| {
            if token == Token::Name {
                Token::Any
            } else {
                token
            }
        };
        Ok(Self(Self::new(pattern)?.0.into_iter().map(widen).collect()))
    }

    pub fn has_wildcards(pattern: &str) -> bool {
        pattern.contains(['*', '?', '['])
    }

    pub fn matches(&self, text: &str) -> bool {
        self.prefixes(text).last() == Some(&text.len())
    }

    /// Returns the lengths of all prefixes of `text` that match, in ascending order.
    pub(crate) fn prefixes(&self, text: &str) -> Vec<usize> {
        let mut ends = vec![0];
        for token in &self.0 {
            let Some(&first) = ends.first() else { break };
            let mut advance = |fits: &dyn Fn(char) -> bool| {
                ends.retain_mut(|at| {
                    let next = text[*at..].chars().next().filter(|c| fits(*c));
                    *at += next.map_or(0, char::len_utf8);
                    next.is_some()
                });
            };
            match token {
                Token::Char(own) => advance(&|c| c == *own),
                Token::Class { negated, ranges } => {
                    advance(&|c| {
                        ranges.iter().any(|(low, high)| (*low..=*high).contains(&c)) != *negated
                    });
                }
                Token::Name | Token::Folders | Token::Any => {
                    let mut longer = vec![first];
                    for (offset, c) in text[first..].char_indices() {
                        let (start, end) = (first + offset, first + offset + c.len_utf8());
                        let covers = match token {
                            Token::Name => c != '/' && longer.last() == Some(&start),
                            Token::Folders => c == '/',
                            _ => true,
                        };
                        if covers || ends.binary_search(&end).is_ok() {
                            longer.push(end);
                        }
                    }
                    ends = longer;
                }
            }
        }
        ends
    }
}
