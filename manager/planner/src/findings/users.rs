//! Findings about the users of the dashboard. Pure.

use api::advice;
use api::model::{Account, Finding, FindingKind, Severity, Subject, SubjectKind, Timestamp};
use api::state::State;
use api::text::format_timestamp;

/// Time before the end of a deploy token from which it is reported.
const TOKEN_NOTICE_MS: u64 = 30 * 86_400_000;

pub fn findings(state: &State, now: Timestamp) -> impl Iterator<Item = Finding> {
    wrong_codes(state, now).chain(expiring_tokens(state, now))
}

fn expiring_tokens(state: &State, now: Timestamp) -> impl Iterator<Item = Finding> {
    state.records::<Account>().filter_map(move |user| {
        let name = user.name;
        let end = user.content.token.as_ref()?.expires_at;
        if end.since_ms(now) > TOKEN_NOTICE_MS {
            return None;
        }
        let verb = if end > now { "expires" } else { "expired" };
        Some(Subject::named(SubjectKind::User, name, None).finding(
            Severity::Warning,
            FindingKind::TokenExpiry,
            format!(
                "the deploy token of user {name} {verb} at {}",
                format_timestamp(end.0)
            ),
            advice!(
                "replace it, and give the new one to its pipeline: {command}" => user_token(&name);
                "if nothing uses it: {command}" => user_rm(&name)
            ),
        ))
    })
}

/// Returns a warning for each user whose password someone else may know.
fn wrong_codes(state: &State, now: Timestamp) -> impl Iterator<Item = Finding> {
    state.records::<Account>().filter_map(move |user| {
        let (name, count) = (user.name, user.content.recent_wrong_codes(now));
        (count >= Account::WRONG_CODES_REPORTED).then(|| {
            Subject::named(SubjectKind::User, name, None).finding(
                Severity::Warning,
                FindingKind::WrongCodes,
                format!("{count} logins of user {name} had the right password and a wrong second factor, so someone else may know the password"),
                advice!("change the password: {command}" => user_password(&name)),
            )
        })
    })
}
