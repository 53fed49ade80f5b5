//! Cures: the ways out of a finding or a refusal, each with what it costs.
//!
//! Errors, the reasons of tasks and earlier releases have their cures as text: clauses that `; ` separates, with commands in
//! backticks. [`Cure::all_in`] reads that form, and [`Advice`] writes it.

use crate::text::{clauses, printable};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Beginnings of the commands that stand on their own line.
const PROGRAMS: [&str; 5] = [
    "clusterctl ",
    "sudo ",
    "systemctl ",
    "journalctl ",
    "timedatectl ",
];
/// The costs of commands, by their words. The first match counts.
const COSTS: [(Cost, &[&str]); 4] = [
    (Cost::None, &[" --help", " --plan", " --as ", " --cancel "]),
    (
        Cost::Changes,
        &[
            "&& clusterctl volume forget",
            "volume restore ",
            "volume promote ",
            "restore --resume",
            "machine replace ",
            "--force-new-cluster",
        ],
    ),
    (
        Cost::Data,
        &[
            "volume forget",
            "volume rm",
            "volume prune",
            "--overwrite",
            "node rm",
            "machine rm",
            "stack rm",
            "service rm",
            "repository rm",
            "leave --force",
        ],
    ),
    (
        Cost::Pause,
        &[
            " rollback ",
            " restart ",
            "volume move ",
            "node drain ",
            "machine reboot",
            "machine upgrade",
        ],
    ),
];

/// One way to end a problem, or to learn more about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Cure {
    /// The case in which it applies, and its effect.
    pub purpose: String,
    /// Line for a shell; empty if no command does it. Words in capitals are for the user to replace.
    pub command: String,
    #[proto(with = lenient)]
    pub cost: Cost,
}

/// The most that a cure can lose, the least first.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "snake_case")]
pub enum Cost {
    None,
    /// Services stop for a moment.
    Pause,
    /// The changes since a copy was taken.
    Changes,
    /// All data of a volume or of a copy. A cost of a later release counts as this one.
    #[default]
    #[serde(other)]
    Data,
}

impl Cost {
    /// Returns the cost of the commands in a text.
    #[must_use]
    pub fn of(command: &str) -> Self {
        let mut rows = COSTS.iter();
        let row = rows.find(|(_, words)| words.iter().any(|it| command.contains(it)));
        row.map_or(Self::None, |row| row.0)
    }
}

impl Cure {
    /// Returns a cure with the usual cost of its command.
    pub fn new(purpose: impl AsRef<str>, command: impl AsRef<str>) -> Self {
        Self {
            purpose: printable(purpose.as_ref()),
            command: printable(command.as_ref()),
            cost: Cost::of(command.as_ref()),
        }
    }

    /// Returns a cure without a command.
    pub fn by_hand(purpose: impl AsRef<str>) -> Self {
        Self::new(purpose, "")
    }

    /// Returns this cure with a cost that depends on the state.
    #[must_use]
    pub fn costing(self, cost: Cost) -> Self {
        Self { cost, ..self }
    }

    /// Returns the cures in a text, the cheapest first.
    #[must_use]
    pub fn all_in(text: &str) -> Vec<Self> {
        let mut parts: Vec<String> = Vec::new();
        for clause in clauses(text, "; ") {
            let mut choices = clauses(clause, ", or ").into_iter();
            parts.extend(choices.next().map(Into::into));
            for choice in choices {
                match parts.last_mut().filter(|_| commands(choice).is_empty()) {
                    Some(last) => *last += &format!(", or {choice}"),
                    None => parts.push(format!("or {choice}")),
                }
            }
        }
        cheapest_first(parts.iter().map(|it| Self::of_clause(it)))
    }

    fn of_clause(clause: &str) -> Self {
        let commands = commands(clause);
        let around = |command| clause.split_once(&format!("`{command}`"));
        match commands[..] {
            [command] if let Some((before, after)) = around(command) => match after {
                "" | "." => Self::new(before.trim_end_matches([' ', ':']), command),
                _ => Self::new(format!("{before}this command{after}"), command),
            },
            _ => {
                let costs = commands.into_iter().map(Cost::of);
                Self::by_hand(clause).costing(costs.max().unwrap_or(Cost::None))
            }
        }
    }
}

fn commands(clause: &str) -> Vec<&str> {
    let quoted = clause.split('`').skip(1).step_by(2);
    let is_command = |text: &&str| PROGRAMS.iter().any(|it| text.starts_with(it));
    quoted.filter(is_command).collect()
}

/// Orders cures by their cost, and keeps the first of those that do the same.
pub fn cheapest_first(cures: impl IntoIterator<Item = Cure>) -> Vec<Cure> {
    let mut all: Vec<Cure> = Vec::new();
    for cure in cures {
        let is_same = |it: &Cure| match cure.command.is_empty() {
            true => it.purpose == cure.purpose,
            false => it.command == cure.command,
        };
        if !all.iter().any(is_same) {
            all.push(cure);
        }
    }
    all.sort_by_key(|cure| cure.cost);
    all
}

/// The cures of a finding, as a list and as one line.
pub struct Advice {
    pub cures: Vec<Cure>,
    pub text: String,
}

impl From<Vec<Cure>> for Advice {
    fn from(cures: Vec<Cure>) -> Self {
        let cures = cheapest_first(cures);
        let texts = cures.iter().map(|it| match it.command.as_str() {
            "" => it.purpose.clone(),
            command => format!("{}: `{command}`", it.purpose),
        });
        let text = Vec::from_iter(texts).join("; ");
        Self { cures, text }
    }
}

impl From<Cure> for Advice {
    fn from(cure: Cure) -> Self {
        vec![cure].into()
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        let text = printable(text);
        let cures = Cure::all_in(&text);
        Self { cures, text }
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<String> {
        let line = |it: Cure| format!("{:?}|{}|{}", it.cost, it.purpose, it.command);
        Cure::all_in(text).into_iter().map(line).collect()
    }

    #[test]
    fn the_cures_of_a_text_come_in_the_order_of_their_cost() {
        assert_eq!(
            read(
                "run `clusterctl volume forget a` to start empty; `clusterctl volume restore a` continues with the backup; \
                 start the node, or wait, or go back with `clusterctl stack rollback s`"
            ),
            [
                "None|start the node, or wait|",
                "Pause|or go back with|clusterctl stack rollback s",
                "Changes|this command continues with the backup|clusterctl volume restore a",
                "Data|run this command to start empty|clusterctl volume forget a",
            ]
        );
        assert!(read("").is_empty());
    }

    #[test]
    fn quoted_text_is_not_divided_and_a_list_is_read_as_it_was_written() {
        assert_eq!(read("no file \"a; b\""), ["None|no file \"a; b\"|"]);
        let cures = vec![
            Cure::by_hand("wait"),
            Cure::new("look", "clusterctl exec a sh -c 'b; c'"),
        ];
        assert_eq!(Cure::all_in(&Advice::from(cures.clone()).text), cures);
    }
}
