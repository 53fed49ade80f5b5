//! The frame around each page.

use super::parts;
use crate::pages::{Address, Page};
use crate::response::FILES_VERSION;
use crate::session::Session;
use api::model::AccountRole;
use maud::{DOCTYPE, Markup, html};

/// Shown in place of the cluster's name before the login.
const PRODUCT: &str = "clusterd";
/// Entries of the menu, each with the path of its icon in a square of 24 units.
const MENU: [(Page, &str); 7] = [
    (
        Page::Overview,
        "M4 4h7v7H4zM14 4h6v4h-6zM14 11h6v9h-6zM4 14h7v6H4z",
    ),
    (
        Page::Services,
        "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 16.5l9 5 9-5",
    ),
    (
        Page::Volumes,
        "M4 6c0-4 16-4 16 0s-16 4-16 0v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
    ),
    (
        Page::Routes,
        "M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0h18M12 3c-5 5-5 13 0 18c5-5 5-13 0-18",
    ),
    (Page::Jobs, "M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0M12 7v5l3 2"),
    (Page::Events, "M3 12h4l3-8 4 16 3-8h4"),
    (Page::Deploy, "M12 15V4M7 9l5-5 5 5M4 15v5h16v-5"),
];

fn document(title: &str, site: &str, body: &Markup) -> Markup {
    let file = |name: &str| format!("{name}?v={}", *FILES_VERSION);
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · " (site) }
                link rel="icon" href=(file("icon.svg"));
                link rel="stylesheet" href=(file("dashboard.css"));
                script type="module" src=(file("dashboard.js")) {}
            }
            (body)
        }
    }
}

fn brand(site: &str) -> Markup {
    html! { a.brand href="./" { img src={ "icon.svg?v=" (*FILES_VERSION) } alt="" width="26" height="26"; (site) } }
}

/// Returns a page without the menu.
pub fn bare(title: &str, content: &Markup) -> Markup {
    document(
        title,
        PRODUCT,
        &html! { body.bare { main.card { (brand(PRODUCT)) h1 { (title) } (content) } } },
    )
}

/// Returns a page that has only an error.
pub fn message(text: &str) -> Markup {
    bare(
        "Not available",
        &html! { (parts::error(text)) a.button href="./" { "Open the overview" } },
    )
}

/// Returns a page with the menu. The script keeps `content` current.
pub fn page(
    session: &Session,
    cluster: Option<String>,
    address: &Address,
    content: &Markup,
) -> Markup {
    let site = cluster.as_deref().unwrap_or(PRODUCT);
    let menu = MENU
        .iter()
        .filter(|(page, _)| *page != Page::Deploy || session.may("DeployStack"));
    let word = |role: AccountRole| match role {
        AccountRole::Viewer => "viewer",
        AccountRole::Operator => "operator",
        AccountRole::Admin => "admin",
        AccountRole::Deployer => "deployer",
    };
    let body = html! {
        body data-view=(address.page.path()) data-now=(rpc::now().0) {
            a.skip href="#main" { "Skip to the content" }
            aside {
                (brand(site))
                nav aria-label="Pages" {
                    @for (page, icon) in menu {
                        a href=(page.url_of("")) aria-current=[(*page == address.page.section()).then_some("page")] {
                            svg viewBox="0 0 24 24" aria-hidden="true" { path d=(icon) {} }
                            (page.title())
                        }
                    }
                }
                footer {
                    span id="connection" { "Connecting" }
                    @if let Some((name, role)) = &session.account {
                        form method="post" action="logout" {
                            span.account { (name) " " small { (word(*role)) } }
                            button { "Log out" }
                        }
                    }
                }
            }
            div.content {
                p.notice.warn id="outdated" role="alert" hidden {}
                noscript { (parts::error("Updates, times, charts, logs and actions need JavaScript.")) }
                main id="main" tabindex="-1" { (content) }
            }
            dialog id="dialog" aria-labelledby="dialog-title" {}
            div id="toasts" role="status" {}
        }
    };
    document(address.title(), site, &body)
}
