//! Splits a Dockerfile into instructions: directives, comments, continued lines and heredocs.

use crate::command::{self, Command, Heredoc};
use crate::error::Error;
use crate::text::words;

/// A parsed Dockerfile.
#[derive(Debug)]
pub struct Dockerfile {
    /// `\`, or the character of the directive `# escape=`.
    pub escape: char,
    pub instructions: Vec<Instruction>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Instruction {
    /// Number of the first line, counted from 1.
    pub line: usize,
    /// The instruction on one line, without the content of heredocs.
    pub text: String,
    pub command: Command,
}

impl Instruction {
    /// Returns an error that shows this instruction.
    pub fn error(&self, problem: impl ToString) -> Error {
        Error::Line {
            line: self.line,
            text: self.text.clone(),
            problem: problem.to_string(),
        }
    }
}

/// Parses a Dockerfile. Fails at the first invalid instruction.
pub fn parse(text: &str) -> Result<Dockerfile, Error> {
    let escape = escape_directive(text)?;
    let has_content = |(_, line): &(usize, &str)| line.trim_start().starts_with(|c| c != '#');
    let mut lines = (1..).zip(text.lines());
    let mut instructions = Vec::new();
    while let Some((line, mut part)) = lines.find(has_content) {
        let mut joined = String::new();
        while let Some(start) = part
            .trim_end()
            .strip_suffix(escape)
            .filter(|start| !start.ends_with(escape))
        {
            joined += start;
            part = lines.find(has_content).map_or("", |(_, next)| next);
        }
        let text = (joined + part).trim().to_owned();
        let command = heredocs(&text, &mut lines.by_ref().map(|(_, line)| line))
            .and_then(|heredocs| command::parse(&text, heredocs, escape));
        match command {
            Ok(command) => instructions.push(Instruction {
                line,
                text,
                command,
            }),
            Err(problem) => {
                return Err(Error::Line {
                    line,
                    text,
                    problem,
                });
            }
        }
    }
    Ok(Dockerfile {
        escape,
        instructions,
    })
}

fn escape_directive(text: &str) -> Result<char, Error> {
    let mut directives = text
        .lines()
        .map_while(|line| line.trim().strip_prefix('#')?.split_once('='));
    let found = directives.find(|(key, _)| key.trim().eq_ignore_ascii_case("escape"));
    match found.map(|(_, value)| value.trim()) {
        None | Some("\\") => Ok('\\'),
        Some("`") => Ok('`'),
        Some(other) => Err(Error::File(format!(
            "{other:?} can't be the escape character; use \\ or `"
        ))),
    }
}

/// Reads the heredocs that an instruction announces from the lines behind it.
fn heredocs(text: &str, lines: &mut dyn Iterator<Item = &str>) -> Result<Vec<Heredoc>, String> {
    let mut words = words(text, '\\').into_iter();
    let keyword = words.find(|word| !word.eq_ignore_ascii_case("onbuild"));
    let mut heredocs = Vec::new();
    if !["RUN", "COPY", "ADD"].contains(&keyword.unwrap_or_default().to_uppercase().as_str()) {
        return Ok(heredocs);
    }
    let mut in_arithmetic = false;
    while let Some(word) = words.next() {
        let marker = word
            .trim_start_matches(|c: char| c.is_ascii_digit())
            .strip_prefix("<<");
        let marker = marker.filter(|marker| !in_arithmetic && !marker.contains('<'));
        in_arithmetic = (in_arithmetic || word.contains("((")) && !word.contains("))");
        let Some(marker) = marker else { continue };
        let quoted = match marker.trim_start_matches('-') {
            "" => words.next().unwrap_or_default(),
            name => name.to_owned(),
        };
        let name = quoted.replace(['"', '\'', '\\'], "");
        let mut content = String::new();
        loop {
            let line = lines
                .next()
                .ok_or_else(|| format!("the heredoc has no end; add a line with only {name}"))?;
            let line = if marker.starts_with('-') {
                line.trim_start_matches('\t')
            } else {
                line
            };
            if line == name {
                break;
            }
            content.extend([line, "\n"]);
        }
        heredocs.push(Heredoc {
            expands: name == quoted,
            name,
            content,
        });
    }
    Ok(heredocs)
}
