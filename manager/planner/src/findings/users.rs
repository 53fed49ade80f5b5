//! Findings about the users of the dashboard. Pure.

use api::advice;
use api::model::{Account, Finding, FindingKind, Severity, Subject, SubjectKind, Timestamp};
use api::state::State;

/// Returns a warning for each user whose password someone else may know.
pub fn findings(state: &State, now: Timestamp) -> impl Iterator<Item = Finding> {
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
