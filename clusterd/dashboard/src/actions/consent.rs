//! Consent in forms. A form lists the effects that need it, and its checkbox sends their ids with the next request.
//!
//! The leader decides what needs consent and who may give it. It asks only administrators.

use crate::fields::Fields;
use crate::view::{parts, text};
use api::proto::ConsentQuestion;
use maud::{Markup, html};

/// Name of the checkbox. Its value is a JSON list, because an id may contain any character.
const FIELD: &str = "accept";

/// Returns the ids of the effects that a form accepts.
pub(super) fn accepted(form: &Fields) -> Vec<String> {
    serde_json::from_str(form.get(FIELD)).unwrap_or_default()
}

/// Returns the effects of a question, with the checkbox that accepts them and the `earlier` ones. The browser doesn't send the
/// form until it is checked.
pub(super) fn ask(question: Option<&ConsentQuestion>, earlier: &[String]) -> Markup {
    let Some(question) = question.filter(|question| !question.effects.is_empty()) else {
        return html! {};
    };
    let mut ids = question.ids();
    ids.retain(|id| !earlier.contains(id));
    ids.extend_from_slice(earlier);
    html! {
        div.consent.notice.warn role="alert" {
            strong { "This change needs your consent:" }
            ul {
                @for effect in &question.effects {
                    li {
                        (parts::prose(&effect.text))
                        @if !effect.alternative.is_empty() { " " span.muted { (parts::prose(&effect.alternative)) } }
                        " " code { (option(&effect.id)) }
                    }
                }
            }
            @if !question.note.is_empty() { p { (parts::prose(&question.note)) } }
            label {
                input type="checkbox" name=(FIELD) value=(serde_json::json!(ids).to_string()) required;
                "I accept these effects"
            }
        }
    }
}

/// Returns a command line with the options that accept these effects.
pub(super) fn command(mut line: String, ids: &[String]) -> Markup {
    for id in ids {
        line += &format!(" {}", option(id));
    }
    parts::command(&line)
}

fn option(id: &str) -> String {
    text::quoted(&["--accept", id])
}
