//! A command that a message offers, and what it can lose. `commands.rs` has the table of all of them.

use crate::text::shell_word;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Line for a shell. Words in capitals are for the user to replace. It is displayed in backticks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    pub(crate) line: String,
    pub(crate) cost: Cost,
}

/// The most that a cure can lose, the least first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cost {
    None,
    /// Services stop for a moment.
    Pause,
    /// The changes since a copy was taken.
    Changes,
    /// All data of a volume or of a copy. An unknown cost counts as this one.
    #[default]
    #[serde(other)]
    Data,
}

impl Command {
    /// Returns the line, without backticks.
    #[must_use]
    pub fn line(&self) -> &str {
        &self.line
    }

    /// Returns this command, followed by another one if it succeeds.
    #[must_use]
    pub fn then(self, next: Self) -> Self {
        Self {
            line: format!("{} && {}", self.line, next.line),
            cost: self.cost.max(next.cost),
        }
    }

    /// Returns the registry of a command line that [`Self::login`] has made, or `None` for another command.
    #[must_use]
    pub fn registry_of_login(line: &str) -> Option<&str> {
        line.strip_prefix(Self::any_login().line())?
            .strip_prefix(' ')
    }

    /// Returns the command with consent to the effects that have these ids.
    #[must_use]
    pub fn accepting(mut self, ids: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        for id in ids {
            self.line += &format!(" --accept {}", shell_word(id.as_ref()));
        }
        self
    }

    /// Returns the command as root runs it.
    #[must_use]
    pub fn sudo(mut self) -> Self {
        self.line.insert_str(0, "sudo ");
        self
    }

    /// Fills in a row of the table. A part in brackets appears once for each value of its argument.
    pub(crate) fn filled(cost: Cost, template: &str, arguments: &[Vec<String>]) -> Self {
        let (mut line, mut arguments) = (String::new(), arguments.iter());
        for (at, part) in template.split(['[', ']']).enumerate() {
            let mut pieces = part.split("{}");
            let first = pieces.next().unwrap_or_default();
            if at % 2 == 1 {
                let last = pieces.next().unwrap_or_default();
                let values = arguments.next().into_iter().flatten();
                line.extend(values.flat_map(|value| [first, value, last]));
                continue;
            }
            line += first;
            for (piece, values) in pieces.zip(&mut arguments) {
                line += &(values.join(" ") + piece);
            }
        }
        Self { line, cost }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.line)
    }
}

/// Values that a command always has in quotes, so that the user can add patterns to them.
pub struct Quoted(pub Vec<String>);

/// Argument of a command.
pub(crate) trait Argument {
    /// Returns its values as words of a shell.
    fn words(self) -> Vec<String>;
    /// Returns a value for the test with the parser. It has optional parts only if `is_full`.
    fn sample(is_full: bool) -> Self;
}

macro_rules! arguments {
    ($($type:ty: $it:ident => $words:expr, $is_full:pat => $sample:expr;)+) => {$(
        impl Argument for $type {
            fn words(self) -> Vec<String> {
                let $it = self;
                Vec::from_iter($words)
            }

            fn sample($is_full: bool) -> Self {
                $sample
            }
        }
    )+};
}

arguments! {
    &str: name => [shell_word(name)], _ => "NAME";
    Quoted: all => all.0.iter().map(|it| format!("'{}'", it.replace('\'', ""))), _ => Self(vec!["NAME".into()]);
    u64: number => [number.to_string()], _ => 7;
    bool: is_set => is_set.then(String::new), is_full => is_full;
    Option<&str>: name => name.map(shell_word), is_full => is_full.then_some("NAME");
    Vec<String>: names => names.iter().map(|name| shell_word(name)), is_full => vec!["NAME".into(); 1 + usize::from(is_full)];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_quoted_and_optional_parts_follow_them() {
        let line = |command: Command| command.line["clusterctl ".len()..].to_owned();
        assert_eq!(line(Command::volume_rm(None, "a; b")), "volume rm 'a; b'");
        assert_eq!(
            line(Command::volume_rm(Some("n"), "{}[]")),
            "volume rm --node n '{}[]'"
        );
        assert_eq!(
            line(Command::repository_check(true, "r")),
            "repository check --read-data r"
        );
        assert_eq!(
            line(Command::dns_follow(
                "z",
                Quoted(vec!["*.z".into(), "a.z".into()])
            )),
            "dns add z --follow '*.z' --follow 'a.z'"
        );
    }

    #[test]
    fn a_chain_costs_as_much_as_its_dearest_command() {
        let chain = Command::volume_rm(None, "v").then(Command::status());
        assert_eq!(chain.line, "clusterctl volume rm v && clusterctl status");
        assert_eq!(chain.cost, Cost::Data);
    }
}
