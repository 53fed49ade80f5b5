//! The plan of a deploy or a rollback. The text is that of the command line.

use super::parts::Tone;
use api::plan_text::{self, Line, LineKind};
use api::proto::StackChange;
use api::proto::stack_change::Action;
use maud::{Markup, html};

/// Returns the changes as a diff, above their summary.
pub fn changes(changes: &[StackChange], summary: &str) -> Markup {
    html! {
        div.plan {
            @for line in plan_text::brief_diff(changes) { (row(&line)) }
            p { (summary) }
        }
    }
}

fn row(line: &Line) -> Markup {
    match line.kind {
        LineKind::Object(action) => html! { strong class=(tone(action).class()) { (line.text) } },
        LineKind::Replacement => html! { span.muted { (line.text) } },
        LineKind::OldSetting => html! { del.bad { (line.text) } },
        LineKind::NewSetting => html! { ins.good { (line.text) } },
    }
}

fn tone(action: Action) -> Tone {
    match action {
        Action::Created => Tone::Good,
        Action::Changed => Tone::Busy,
        Action::Removed => Tone::Bad,
        Action::Unchanged => Tone::Idle,
    }
}
