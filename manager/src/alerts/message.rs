//! Content of a message, and its plain text. Pure.

use api::findings::groups;
use api::model::{Finding, FindingKind, Severity, Timestamp};
use serde::Serialize;
use std::borrow::Borrow;

/// Maximum size of a cause or a cure in the text, bytes.
const PART_MAX: usize = 400;
/// Maximum number of findings whose cure the text gives.
const CURES_MAX: usize = 5;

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
        let parts = [Severity::Fault, Severity::Warning, Severity::Note].map(|severity| {
            let items = self.items.iter();
            let count = items.filter(|i| i.finding.severity == severity).count();
            (count > 0).then(|| counted(count as u64, severity.as_str()))
        });
        let counts = parts.into_iter().flatten().collect::<Vec<_>>().join(", ");
        match self.phase {
            Phase::Firing => counts,
            Phase::Resolved => format!("resolved: {counts}"),
            Phase::Test => "test".into(),
        }
    }

    /// Returns a line for each finding, within `bytes_max` after `escape`. The last line counts those that don't fit.
    pub fn text(&self, bytes_max: usize, escape: fn(&str) -> String) -> String {
        const LAST_LINE: usize = 32;
        if self.phase == Phase::Test {
            return "This is a test. The cluster sends its alerts here.".into();
        }
        let mut lines: Vec<String> = Vec::new();
        let mut bytes = LAST_LINE;
        let rows = groups(&self.items).into_iter().flat_map(|group| {
            let below = group.consequences.into_iter().map(|item| (item, None));
            std::iter::once((group.head, Some(group.severity))).chain(below)
        });
        for (index, (item, severity)) in rows.enumerate() {
            let mut whole = self.line(item, severity, index < CURES_MAX);
            let mut line = escape(&whole);
            // Escapes can make even the first line too long.
            while index == 0 && bytes + line.len() >= bytes_max && whole.len() > 8 {
                whole = shortened(&whole, whole.len() / 2);
                line = escape(&whole);
            }
            bytes += line.len() + 1;
            if bytes > bytes_max {
                lines.push(format!("and {} more", self.items.len() - index));
                break;
            }
            lines.push(line);
        }
        lines.join("\n")
    }

    /// Returns the line of a finding. `severity` is that of its group, and absent for a consequence.
    fn line(&self, item: &Item, severity: Option<Severity>, has_cure: bool) -> String {
        let Finding { cause, cure, .. } = &item.finding;
        let part = |text: &str| shortened(&text.replace(char::is_control, " "), PART_MAX);
        let label = match (severity, self.phase, item.until) {
            (None, ..) => "  -".to_owned(),
            (_, Phase::Resolved, Some(until)) => {
                format!("Over after {}:", duration(until.since_ms(item.since)))
            }
            (Some(severity), ..) => match severity {
                Severity::Fault => "Fault:",
                Severity::Warning => "Warning:",
                Severity::Note => "Note:",
            }
            .to_owned(),
        };
        match has_cure && severity.is_some() && self.phase == Phase::Firing && !cure.is_empty() {
            true => format!("{label} {}; {}", part(cause), part(cure)),
            false => format!("{label} {}", part(cause)),
        }
    }
}

fn counted(count: u64, word: &str) -> String {
    format!("{count} {word}{}", if count == 1 { "" } else { "s" })
}

/// Returns a duration in one unit, such as "5 minutes".
pub fn duration(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ 0..120 => counted(seconds, "second"),
        seconds @ 120..7_200 => counted(seconds / 60, "minute"),
        seconds @ 7_200..172_800 => counted(seconds / 3_600, "hour"),
        seconds => counted(seconds / 86_400, "day"),
    }
}

/// Cuts a text to at most `bytes_max` bytes, which have to be 3 or more.
pub fn shortened(text: &str, bytes_max: usize) -> String {
    match text.len() <= bytes_max {
        true => text.to_owned(),
        false => format!("{}...", &text[..text.floor_char_boundary(bytes_max - 3)]),
    }
}
