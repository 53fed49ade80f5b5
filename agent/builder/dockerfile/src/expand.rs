//! Replaces variables and removes quotes, as a shell does.

use crate::glob::Glob;
use std::collections::BTreeMap;

/// Maximum nesting of quotes and `${…}`.
const DEPTH_MAX: usize = 32;
/// Maximum length of a result. Each line of a Dockerfile could double a value.
const BYTES_MAX: usize = 1 << 20;

pub type Variables = BTreeMap<String, String>;
type Chars<'a> = std::iter::Peekable<std::str::Chars<'a>>;

/// The variables that an instruction can use.
#[derive(Debug, Clone)]
pub struct Scope {
    pub variables: Variables,
    /// Escape character of the Dockerfile.
    pub escape: char,
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Word,
    Quoted,
    Heredoc,
}

impl Scope {
    /// Expands a text to one word.
    pub fn word(&self, text: &str) -> Result<String, String> {
        self.until(&mut text.chars().peekable(), &[], Mode::Word, 0)
    }

    /// Expands the value of an option, if it is set and not empty.
    pub fn option(&self, text: Option<&str>) -> Result<Option<String>, String> {
        let word = self.word(text.unwrap_or_default())?;
        Ok(Some(word).filter(|word| !word.is_empty()))
    }

    /// Expands the content of a heredoc, in which quotes have no meaning.
    pub fn heredoc(&self, text: &str) -> Result<String, String> {
        self.until(&mut text.chars().peekable(), &[], Mode::Heredoc, 0)
    }

    /// Expands up to one of `ends`, which it doesn't consume.
    fn until(
        &self,
        chars: &mut Chars<'_>,
        ends: &[char],
        mode: Mode,
        depth: usize,
    ) -> Result<String, String> {
        if depth > DEPTH_MAX {
            return Err(format!("variables are nested more than {DEPTH_MAX} deep"));
        }
        let mut out = String::new();
        while let Some(c) = chars.next_if(|c| !ends.contains(c)) {
            match c {
                '$' => out += &self.variable(chars, depth + 1)?,
                '\'' if mode == Mode::Word => {
                    out.extend(std::iter::from_fn(|| chars.next_if(|c| *c != '\'')));
                    close(chars, c)?;
                }
                '"' if mode == Mode::Word => {
                    out += &self.until(chars, &[c], Mode::Quoted, depth + 1)?;
                    close(chars, c)?;
                }
                c if c == self.escape => {
                    let is_special = |next: &char| {
                        mode == Mode::Word || ['$', c].contains(next) || ends.contains(next)
                    };
                    out.push(chars.next_if(is_special).unwrap_or(c));
                }
                c => out.push(c),
            }
            check_length(&out)?;
        }
        Ok(out)
    }

    /// Expands the text behind a `$`.
    fn variable(&self, chars: &mut Chars<'_>, depth: usize) -> Result<String, String> {
        let has_braces = chars.next_if_eq(&'{').is_some();
        // A name that starts with a digit is a position, which ends with the digits.
        let is_position = !has_braces && chars.peek().is_some_and(char::is_ascii_digit);
        let continues = |c: &char| match is_position {
            true => c.is_ascii_digit(),
            false => c.is_alphanumeric() || *c == '_',
        };
        let name: String = std::iter::from_fn(|| chars.next_if(continues)).collect();
        let found = self.variables.get(&name);
        let value = found.cloned().unwrap_or_default();
        if !has_braces {
            return Ok(if name.is_empty() { "$".into() } else { value });
        }
        let needs_text = chars.next_if_eq(&':').is_some();
        let is_set = if needs_text {
            !value.is_empty()
        } else {
            found.is_some()
        };
        let operator = chars.next_if(|c| *c != '}');
        let is_doubled = chars
            .next_if(|c| "#%/".contains(*c) && Some(*c) == operator)
            .is_some();
        let mut pattern = String::new();
        if operator == Some('/') {
            pattern = self.until(chars, &['/', '}'], Mode::Word, depth)?;
            chars.next_if_eq(&'/');
        }
        let word = self.until(chars, &['}'], Mode::Word, depth)?;
        close(chars, '}')?;
        match operator {
            None => Ok(value),
            Some('-') => Ok(if is_set { value } else { word }),
            Some('+') => Ok(if is_set { word } else { String::new() }),
            Some('?') if is_set => Ok(value),
            Some('?') if word.is_empty() => {
                Err(format!("{name} is not set; pass --build-arg {name}=VALUE"))
            }
            Some('?') => Err(format!("{name} is not set: {word}")),
            Some('#') => {
                let ends = Glob::for_text(&word)?.prefixes(&value);
                let end = if is_doubled {
                    ends.last()
                } else {
                    ends.first()
                };
                Ok(value[end.copied().unwrap_or(0)..].into())
            }
            Some('%') => {
                let glob = Glob::for_text(&word)?;
                let mut starts = (0..=value.len())
                    .filter(|at| value.get(*at..).is_some_and(|end| glob.matches(end)));
                let start = if is_doubled {
                    starts.next()
                } else {
                    starts.next_back()
                };
                Ok(value[..start.unwrap_or(value.len())].into())
            }
            Some('/') => replace(&value, &Glob::for_text(&pattern)?, &word, is_doubled),
            Some(other) => Err(format!(
                "{other:?} is not supported in ${{{name}…}}; use :-, :+, :?, #, % or /"
            )),
        }
    }
}

fn close(chars: &mut Chars<'_>, end: char) -> Result<(), String> {
    chars
        .next()
        .map(drop)
        .ok_or_else(|| format!("the closing {end} is missing"))
}

fn check_length(text: &str) -> Result<(), String> {
    match text.len() {
        ..=BYTES_MAX => Ok(()),
        _ => Err(format!("a value is longer than {BYTES_MAX} bytes")),
    }
}

fn replace(mut rest: &str, pattern: &Glob, with: &str, all: bool) -> Result<String, String> {
    let mut out = String::new();
    while let Some(c) = rest.chars().next() {
        let found = pattern.prefixes(rest).pop().filter(|end| *end > 0);
        let (taken, behind) = rest.split_at(found.unwrap_or(c.len_utf8()));
        out += if found.is_some() { with } else { taken };
        check_length(&out)?;
        rest = behind;
        if found.is_some() && !all {
            break;
        }
    }
    Ok(out + rest)
}
