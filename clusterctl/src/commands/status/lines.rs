//! Findings as lines of text, limited in number. Pure.

use crate::output::few;
use api::findings::groups;
use api::model::{Finding, FindingKind, Severity};
use std::collections::BTreeSet;

/// Maximum number of lines for one kind and severity.
const LINES_MAX: usize = 20;

/// Returns the paragraphs of `status`, the gravest first. Consequences stand below their cause.
pub fn paragraphs(findings: &[Finding]) -> Vec<String> {
    let mut linked = groups(findings);
    linked.retain(|group| !group.consequences.is_empty());
    linked.truncate(LINES_MAX);
    let members = linked
        .iter()
        .flat_map(|group| group.consequences.iter().chain([&group.head]));
    let members: BTreeSet<_> = members.map(|found| found.key()).collect();
    let severities = [Severity::Fault, Severity::Warning, Severity::Note];
    let mut paragraphs = Vec::new();
    for (severity, label) in severities.into_iter().zip(["Warning", "Warning", "Note"]) {
        for group in linked.iter().filter(|group| group.severity == severity) {
            let mut text = format!("{label}: {}", group.head.text());
            for own in severities {
                let is_below =
                    |found: &Finding| found.severity == own && group.consequences.contains(&found);
                for line in lines(findings, is_below) {
                    text += &format!("\n  - {}: {line}", own.as_str());
                }
            }
            paragraphs.push(text);
        }
        let is_alone =
            |found: &Finding| found.severity == severity && !members.contains(&found.key());
        let alone = lines(findings, is_alone).into_iter();
        paragraphs.extend(alone.map(|line| format!("{label}: {line}")));
    }
    paragraphs
}

/// Returns the lines for the findings that `is_wanted` selects. Services that lack tasks for one reason share a line.
/// `findings` are sorted by severity and kind.
pub fn lines(findings: &[Finding], is_wanted: impl Fn(&Finding) -> bool) -> Vec<String> {
    let wanted: Vec<&Finding> = findings.iter().filter(|found| is_wanted(found)).collect();
    let mut lines = Vec::new();
    for alike in wanted.chunk_by(|a, b| (a.severity, a.kind) == (b.severity, b.kind)) {
        let groups = by_reason(alike);
        let (shown, more) = groups.split_at(groups.len().min(LINES_MAX));
        lines.extend(shown.iter().map(|group| line(group)));
        if let more @ 1.. = more.iter().map(Vec::len).sum::<usize>() {
            lines.push(format!(
                "{more} more of the kind {}; see `clusterctl status --format json`",
                alike[0].kind.as_str()
            ));
        }
    }
    lines
}

/// Returns the reason for which a service lacks tasks.
fn reason(found: &Finding) -> Option<&str> {
    let is_short = matches!(
        found.kind,
        FindingKind::TasksMissing | FindingKind::Starting
    );
    let (effect, reason) = found.cause.split_once(": ")?;
    (is_short && effect.contains(" runs ")).then_some(reason)
}

fn by_reason<'a>(findings: &[&'a Finding]) -> Vec<Vec<&'a Finding>> {
    let mut groups: Vec<Vec<&Finding>> = Vec::new();
    for &found in findings {
        let own = reason(found);
        let same = groups
            .iter()
            .position(|group| own.is_some() && reason(group[0]) == own);
        match same {
            Some(at) => groups[at].push(found),
            None => groups.push(vec![found]),
        }
    }
    groups
}

fn line(group: &[&Finding]) -> String {
    match group {
        [only] => only.text(),
        many => format!(
            "{} services run fewer tasks than configured ({}): {}; see `clusterctl service ls`",
            many.len(),
            few(many.iter().map(|found| found.object.name.as_str())),
            reason(many[0]).unwrap_or_default()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::findings::tasks_missing;
    use api::model::{Subject, SubjectKind};

    fn short(name: &str, reason: &str) -> Finding {
        let service = Subject::named(SubjectKind::Service, name, None);
        tasks_missing(&service, Severity::Fault, (0, 1), reason)
    }

    #[test]
    fn services_with_one_reason_share_a_line() {
        let mut found =
            Vec::from(["a", "b", "c", "d", "e"].map(|name| short(name, "no node is ready")));
        found.extend([short("db", "exit code 1"), short("web", "")]);
        assert_eq!(
            lines(&found, |_| true),
            [
                "5 services run fewer tasks than configured (a, b, c and 2 more): no node is ready; see \
                 `clusterctl service ls`",
                "service db runs 0 of 1 task: exit code 1; see `clusterctl service ps db`",
                "service web runs 0 of 1 task; see `clusterctl service ps web`",
            ]
        );
    }

    #[test]
    fn consequences_stand_below_their_cause_with_their_severity() {
        let cause =
            Subject::cluster().finding(Severity::Note, FindingKind::Update, "cause", "cure");
        let mut effect = short("db", "");
        effect.follows_from = Some(cause.as_cause());
        assert_eq!(
            paragraphs(&[effect, short("web", ""), cause]),
            [
                "Warning: cause; cure\n  - fault: service db runs 0 of 1 task; see `clusterctl service ps db`",
                "Warning: service web runs 0 of 1 task; see `clusterctl service ps web`",
            ]
        );
    }

    #[test]
    fn further_findings_of_a_kind_are_counted() {
        let found: Vec<Finding> = (0..25).map(|n| short("a", &n.to_string())).collect();
        let lines = lines(&found, |_| true);
        assert_eq!(lines.len(), LINES_MAX + 1);
        assert!(lines[LINES_MAX].starts_with("5 more of the kind tasks_missing;"));
    }
}
