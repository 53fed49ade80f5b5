//! Content of a message, and its plain text. Pure.

use api::model::{Finding, FindingKind, Severity, Timestamp};
use serde::Serialize;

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
    /// Host name of the node whose loss the finding is, or follows from.
    pub lost_node: Option<String>,
}

impl Item {
    /// Returns the lost node that has caused the finding.
    pub fn caused_by(&self) -> Option<&str> {
        let node = self.lost_node.as_deref();
        node.filter(|_| self.finding.kind != FindingKind::NodeDown)
    }
}

#[derive(Debug, Clone)]
pub struct Message {
    pub phase: Phase,
    /// Lost nodes first, each followed by its effects; then the others, the gravest first.
    pub items: Vec<Item>,
}

impl Message {
    pub fn new(phase: Phase, mut items: Vec<Item>) -> Self {
        items.sort_by_cached_key(|item| {
            let node = item.lost_node.clone();
            let is_effect = item.caused_by().is_some();
            (node.is_none(), node, is_effect, item.finding.severity)
        });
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
        let mut cause_above = None;
        for (index, item) in self.items.iter().enumerate() {
            let is_effect = item.caused_by().is_some() && item.caused_by() == cause_above;
            if item.finding.kind == FindingKind::NodeDown {
                cause_above = item.lost_node.as_deref();
            }
            let mut whole = self.line(item, is_effect, index < CURES_MAX);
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

    fn line(&self, item: &Item, is_effect: bool, has_cure: bool) -> String {
        let Finding {
            severity,
            cause,
            cure,
            ..
        } = &item.finding;
        let part = |text: &str| shortened(&text.replace(char::is_control, " "), PART_MAX);
        let label = match (is_effect, self.phase, item.until) {
            (true, ..) => "  -".to_owned(),
            (_, Phase::Resolved, Some(until)) => {
                format!("Over after {}:", duration(until.since_ms(item.since)))
            }
            _ => match severity {
                Severity::Fault => "Fault:",
                Severity::Warning => "Warning:",
                Severity::Note => "Note:",
            }
            .to_owned(),
        };
        match has_cure && !is_effect && self.phase == Phase::Firing && !cure.is_empty() {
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
