//! Parses env files by the rules of Docker Compose.
//!
//! | written | value |
//! | --- | --- |
//! | `A=b c`, `A = b c`, `A: b c`, `export A=b c` | `b c` |
//! | `A=b # comment`, `A=b#c` | `b`, `b#c` |
//! | `A='b $C \n'` | as written; may span lines |
//! | `A="b $C \n"` | with variables and escapes; may span lines |
//! | `A` | the variable of the caller |
//!
//! In the format `raw`, everything after the `=` is the value.

use super::{encoding, interpolate};
use std::collections::HashMap;

/// Maximum length of a value in bytes.
const VALUE_LIMIT: usize = 1 << 20;

/// Syntax of an env file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Compose,
    Raw,
}

/// Variable of an env file.
#[derive(Debug, PartialEq, Eq)]
pub struct Variable {
    pub line: u64,
    pub name: String,
    /// Absent if the file has only the name, and the caller has no such variable.
    pub value: Option<String>,
}

/// Variables and problems of an env file. Values may be secret: problems show none, except an invalid variable in one.
#[derive(Debug, Default)]
pub struct EnvFile {
    pub variables: Vec<Variable>,
    /// Errors by line.
    pub faults: Vec<(u64, String)>,
    /// Names of unset variables in values, by line.
    pub unset: Vec<(u64, String)>,
}

impl EnvFile {
    /// Reads an env file that belongs to no Compose file. Its values can use only its own variables.
    ///
    /// # Errors
    /// If the file is not text.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        let text = encoding::decode(bytes).map_err(|error| {
            format!("line {}: {}; {}", error.line, error.problem, encoding::CURE)
        })?;
        Ok(parse(&text, Format::Compose, &|_| None))
    }
}

/// Parses an env file. `lookup` returns the variables of the caller, which win over earlier ones of the file.
pub(super) fn parse(
    text: &str,
    format: Format,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> EnvFile {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut file = EnvFile::default();
    match format {
        Format::Raw => raw(&text, lookup, &mut file),
        Format::Compose => {
            let mut parser = Parser {
                rest: &text,
                line: 1,
                lookup,
                earlier: HashMap::new(),
            };
            while let Some(read) = parser.variable(&mut file.unset) {
                match read {
                    Ok(variable) => file.variables.push(variable),
                    Err(fault) => file.faults.push(fault),
                }
            }
        }
    }
    file
}

fn raw(text: &str, lookup: &dyn Fn(&str) -> Option<String>, file: &mut EnvFile) {
    for (line, written) in (1..).zip(text.split('\n')) {
        let written = written.trim_start();
        if written.is_empty() || written.starts_with('#') {
            continue;
        }
        let (name, value) = match written.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (written, lookup(written)),
        };
        match check_name(name) {
            Ok(()) => file.variables.push(Variable {
                line,
                name: name.into(),
                value,
            }),
            Err(problem) => file.faults.push((line, problem)),
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("the name of the variable is missing".into());
    }
    let wrong = name
        .chars()
        .find(|c| !(c.is_alphanumeric() || "_.-[]".contains(*c)));
    match wrong {
        Some(wrong) => Err(format!(
            "{wrong:?} is not allowed in the name of a variable"
        )),
        None => Ok(()),
    }
}

fn is_blank(c: char) -> bool {
    c.is_whitespace() && c != '\n'
}

/// Scanner for the Compose format.
struct Parser<'t> {
    rest: &'t str,
    line: u64,
    lookup: &'t dyn Fn(&str) -> Option<String>,
    /// Variables read so far.
    earlier: HashMap<String, String>,
}

impl<'t> Parser<'t> {
    /// Consumes a number of bytes and returns them.
    fn eat(&mut self, length: usize) -> &'t str {
        let (eaten, rest) = self
            .rest
            .split_at_checked(length)
            .unwrap_or((self.rest, ""));
        self.rest = rest;
        self.line += u64::try_from(eaten.matches('\n').count()).unwrap_or(0);
        eaten
    }

    fn eat_line(&mut self) -> &'t str {
        let length = self.rest.find('\n').unwrap_or(self.rest.len());
        self.eat(length)
    }

    fn eat_blanks(&mut self, blank: impl Fn(char) -> bool) {
        let length = self.rest.len() - self.rest.trim_start_matches(blank).len();
        self.eat(length);
    }

    /// Reads the next variable; `None` at the end of the file.
    fn variable(
        &mut self,
        unset: &mut Vec<(u64, String)>,
    ) -> Option<Result<Variable, (u64, String)>> {
        loop {
            self.eat_blanks(char::is_whitespace);
            match self.rest.chars().next()? {
                '#' => drop(self.eat_line()),
                _ => break,
            }
        }
        let line = self.line;
        if let Some(after) = self.rest.strip_prefix("export")
            && after.starts_with(is_blank)
        {
            self.eat("export".len());
            self.eat_blanks(is_blank);
        }
        let length = self.rest.find(['=', ':', '\n']).unwrap_or(self.rest.len());
        let name = self.eat(length).trim_end();
        if let Err(problem) = check_name(name) {
            self.eat_line();
            return Some(Err((line, problem)));
        }
        let value = match self.rest.chars().next() {
            Some('=' | ':') => {
                self.eat(1);
                match self.value(unset) {
                    Ok(value) => Some(value),
                    Err(problem) => {
                        return Some(Err((line, format!("the value of {name} {problem}"))));
                    }
                }
            }
            _ => (self.lookup)(name),
        };
        if let Some(value) = &value {
            self.earlier.insert(name.into(), value.clone());
        }
        let name = name.into();
        Some(Ok(Variable { line, name, value }))
    }

    fn value(&mut self, unset: &mut Vec<(u64, String)>) -> Result<String, String> {
        let line = self.line;
        let after_blank = self.rest.starts_with(is_blank);
        self.eat_blanks(is_blank);
        let template = match self.rest.chars().next() {
            Some(quote @ ('\'' | '"')) => {
                let Some((text, length)) = quoted(&self.rest[1..], quote) else {
                    // Reading on after the next line would take the rest of the value for variables.
                    self.eat(self.rest.len());
                    return Err(format!("has a {quote} that is not closed"));
                };
                self.eat(1 + length);
                let after = self.eat_line().trim();
                if !after.is_empty() && !after.starts_with('#') {
                    return Err(format!("goes on after the closing {quote}"));
                }
                if quote == '\'' {
                    return Ok(text);
                }
                text
            }
            Some('#') if after_blank => {
                self.eat_line();
                return Ok(String::new());
            }
            _ => {
                let line = self.eat_line();
                let comment = line.find(" #").or_else(|| line.find("\t#"));
                line[..comment.unwrap_or(line.len())].trim_end().to_owned()
            }
        };
        let lookup = |name: &str| (self.lookup)(name).or_else(|| self.earlier.get(name).cloned());
        let mut names = Vec::new();
        let value = interpolate::text(&template, &lookup, VALUE_LIMIT, &mut names)
            .map_err(|problem| format!("is invalid: {problem}"))?;
        unset.extend(names.into_iter().map(|name| (line, name)));
        Ok(value)
    }
}

/// Reads a quoted text, which starts after its opening quote. Returns it with the length up to the closing quote. In double
/// quotes, escapes are replaced, and an escaped dollar sign becomes `$$`.
fn quoted(text: &str, quote: char) -> Option<(String, usize)> {
    let mut out = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Some((out, at + 1));
        }
        if c != '\\' {
            out.push(c);
            continue;
        }
        let (_, escaped) = chars.next()?;
        if escaped == quote {
            out.push(quote);
            continue;
        }
        let replaced = match escaped {
            _ if quote == '\'' => None,
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'a' => Some('\u{7}'),
            'b' => Some('\u{8}'),
            'f' => Some('\u{c}'),
            'v' => Some('\u{b}'),
            '\\' => Some('\\'),
            '$' => {
                out.push('$');
                Some('$')
            }
            '0' => {
                let digits: String = chars
                    .as_str()
                    .chars()
                    .take(3)
                    .take_while(|c| c.is_digit(8))
                    .collect();
                for _ in 0..digits.len() {
                    chars.next();
                }
                u32::from_str_radix(&format!("0{digits}"), 8)
                    .ok()
                    .and_then(char::from_u32)
            }
            _ => None,
        };
        match replaced {
            Some(replaced) => out.push(replaced),
            None => out.extend(['\\', escaped]),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn lookup(name: &str) -> Option<String> {
        (name == "MINE").then(|| "own".into())
    }

    fn read(text: &str) -> Vec<(String, Option<String>)> {
        let file = parse(text, Format::Compose, &lookup);
        assert_eq!(file.faults, [], "{text}");
        file.variables
            .into_iter()
            .map(|v| (v.name, v.value))
            .collect()
    }

    #[test]
    fn values_are_those_of_docker_compose() {
        for (text, want) in [
            ("A=b c ", "b c"),
            (" A = b", "b"),
            ("A: b=c", "b=c"),
            ("A=b:c=", "b:c="),
            ("export A=b", "b"),
            ("\texport\tA=b", "b"),
            ("A=", ""),
            ("A=b # comment", "b"),
            ("A=b#c", "b#c"),
            ("A= # comment", ""),
            ("A=#b", "#b"),
            ("A='b # $MINE \\n' # comment", "b # $MINE \\n"),
            (r"A='it\'s'", "it's"),
            (
                r#"A="b # \"c\" \\ \t\$MINE $MINE""#,
                "b # \"c\" \\ \t$MINE own",
            ),
            (r#"A="\x07 \0123""#, "\\x07 S"),
            ("A=\"b\nc\"", "b\nc"),
            ("A='b\r\nc'\r\n", "b\nc"),
            ("A=$MINE-${NONE:-d}-5$", "own-d-5$"),
            ("A=a\\tb", "a\\tb"),
            ("A=ü", "ü"),
        ] {
            assert_eq!(read(text), [("A".into(), Some(want.into()))], "{text}");
        }
    }

    #[test]
    fn a_file_has_comments_earlier_variables_and_names_without_values() {
        let text = "# comment\n\nONE=1\n  # more\nTWO=$ONE$MINE\nMINE\nexportED=3\nNONE\nLAST=x";
        let want = [
            ("ONE", Some("1")),
            ("TWO", Some("1own")),
            ("MINE", Some("own")),
            ("exportED", Some("3")),
            ("NONE", None),
            ("LAST", Some("x")),
        ];
        assert_eq!(
            read(text),
            want.map(|(name, value)| (name.into(), value.map(Into::into)))
        );
    }

    #[test]
    fn the_raw_format_changes_nothing() {
        let text = "# c\n A=\"b\" # $MINE \r\nMINE\n\nB='x\n";
        let file = parse(text, Format::Raw, &lookup);
        let read: Vec<_> = file
            .variables
            .iter()
            .map(|v| (v.name.as_str(), v.value.as_deref()))
            .collect();
        assert_eq!(
            read,
            [
                ("A", Some("\"b\" # $MINE ")),
                ("MINE", Some("own")),
                ("B", Some("'x"))
            ]
        );
    }

    #[test]
    fn problems_have_a_line_and_no_values() {
        let text = "A=1\nmy secret=2\n=3\nB=\"secret\" x\nC=${secret\nD='secret\nE=5\n";
        let file = parse(text, Format::Compose, &lookup);
        assert_eq!(
            file.faults,
            [
                (2, "' ' is not allowed in the name of a variable".into()),
                (3, "the name of the variable is missing".into()),
                (4, "the value of B goes on after the closing \"".into()),
                (5, "the value of C is invalid: \"${secret\" is not a variable; write ${NAME} or ${NAME:-default}, or $$ for a dollar sign".into()),
                (6, "the value of D has a ' that is not closed".into()),
            ]
        );
        let file = parse("\n\nA=$NONE", Format::Compose, &lookup);
        assert_eq!(file.unset, [(3, "NONE".into())]);
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[A-C=:'\"\\\\$ {}#\n\r0]{0,40}") {
            parse(&text, Format::Compose, &lookup);
            parse(&text, Format::Raw, &lookup);
        }

        #[test]
        fn single_quotes_keep_any_value(value in "[^'\\\\\r]{0,40}") {
            prop_assert_eq!(read(&format!("A='{value}'")), [("A".to_owned(), Some(value))]);
        }
    }
}
