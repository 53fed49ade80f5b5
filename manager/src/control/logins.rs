//! Logins to the dashboard. A session is part of its account, so it outlives a leader and ends with the account.

mod attempts;
mod password;
pub(super) mod sessions;
mod throttle;
pub(super) mod totp;

pub(crate) use throttle::Throttle;

use super::{Change, Control, users};
use api::model::{Account, LEVEL_0_5, PasswordHash, Timestamp};
use api::proto::{Confidential, Done, LogInRequest, LoginSession};
use api::state::State;
use attempts::Attempt;
use planner::refusal::Refusal;
use rpc::auth::Principal;
use rpc::now;
use sessions::Token;
use tonic::{Code, Status};
use zeroize::Zeroizing;

/// The same for unknown names, so that a refusal reveals no user, and no right password.
const WRONG: &str = "wrong name or password, or a wrong or missing code";

fn unauthenticated(text: &str) -> Refusal {
    Refusal::new(Code::Unauthenticated, text.to_owned())
}

/// Returns a copy whose changes name no user: the caller is the dashboard's server.
fn unnamed(control: &Control) -> Control {
    Control {
        principal: Principal::of_node(None),
        ..control.clone()
    }
}

pub async fn log_in(control: &Control, request: LogInRequest) -> Result<LoginSession, Status> {
    let password = Zeroizing::new(request.password.unwrap_or_default().text);
    // Phones capitalise the first letter. A name that is too long stays so.
    let name = request.name.trim().chars().take(users::NAME_MAX + 1);
    let name: String = name.map(|c| c.to_ascii_lowercase()).collect();
    let client = attempts::client(&request.client);
    let find = |state: &State| Some(state.record::<Account>(&name)?.content.clone());
    // A deployer has no password.
    let account = control
        .read(find)
        .await?
        .filter(|account| account.token.is_none());
    let known = account.as_ref().map(|account| &account.known_clients);
    let attempt = Attempt {
        name: &name,
        client: client.as_deref().unwrap_or_default(),
        is_known: known
            .zip(client.as_ref())
            .is_some_and(|(known, client)| known.contains(client)),
    };
    let (code, asked_at) = (request.code.unwrap_or_default().text, now());
    let has_code = (account.as_ref()).is_some_and(|it| totp::accept(it, &code, asked_at).is_some());
    let hash = account.map(|account| account.password);
    let has_password = control
        .logins
        .verify(&attempt, password, hash.clone())
        .await?;
    if !(has_password && has_code) {
        if has_password && !code.is_empty() {
            count_wrong_code(control, name.clone(), hash);
        }
        tracing::info!(client = attempt.client, "a login to the dashboard failed");
        return Err(unauthenticated(WRONG).into());
    }
    control.logins.succeed(&attempt);
    let token = Token::random(&name);
    unnamed(control)
        .change(|state, at| {
            // The password may have changed during its check.
            let stored = state.record::<Account>(&name);
            let stored = stored.filter(|stored| Some(&stored.content.password) == hash.as_ref());
            let stored = stored.ok_or_else(|| unauthenticated(WRONG))?;
            let mut account = stored.content.clone();
            account.totp_step =
                totp::accept(&account, &code, asked_at).ok_or_else(|| unauthenticated(WRONG))?;
            // A login ends no warning, because it may be the guess that has worked.
            if account.wrong_codes < Account::WRONG_CODES_REPORTED {
                account.wrong_codes = 0;
            }
            let expires_at = sessions::open(&mut account, &token, client.as_deref(), at);
            let answer = LoginSession {
                token: Some(Confidential {
                    text: token.text().to_owned(),
                }),
                expires_at: expires_at.0,
                user: Some(users::row(&name, &account, stored.meta.created_at, at)),
            };
            let ops = vec![state.put_record(&name, account)];
            Ok(Change { ops, answer })
        })
        .await
}

/// Counts in the background, so that the duration of the refusal doesn't reveal that the password was right.
fn count_wrong_code(control: &Control, name: String, password: Option<PasswordHash>) {
    let leader = control.leader.clone();
    control.tasks.spawn(async move {
        let count = |state: &State, account: &mut Account, now| {
            if state.level() >= LEVEL_0_5 && password.as_ref() == Some(&account.password) {
                account.wrong_codes = account.recent_wrong_codes(now).saturating_add(1);
                account.wrong_code_at = now;
            }
        };
        if let Err(error) = leader.update_record(&name, count).await {
            tracing::warn!(user = name, %error, "a wrong second factor was not recorded");
        }
    });
}

pub async fn check(control: &Control, session: LoginSession) -> Result<LoginSession, Status> {
    let found = control
        .read(|state| completed(state, session, now()))
        .await?;
    Ok(found.ok_or_else(|| unauthenticated("the session has ended; log in again"))?)
}

/// Adds the end and the user to a session, unless it has ended.
fn completed(state: &State, session: LoginSession, now: Timestamp) -> Option<LoginSession> {
    let token = Token::from(session.token.as_ref()?.text.clone());
    let user = state.record::<Account>(token.user())?;
    Some(LoginSession {
        expires_at: sessions::end(user.content, &token, now)?.0,
        user: Some(users::row(
            user.name,
            user.content,
            user.meta.created_at,
            now,
        )),
        token: session.token,
    })
}

pub async fn log_out(control: &Control, session: LoginSession) -> Result<Done, Status> {
    let token = Token::from(session.token.unwrap_or_default().text);
    unnamed(control)
        .change(|state, _| {
            let op = state.record::<Account>(token.user()).and_then(|user| {
                let mut account = user.content.clone();
                sessions::close(&mut account, &token).then(|| state.put_record(user.name, account))
            });
            Ok(Change {
                ops: op.into_iter().collect(),
                answer: Done {},
            })
        })
        .await
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
