//! The text of plans, as the command line prints it and the dashboard shows it.

use crate::model::{Feature, LEVEL_0_8, RestoreSource, bin_origin, short_snapshot};
use crate::proto::stack_change::Action;
use crate::proto::{RestoreStatus, SettingChange, StackChange};
use crate::setting_text::setting_line;
use crate::text::{ago, format_timestamp, plural};

/// The dry run of a restore. A leader below its level would restore instead.
pub const RESTORE_PLAN: Feature = Feature {
    level: LEVEL_0_8,
    name: "the plan of a restore",
};

/// A line of the plan of a deploy or a rollback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub kind: LineKind,
    /// Begins with the sign of the change, if it has one.
    pub text: String,
}

/// Type of a [`Line`]. All except `Object` belong to the object above them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineKind {
    /// A service, network, volume, secret or config, with the effect on its tasks.
    Object(Action),
    /// The way in which the tasks are replaced.
    Replacement,
    OldSetting,
    NewSetting,
}

/// Returns the changes as a diff: each object with its old settings after `-` and its new ones after `+`.
#[must_use]
pub fn diff(changes: &[StackChange]) -> Vec<Line> {
    let mut lines = Vec::new();
    for change in changes {
        lines.push(Line {
            kind: LineKind::Object(change.action()),
            text: object(change),
        });
        if !change.replacement.is_empty() {
            lines.push(Line {
                kind: LineKind::Replacement,
                text: change.replacement.clone(),
            });
        }
        for setting in &change.settings {
            let sides = [
                (LineKind::OldSetting, '-', &setting.old),
                (LineKind::NewSetting, '+', &setting.new),
            ];
            for (kind, sign, value) in sides {
                let Some(value) = value else { continue };
                let line = setting_line(&setting.setting, &value.replace('\n', "\\n"));
                let text = format!("{sign} {line}");
                lines.push(Line { kind, text });
            }
        }
    }
    lines
}

/// Returns the [`diff`] for a person, who needs neither what stays nor the defaults of a new policy.
#[must_use]
pub fn brief_diff(changes: &[StackChange]) -> Vec<Line> {
    let mut shown = changes.to_vec();
    shown.retain(|change| change.action() != Action::Unchanged);
    for setting in shown.iter_mut().flat_map(|change| &mut change.settings) {
        if is_backup_default(setting) {
            setting.new = None;
        }
    }
    diff(&shown)
}

fn is_backup_default(change: &SettingChange) -> bool {
    change.setting.starts_with("backup.") && matches!(change.new.as_deref(), Some("" | "false"))
}

fn object(change: &StackChange) -> String {
    let sign = match change.action() {
        Action::Created => '+',
        Action::Changed => '~',
        Action::Removed => '-',
        Action::Unchanged => '=',
    };
    let mut text = format!("{sign} {} {}", change.kind, change.name);
    let mut separator = ':';
    for (count, one, many) in [
        (change.tasks_restarted, "task restarts", "tasks restart"),
        (change.tasks_stopped, "task stops", "tasks stop"),
        (change.tasks_started, "task starts", "tasks start"),
    ] {
        if count > 0 {
            text += &format!("{separator} {count} {}", plural(count, one, many));
            separator = ',';
        }
    }
    text
}

/// Returns true if a plan changes nothing.
#[must_use]
pub fn is_idle(changes: &[StackChange]) -> bool {
    changes
        .iter()
        .all(|change| change.action() == Action::Unchanged)
}

/// Returns the sentence that counts the changes.
#[must_use]
pub fn summary(changes: &[StackChange]) -> String {
    if is_idle(changes) {
        return "Nothing would change.".into();
    }
    let restarts: u32 = changes.iter().map(|change| change.tasks_restarted).sum();
    format!(
        "{}; {restarts} {} restart.",
        counts(changes),
        plural(restarts, "task would", "tasks would"),
    )
}

/// Counts the objects by their action.
#[must_use]
pub fn counts(changes: &[StackChange]) -> String {
    format!(
        "{} created, {} changed, {} removed, {} unchanged",
        count(changes, Action::Created),
        count(changes, Action::Changed),
        count(changes, Action::Removed),
        count(changes, Action::Unchanged),
    )
}

fn count(changes: &[StackChange], action: Action) -> usize {
    changes
        .iter()
        .filter(|change| change.action() == action)
        .count()
}

/// Returns the sentences of the plan of a restore, apart from its notes.
#[must_use]
pub fn restore(planned: &RestoreStatus, now: jiff::Timestamp) -> Vec<String> {
    let mut lines = vec![format!("This restores {}.", restored_data(planned, now))];
    if !planned.services.is_empty() {
        lines.push(format!(
            "{} {} for the switch. The present data is set aside.",
            planned.services.join(", "),
            plural(planned.services.len(), "stops", "stop")
        ));
    }
    lines
}

/// Names the volumes of a restore, their node, and the source and the time of their data.
#[must_use]
pub fn restored_data(status: &RestoreStatus, now: jiff::Timestamp) -> String {
    let state = status.state.clone().unwrap_or_default();
    let snapshot = short_snapshot(&state.snapshot);
    let source = match state.kind() {
        RestoreSource::SetAside if bin_origin(&state.source).is_some() => {
            "the data that was removed at".to_owned()
        }
        RestoreSource::SetAside => "the data that was set aside at".to_owned(),
        RestoreSource::Live => format!("the data of {} at", state.source),
        RestoreSource::PointInTime => "its archive, as of".to_owned(),
        RestoreSource::Snapshot | RestoreSource::Dump => format!("snapshot {snapshot} of"),
    };
    let origin = format!(
        "on node {} from {source} {} ({})",
        status.node,
        format_timestamp(state.taken_at),
        ago(state.taken_at, now)
    );
    if state.kind() != RestoreSource::PointInTime || status.volumes.len() <= 1 {
        return format!("{} {origin}", status.volumes.join(", "));
    }
    let mut others = status.volumes.clone();
    others.retain(|name| *name != state.source);
    format!(
        "{} {origin}, and {} from snapshot {snapshot}",
        state.source,
        others.join(", ")
    )
}
