//! The text of `clusterctl status` and `doctor` for people. Pure.

use super::report::Report;
use api::findings::{Problem, counts, groups, problems};
use api::model::{Command, Health, Severity};
use api::text::plural;

/// Most notes in a short status.
const NOTES_MAX: usize = 2;

/// Returns the faults and warnings in numbers, and what is up.
pub fn health(report: &Report) -> String {
    let severities = groups(&report.findings).into_iter().map(|it| it.severity);
    let counts = counts(severities.filter(|it| *it != Severity::Note));
    let verdict = if counts.is_empty() {
        "healthy"
    } else {
        &counts
    };
    let (nodes, services) = (report.nodes, report.healths.len());
    let mut up = format!(
        "{} of {nodes} {}",
        report.nodes_ready,
        plural(nodes, "node", "nodes")
    );
    let count = |is_counted: &dyn Fn(Health) -> bool| {
        report.healths.iter().filter(|it| is_counted(**it)).count()
    };
    if services > 0 {
        up += &format!(
            " and {} of {services} {}",
            count(&Health::is_up),
            plural(services, "service", "services")
        );
    }
    let mut text = format!(
        "{verdict}. {up} {} up",
        plural(nodes as usize + services, "is", "are")
    );
    for health in [Health::Starting, Health::Stopped] {
        if let same @ 1.. = count(&|it| it == health) {
            text += &format!(", {same} {} {}", plural(same, "is", "are"), health.as_str());
        }
    }
    text + "."
}

/// Returns the first names of the services that a user has stopped.
pub fn stopped(report: &Report) -> String {
    api::text::few(report.services_stopped.iter().map(String::as_str))
}

/// Returns the status that fits a screen of this height. `rows` returns the number of a terminal's rows that some lines take.
pub fn short(report: &Report, height: usize, rows: impl Fn(&[String]) -> usize) -> Vec<String> {
    let name = report
        .name
        .clone()
        .unwrap_or_else(|| crate::output::short_id(&report.cluster));
    let mut lines = vec![format!("Cluster {name}: {}", health(report))];
    if report.stale {
        lines.push(format!(
            "This is the last state that {} knows. It may be out of date.",
            report.answered_by
        ));
    }
    if !report.services_stopped.is_empty() {
        lines.push(format!("  Stopped: {}", stopped(report)));
    }
    let (urgent, notes): (Vec<_>, Vec<_>) = problems(&report.findings, true)
        .into_iter()
        .partition(|it| it.severity != Severity::Note);
    let mut left_out = Vec::new();
    for (index, problem) in urgent.iter().enumerate() {
        // A problem that doesn't fit keeps its first line.
        let forms = [
            problem.lines(),
            problem.facts(problem.severity.label())[..1].to_vec(),
        ];
        let fits = |form: &Vec<String>| index == 0 || rows(&lines) + rows(form) + 4 <= height;
        match forms.into_iter().enumerate().find(|it| fits(&it.1)) {
            Some((cut, form)) => {
                lines.extend([String::new()].into_iter().chain(form));
                left_out.extend((cut > 0).then_some(problem.severity));
            }
            None => left_out.push(problem.severity),
        }
    }
    let shown = if urgent.is_empty() { NOTES_MAX } else { 0 };
    if urgent.is_empty() {
        lines.push(match report.quorum.spare.unwrap_or(0) {
            0 => "  It has one manager, without which nothing can be deployed or replaced.".into(),
            spare => format!(
                "  It keeps working if {spare} of its {} managers {}.",
                report.quorum.voters,
                plural(spare, "fails", "fail")
            ),
        });
        lines.push(match report.last_backup_at {
            Some(at) => format!(
                "  Its settings were last backed up {}.",
                crate::time::ago(at, jiff::Timestamp::now())
            ),
            None => format!(
                "  Its settings have no backup: see {}",
                Command::backup_help()
            ),
        });
        lines.extend(
            notes
                .iter()
                .take(shown)
                .map(|it| it.facts("Note:").remove(0)),
        );
    }
    left_out.extend(notes.iter().skip(shown).map(|it| it.severity));
    if !left_out.is_empty() {
        lines.push(format!(
            "For more about {}: {}",
            counts(left_out),
            Command::status_verbose()
        ));
    }
    lines
}

/// Returns all problems, each after an empty line.
pub fn paragraphs(problems: &[Problem<'_>]) -> Vec<String> {
    let all = problems.iter();
    all.flat_map(|it| [String::new()].into_iter().chain(it.lines()))
        .collect()
}
