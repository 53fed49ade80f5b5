//! Output of `clusterctl deploy --plan`: what a deploy would change.

use crate::consent;
use crate::output::{self, Format};
use anyhow::Result;
use api::plan_text::{self, Line, LineKind};
use api::proto::stack_change::Action;
use api::proto::{ConsentQuestion, DeployStackReply, SettingChange, StackChange};
use serde::Serialize;

/// A change in `--plan --format json`.
#[derive(Serialize)]
struct Row<'a> {
    kind: &'a str,
    name: &'a str,
    action: &'static str,
    settings: Vec<Setting<'a>>,
    tasks_restarted: u32,
    tasks_stopped: u32,
    tasks_started: u32,
    #[serde(skip_serializing_if = "str::is_empty")]
    replacement: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    effects: Vec<EffectRow>,
}

/// An effect that needs consent, in JSON.
#[derive(Serialize)]
pub struct EffectRow {
    id: String,
    text: String,
}

/// Returns the effects of a question for JSON.
pub fn effect_rows(question: Option<ConsentQuestion>) -> Vec<EffectRow> {
    let effects = question.unwrap_or_default().effects.into_iter();
    let rows = effects.map(|effect| EffectRow {
        id: effect.id,
        text: effect.text,
    });
    rows.collect()
}

#[derive(Serialize)]
struct Setting<'a> {
    setting: &'a str,
    old: Option<&'a str>,
    new: Option<&'a str>,
}

/// Returns the name of an action in JSON.
fn action(change: &StackChange) -> &'static str {
    match change.action() {
        Action::Created => "created",
        Action::Changed => "changed",
        Action::Removed => "removed",
        Action::Unchanged => "unchanged",
    }
}

/// Prints the changes of a stack.
///
/// # Errors
/// If stdout can't be written.
pub fn show(changes: &[StackChange], format: Format) -> Result<()> {
    if format == Format::Json {
        return output::json(&changes.iter().map(row).collect::<Vec<_>>());
    }
    if !crate::screen::is_brief() {
        return output::lines(&text(changes));
    }
    output::lines(&indented(plan_text::brief_diff(changes)))?;
    output::line(summary(changes))
}

/// Does the same as [`show`], and adds the effects that need consent. The JSON has those and the command's warnings in a last row
/// for the stack itself.
///
/// # Errors
/// If stdout can't be written.
pub fn show_for_stack(name: &str, planned: &DeployStackReply, format: Format) -> Result<()> {
    let changes = &planned.changes;
    let warnings = crate::screen::warnings();
    let effects = effect_rows(planned.question.clone());
    if format != Format::Json || (warnings.is_empty() && effects.is_empty()) {
        show(changes, format)?;
        consent::show_planned(planned.question.as_ref());
        return Ok(());
    }
    let is_unchanged = changes
        .iter()
        .all(|change| change.action() == Action::Unchanged);
    let action = if is_unchanged {
        Action::Unchanged
    } else {
        Action::Changed
    };
    let stack = StackChange {
        kind: "stack".into(),
        name: name.into(),
        action: action.into(),
        ..StackChange::default()
    };
    let mut rows: Vec<Row<'_>> = changes.iter().map(row).collect();
    rows.push(Row {
        warnings,
        effects,
        ..row(&stack)
    });
    output::json(&rows)
}

/// Prints the differences between two releases, without a summary.
///
/// # Errors
/// If stdout can't be written.
pub fn show_difference(changes: &[StackChange], format: Format) -> Result<()> {
    match format {
        Format::Json => show(changes, format),
        _ => output::lines(&indented(plan_text::diff(changes))),
    }
}

fn row(change: &StackChange) -> Row<'_> {
    Row {
        kind: &change.kind,
        name: &change.name,
        action: action(change),
        settings: change.settings.iter().map(setting).collect(),
        tasks_restarted: change.tasks_restarted,
        tasks_stopped: change.tasks_stopped,
        tasks_started: change.tasks_started,
        replacement: &change.replacement,
        warnings: Vec::new(),
        effects: Vec::new(),
    }
}

fn setting(change: &SettingChange) -> Setting<'_> {
    Setting {
        setting: &change.setting,
        old: change.old.as_deref(),
        new: change.new.as_deref(),
    }
}

fn indented(lines: Vec<Line>) -> Vec<String> {
    let texts = lines.into_iter().map(|line| match line.kind {
        LineKind::Object(_) => line.text,
        LineKind::Replacement | LineKind::OldSetting | LineKind::NewSetting => {
            format!("    {}", line.text)
        }
    });
    texts.collect()
}

/// Returns the diff with a summary.
fn text(changes: &[StackChange]) -> Vec<String> {
    let mut lines = indented(plan_text::diff(changes));
    lines.push(summary(changes));
    lines
}

fn summary(changes: &[StackChange]) -> String {
    let summary = plan_text::summary(changes);
    if plan_text::is_idle(changes) {
        return summary;
    }
    format!("{summary} Nothing was deployed.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(name: &str, action: Action) -> StackChange {
        StackChange {
            kind: "service".into(),
            name: name.into(),
            action: action.into(),
            ..StackChange::default()
        }
    }

    #[test]
    fn changes_are_shown_as_a_diff() {
        let setting = |setting: &str, old: Option<&str>, new: Option<&str>| SettingChange {
            setting: setting.into(),
            old: old.map(Into::into),
            new: new.map(Into::into),
        };
        let changes = [
            StackChange {
                tasks_started: 1,
                ..change("shop_new", Action::Created)
            },
            StackChange {
                settings: vec![
                    setting("image", Some("web:1"), Some("web:2")),
                    setting("environment.MOTD", None, Some("a\nb")),
                ],
                tasks_restarted: 2,
                tasks_stopped: 1,
                ..change("shop_web", Action::Changed)
            },
            change("shop_db", Action::Unchanged),
        ];
        assert_eq!(
            text(&changes),
            [
                "+ service shop_new: 1 task starts",
                "~ service shop_web: 2 tasks restart, 1 task stops",
                "    - image: web:1",
                "    + image: web:2",
                "    + environment.MOTD: a\\nb",
                "= service shop_db",
                "1 created, 1 changed, 0 removed, 1 unchanged; 2 tasks would restart. Nothing was deployed.",
            ]
        );
        assert_eq!(
            text(&changes[2..]),
            ["= service shop_db", "Nothing would change."]
        );
    }
}
