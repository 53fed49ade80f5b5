//! Findings as lines of text, limited in number. Pure.

use crate::output::few;
use api::model::{Finding, FindingKind};

/// Maximum number of lines for one kind and severity.
const LINES_MAX: usize = 20;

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
    use api::model::{Severity, Subject, SubjectKind};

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
    fn further_findings_of_a_kind_are_counted() {
        let found: Vec<Finding> = (0..25).map(|n| short("a", &n.to_string())).collect();
        let lines = lines(&found, |_| true);
        assert_eq!(lines.len(), LINES_MAX + 1);
        assert!(lines[LINES_MAX].starts_with("5 more of the kind tasks_missing;"));
    }
}
