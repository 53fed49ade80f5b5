//! Small parts of pages.

use crate::fields::link;
use crate::pages::{Address, Page};
use maud::{Markup, html};

/// Rows of a long table on one page.
const ROWS_MAX: usize = 100;

/// Colour of a state, the gravest first. A text always goes with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Bad,
    Warn,
    Busy,
    Good,
    Idle,
}

impl Tone {
    pub fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Warn => "warn",
            Self::Busy => "busy",
            Self::Good => "good",
            Self::Idle => "idle",
        }
    }
}

pub fn badge(tone: Tone, text: &str) -> Markup {
    html! { span class={ "badge " (tone.class()) } { (text) } }
}

/// Returns a link to the page of an object, with its name as the text.
pub fn named(page: Page, name: &str) -> Markup {
    html! { @if name.is_empty() { "–" } @else { a href=(page.url_of(name)) { (name) } } }
}

/// Returns a message of the cluster, with its `commands` set apart.
pub fn prose(text: &str) -> Markup {
    let is_paired = text.matches('`').count().is_multiple_of(2);
    html! {
        span.prose {
            @if is_paired {
                @for (index, part) in text.split('`').enumerate() {
                    @if index % 2 == 1 { code { (part) } } @else { (part) }
                }
            } @else { (text) }
        }
    }
}

pub fn notice(tone: Tone, text: &str) -> Markup {
    html! { p class={ "notice " (tone.class()) } { (prose(text)) } }
}

pub fn error(text: &str) -> Markup {
    html! { p.notice.bad role="alert" { (prose(text)) } }
}

/// Returns the title of a page, below a link to its parent.
pub fn heading(
    parent: Option<(&str, String)>,
    title: &str,
    badges: &Markup,
    buttons: &Markup,
) -> Markup {
    html! {
        header id="heading" {
            div {
                @if let Some((name, url)) = parent { a.parent href=(url) { (name) } }
                div.title { h1 { (title) } (badges) }
            }
            div.buttons { (buttons) }
        }
    }
}

pub fn title(title: &str) -> Markup {
    heading(None, title, &html! {}, &html! {})
}

/// Returns a card with a title. The script finds it again by its `id`.
pub fn card(id: &str, title: &str, content: &Markup) -> Markup {
    html! { section.card id=(id) { header { h2 { (title) } } (content) } }
}

/// Returns the content of an empty list: a statement, and the way to fill the list.
pub fn empty(statement: &str, hint: &str) -> Markup {
    html! { div.empty { strong { (statement) } @if !hint.is_empty() { p { (prose(hint)) } } } }
}

pub fn table(columns: &[&str], rows: &Markup) -> Markup {
    html! {
        table {
            thead { tr { @for column in columns { th scope="col" { (column) } } } }
            tbody { (rows) }
        }
    }
}

/// Returns one row of a list of properties; nothing without values.
pub fn property<T: AsRef<str>>(name: &str, values: impl IntoIterator<Item = T>) -> Markup {
    let values: Vec<T> = values.into_iter().collect();
    html! {
        @if !values.is_empty() {
            div { dt { (name) } dd { @for value in &values { div { (value.as_ref()) } } } }
        }
    }
}

/// Returns a command with a button that copies it.
pub fn command(line: &str) -> Markup {
    html! { div.command { code { (line) } button type="button" data-copy { "Copy" } } }
}

/// Returns a button that opens the dialog of an action.
pub fn action(label: &str, fields: &[(&str, &str)]) -> Markup {
    html! { button type="button" data-action=(link("action", fields)) { (label) } }
}

/// Returns the place of the region that arrives later, because it needs answers of the nodes.
pub fn detail() -> Markup {
    html! { div id="detail" data-keep { div.card.loading { "Loading…" } } }
}

/// Returns the rows that the field `page` selects, and links to the other pages.
pub fn paged<'a, T>(address: &Address, rows: &'a [T]) -> (&'a [T], Markup) {
    let last = rows.len().div_ceil(ROWS_MAX).max(1);
    let page = address
        .query
        .get("page")
        .parse()
        .unwrap_or(1)
        .clamp(1, last);
    let (start, end) = ((page - 1) * ROWS_MAX, rows.len().min(page * ROWS_MAX));
    let url = |page: usize| address.url_with("page", &page.to_string());
    let links = html! {
        @if last > 1 {
            nav.pager aria-label="Pages of the table" {
                span { (start + 1) "–" (end) " of " (rows.len()) }
                @if page > 1 { a.button href=(url(page - 1)) { "Previous" } }
                @if page < last { a.button href=(url(page + 1)) { "Next" } }
            }
        }
    };
    (&rows[start..end], links)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fields::Fields;

    #[test]
    fn a_page_beyond_the_table_shows_its_end() {
        let rows: Vec<usize> = (0..250).collect();
        let shown = |query: &str, rows: &[usize]| {
            let address = Address::parse("events", Fields::parse(query.as_bytes())).unwrap();
            let (rows, _) = paged(&address, rows);
            (rows.first().copied(), rows.len())
        };
        assert_eq!(shown("page=x", &rows), (Some(0), 100));
        assert_eq!(shown("page=0", &rows), (Some(0), 100));
        assert_eq!(shown("page=99", &rows), (Some(200), 50));
        assert_eq!(shown("page=2", &[]), (None, 0));
    }

    #[test]
    fn commands_in_a_message_stay_text() {
        let html = prose("run `a <b>` now").into_string();
        assert!(html.contains("run <code>a &lt;b&gt;</code> now"), "{html}");
        assert!(prose("a ` b").into_string().contains("a ` b"));
    }
}
