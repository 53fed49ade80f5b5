//! Content of a message, and its plain text. Pure.

use api::findings::{COMMAND_INDENT, Problem, counts, groups, problems};
use api::model::{Finding, FindingKind, Severity, Timestamp};
use planner::findings::alerts::duration;
use serde::Serialize;
use std::borrow::Borrow;

/// Maximum size of a line of the text, bytes.
const PART_MAX: usize = 400;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Firing,
    Resolved,
    Test,
}

/// A finding in a message.
#[derive(Debug, Clone)]
pub struct Item {
    pub finding: Finding,
    pub since: Timestamp,
    /// Its end, if it has ended.
    pub until: Option<Timestamp>,
}

impl Item {
    /// Returns the lost node that has caused the finding.
    pub fn caused_by(&self) -> Option<&str> {
        let cause = self.finding.follows_from.as_ref()?;
        (cause.kind == FindingKind::NodeDown).then_some(&cause.object.name)
    }
}

impl Borrow<Finding> for Item {
    fn borrow(&self) -> &Finding {
        &self.finding
    }
}

#[derive(Debug, Clone)]
pub struct Message {
    pub phase: Phase,
    /// The gravest first, each cause followed by its consequences.
    pub items: Vec<Item>,
}

impl Message {
    pub fn new(phase: Phase, mut items: Vec<Item>) -> Self {
        items.sort_by_key(|item| item.finding.severity);
        let grouped = groups(&items).into_iter();
        let grouped = grouped.flat_map(|group| [vec![group.head], group.consequences].concat());
        let items = grouped.cloned().collect();
        Self { phase, items }
    }

    /// Returns the gravest severity of the findings.
    pub fn severity(&self) -> Option<Severity> {
        self.items.iter().map(|item| item.finding.severity).min()
    }

    /// Returns a summary such as "1 fault, 2 warnings". It is ASCII, and has no text of users.
    pub fn title(&self) -> String {
        let counts = counts(groups(&self.items).iter().map(|it| it.severity));
        match self.phase {
            Phase::Firing => counts,
            Phase::Resolved => format!("resolved: {counts}"),
            Phase::Test => "test".into(),
        }
    }

    /// Returns a paragraph for each problem, within `bytes_max` after `escape`. The last line counts those that don't fit.
    pub fn text(&self, bytes_max: usize, escape: fn(&str) -> String) -> String {
        const LAST_LINE: usize = 32;
        if self.phase == Phase::Test {
            return "This is a test. The cluster sends its alerts here.".into();
        }
        let (all, mut text) = (problems(&self.items, true), String::new());
        for (index, problem) in all.iter().enumerate() {
            let lines = self.lines(problem);
            let within = |line_max| {
                // A part of a command could be another command.
                let whole = lines
                    .iter()
                    .filter(|it| !it.starts_with(COMMAND_INDENT) || it.len() <= line_max);
                Vec::from_iter(whole.map(|it| escape(&shortened(it, line_max)))).join("\n")
            };
            let fits = |part: &String| text.len() + part.len() + LAST_LINE <= bytes_max;
            // Escapes can make even the first problem too long.
            let mut sizes =
                (0..if index == 0 { 6 } else { 1 }).map(|halved| within(PART_MAX >> halved));
            let Some(part) = sizes.find(fits) else {
                return format!("{text}and {} more", all.len() - index);
            };
            text += &(part + "\n\n");
        }
        text.trim_end().into()
    }

    fn lines(&self, problem: &Problem<'_, Item>) -> Vec<String> {
        let Item { since, until, .. } = problem.head;
        let lines = match until.filter(|_| self.phase == Phase::Resolved) {
            Some(until) => {
                problem.facts(&format!("Over after {}:", duration(until.since_ms(*since))))
            }
            None => problem.lines(),
        };
        lines
            .iter()
            .map(|line| line.replace(char::is_control, " "))
            .collect()
    }
}

/// Cuts a text to at most `bytes_max` bytes, which have to be 3 or more.
pub fn shortened(text: &str, bytes_max: usize) -> String {
    match text.len() <= bytes_max {
        true => text.to_owned(),
        false => format!("{}...", &text[..text.floor_char_boundary(bytes_max - 3)]),
    }
}
