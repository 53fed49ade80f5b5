//! Login and logout of the published dashboard. The managers check passwords and keep sessions.

use crate::fields::{Fields, link};
use crate::pages::Address;
use crate::response::{self, Response, code_of};
use crate::server::Dashboard;
use crate::session::{login_of, reason, within};
use crate::view::{layout, parts};
use api::model::Command;
use api::model::Timestamp;
use api::proto::{Confidential, LogInRequest};
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue, StatusCode};
use maud::{Markup, html};
use std::time::Duration;
use tonic::Code;

/// The prefix makes browsers refuse such a cookie from other hosts of the domain, and without HTTPS.
const COOKIE_NAME: &str = "__Host-dashboard";
const CALL_BOUND: Duration = Duration::from_secs(20);

/// Returns the token in a request's cookie; empty without one.
pub(crate) fn token(headers: &HeaderMap) -> String {
    let lines = headers.get_all(COOKIE).iter();
    let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let own = cookies
        .filter_map(|cookie| form_urlencoded::parse(cookie.trim_ascii()).next())
        .find(|(name, _)| name == COOKIE_NAME);
    own.map(|(_, token)| token.into_owned()).unwrap_or_default()
}

/// `Lax` lets a link in a chat open a page. Requests that change something also need the right `Origin`.
fn cookie(token: &str, age_s: u64) -> String {
    let token: String = form_urlencoded::byte_serialize(token.as_bytes()).collect();
    format!("{COOKIE_NAME}={token}; Max-Age={age_s}; Path=/; Secure; HttpOnly; SameSite=Lax")
}

fn with_cookie(mut response: Response, cookie: String) -> Response {
    // The text is printable ASCII.
    if let Ok(value) = HeaderValue::try_from(cookie) {
        response.headers_mut().insert(SET_COOKIE, value);
    }
    response
}

/// Returns the client's address, which the proxy sets itself, also behind a trusted one.
fn client_address(headers: &HeaderMap) -> &str {
    let value = headers.get("x-real-ip");
    value.and_then(|it| it.to_str().ok()).unwrap_or_default()
}

/// Returns the page to open after a login. It is always one of the dashboard.
fn destination(next: &str) -> String {
    let (path, query) = next.split_once('?').unwrap_or((next, ""));
    Address::parse(path, Fields::parse(query.as_bytes()))
        .map_or_else(|| link("", &[]), |page| page.url())
}

fn form(fields: &Fields, error: Option<&str>) -> Markup {
    let name = fields.get("name");
    layout::bare(
        "Log in",
        &html! {
            form method="post" action="login" {
                @if let Some(error) = error { (parts::error(error)) }
                input type="hidden" name="next" value=(fields.get("next"));
                label { "Name"
                    input name="name" value=(name) autocomplete="username" autocapitalize="none" required autofocus[name.is_empty()];
                }
                label { "Password"
                    input type="password" name="password" autocomplete="current-password" required autofocus[!name.is_empty()];
                }
                label { "One-time code, if you have set one up"
                    input name="code" inputmode="numeric" autocomplete="one-time-code";
                }
                button.primary { "Log in" }
            }
            p.muted { "An administrator adds users with " code { (Command::any_user_add().line()) } "." }
        },
    )
}

pub(crate) fn page(query: &Fields) -> Response {
    response::html(StatusCode::OK, form(query, None))
}

pub(crate) async fn log_in(
    dashboard: &Dashboard,
    headers: &HeaderMap,
    fields: &Fields,
) -> Response {
    let request = LogInRequest {
        name: fields.get("name").trim().to_owned(),
        password: Some(Confidential {
            text: fields.get("password").to_owned(),
        }),
        code: Some(Confidential {
            text: fields.get("code").to_owned(),
        }),
        client: client_address(headers).to_owned(),
    };
    let login = match within(CALL_BOUND, dashboard.own_client(false).log_in(request)).await {
        Ok(login) => login.into_inner(),
        Err(status) => {
            // Other errors describe the cluster, and the visitor is unknown.
            let text = match status.code() {
                Code::Unauthenticated | Code::ResourceExhausted | Code::InvalidArgument => {
                    reason(&status)
                }
                _ => &format!(
                    "the managers can't check the password now; {} works without a login",
                    Command::dashboard()
                ),
            };
            return response::html(code_of(&status), form(fields, Some(text)));
        }
    };
    let age_s = Timestamp(login.expires_at).since_ms(rpc::now()) / 1000;
    let cookie = cookie(&login.token.unwrap_or_default().text, age_s);
    with_cookie(response::redirect(&destination(fields.get("next"))), cookie)
}

pub(crate) async fn log_out(dashboard: &Dashboard, headers: &HeaderMap) -> Response {
    let token = token(headers);
    let ended = match token.is_empty() {
        true => Ok(()),
        false => within(
            CALL_BOUND,
            dashboard.own_client(false).log_out(login_of(&token)),
        )
        .await
        .map(drop),
    };
    let response = match ended {
        Err(status) if status.code() != Code::Unauthenticated => response::html(
            code_of(&status),
            layout::message(
                "This browser is logged out, but the managers could not end its session. It lasts until it expires.",
            ),
        ),
        _ => response::redirect("login"),
    };
    with_cookie(response, cookie("", 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_the_cookie() {
        let set = cookie("a+b/c=; d", 60);
        let pair = set.split(';').next().unwrap();
        let mut headers = HeaderMap::new();
        assert_eq!(token(&headers), "");
        headers.append(
            COOKIE,
            "dashboard=1; x=y&__Host-dashboard=2".parse().unwrap(),
        );
        headers.append(COOKIE, format!("other=3; {pair}").parse().unwrap());
        assert_eq!(token(&headers), "a+b/c=; d");
    }

    #[test]
    fn a_login_leads_only_to_a_page_of_the_dashboard() {
        assert_eq!(destination("service?name=a%20b"), "service?name=a+b");
        for next in [
            "",
            "//other.test",
            "https://other.test/jobs",
            "/\\other.test",
            "logout",
        ] {
            assert_eq!(destination(next), "./", "{next}");
        }
    }

    #[test]
    fn attempts_count_for_the_client_and_not_for_its_balancer() {
        let mut headers = HeaderMap::new();
        headers.append("x-forwarded-for", "192.0.2.3, 10.0.0.1".parse().unwrap());
        headers.append("x-real-ip", "192.0.2.3".parse().unwrap());
        assert_eq!(client_address(&headers), "192.0.2.3");
    }
}
