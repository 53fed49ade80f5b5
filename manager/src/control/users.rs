//! Users of the dashboard and of deploy tokens: add, update, list, remove.

use super::logins::{sessions, totp};
use super::{Change, Control};
use api::model::{Account, AccountRole, Feature, LEVEL_0_2, PasswordHash, Timestamp};
use api::proto::{
    self, AddUserRequest, Done, ListUsersReply, ListUsersRequest, RemoveUserRequest,
    UpdateUserRequest, UserRow,
};
use api::state::{Op, State, Stored};
use api::{convert, message};
use planner::refusal::{OLD_MANAGER, Refusal};
use planner::sources::uploads;
use planner::{lookup, validate};
use rpc::now;
use tonic::Status;
use zeroize::Zeroizing;

/// Maximum number of users.
const USERS_MAX: usize = 500;
/// Maximum number of stacks of one user. Each call names them in a header.
const STACKS_MAX: usize = 32;
/// Longest name, bytes.
pub const NAME_MAX: usize = 64;
/// Shortest and longest password, characters.
const PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 8..=256;
const NO_LOGIN: &str = "a deployer has no password and no second factor; use --token";

pub async fn add(control: &Control, request: AddUserRequest) -> Result<UserRow, Status> {
    let name = &request.name;
    check_name(name)?;
    let role = role(request.role)?;
    let stacks = stacks(role, &request.stacks)?;
    let password = match (role, request.password) {
        (AccountRole::Deployer, Some(_)) => return Err(Refusal::invalid(NO_LOGIN).into()),
        (AccountRole::Deployer, None) => PasswordHash::default(),
        (_, password) => hash(control, password.unwrap_or_default()).await?,
    };
    let account = Account {
        role,
        stacks,
        password,
        ..Account::default()
    };
    control
        .change(|state, at| {
            check_room(state, name)?;
            let mut account = account.clone();
            let mut token = None;
            if role == AccountRole::Deployer {
                token = Some(new_token(state, name, &mut account, at)?);
            }
            Ok(Change {
                answer: UserRow {
                    token,
                    ..row(name, &account, at, at)
                },
                ops: vec![state.put_record(name, account)],
            })
        })
        .await
}

pub async fn update(control: &Control, mut request: UpdateUserRequest) -> Result<UserRow, Status> {
    let password = match request.password.take() {
        Some(password) => Some(hash(control, password).await?),
        None => None,
    };
    control
        .change(|state, at| {
            let old = find(state, &request.name)?;
            let mut new = updated(old.content, &request, password.as_ref())?;
            if let Some(has_key) = request.totp {
                if Feature::SECOND_FACTOR.is_missing_at(state.level()) {
                    return Err(Refusal::first(format!("--totp: {OLD_MANAGER}")));
                }
                (new.totp_key, new.totp_step) = (has_key.then(totp::new_key), 0);
                new.logins.clear();
            }
            let mut token = None;
            if request.renews_token {
                token = Some(new_token(state, old.name, &mut new, at)?);
            }
            let answer = UserRow {
                token,
                totp_key: new
                    .totp_key
                    .as_ref()
                    .filter(|_| request.totp.is_some())
                    .map(Into::into),
                ..row(old.name, &new, old.meta.created_at, at)
            };
            let mut ops = Vec::new();
            if new != *old.content {
                ops = uploads::withdraw(state, old.name);
                ops.push(state.put_record(old.name, new));
            }
            Ok(Change { ops, answer })
        })
        .await
}

pub async fn list(control: &Control, _: ListUsersRequest) -> Result<ListUsersReply, Status> {
    let rows = |state: &State| {
        let all = state.records::<Account>();
        all.map(|user| row(user.name, user.content, user.meta.created_at, now()))
            .collect()
    };
    Ok(ListUsersReply {
        users: control.read(rows).await?,
    })
}

pub async fn remove(control: &Control, request: RemoveUserRequest) -> Result<Done, Status> {
    control
        .change(|state, _| {
            let user = find(state, &request.name)?;
            let mut ops = uploads::withdraw(state, user.name);
            ops.push(Op::remove_record::<Account>(user.name));
            Ok(Change {
                ops,
                answer: Done {},
            })
        })
        .await
}

/// Returns a user as clients may see it.
pub fn row(name: &str, account: &Account, created_at: Timestamp, now: Timestamp) -> UserRow {
    let open = account
        .logins
        .iter()
        .filter(|login| sessions::is_open(login, now));
    UserRow {
        name: name.to_owned(),
        role: proto::AccountRole::from(account.role).into(),
        stacks: account.stacks.clone(),
        created_at: created_at.0,
        sessions: u32::try_from(open.count()).unwrap_or(u32::MAX),
        has_totp: account.totp_key.is_some(),
        totp_key: None,
        token: None,
        token_expires_at: account.token.as_ref().map(|token| token.expires_at.0),
    }
}

/// Replaces the token of a deployer, and returns its text.
fn new_token(
    state: &State,
    name: &str,
    account: &mut Account,
    now: Timestamp,
) -> Result<proto::Confidential, Refusal> {
    if Feature::DEPLOY_TOKENS.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("--token: {OLD_MANAGER}")));
    }
    if account.role != AccountRole::Deployer {
        return Err(Refusal::invalid(message!(
            "user {name} is no deployer, and only those have tokens";
            "add one with {command}" => user_add_deployer("STACK")
        )));
    }
    let text = sessions::issue(account, name, now).text().to_owned();
    Ok(proto::Confidential { text })
}

fn find<'a>(state: &'a State, name: &str) -> Result<Stored<'a, Account>, Refusal> {
    state.record(name).ok_or_else(|| {
        let names = state.records::<Account>().map(|user| user.name);
        Refusal::not_found(match lookup::nearest(name, names) {
            Some(other) => message!("no user {name:?}"; "did you mean {other:?}?"),
            None => message!("no user {name:?}"; "see {command}" => user_ls()),
        })
    })
}

fn updated(
    old: &Account,
    request: &UpdateUserRequest,
    password: Option<&PasswordHash>,
) -> Result<Account, Refusal> {
    let mut new = old.clone();
    new.role = request.role.map_or(Ok(old.role), role)?;
    let is_deployer = old.role == AccountRole::Deployer;
    if is_deployer != (new.role == AccountRole::Deployer) {
        return Err(Refusal::invalid(
            "a role can't change to or from deployer; add another user",
        ));
    }
    if is_deployer && (password.is_some() || request.totp.is_some()) {
        return Err(Refusal::invalid(NO_LOGIN));
    }
    if request.all_stacks || !request.stacks.is_empty() || new.role == AccountRole::Admin {
        new.stacks = stacks(new.role, &request.stacks)?;
    }
    if let Some(password) = password {
        new.password = password.clone();
        // Whoever knew the old password may be among them.
        new.logins.clear();
        new.known_clients.clear();
        new.wrong_codes = 0;
    }
    Ok(new)
}

fn role(number: i32) -> Result<AccountRole, Refusal> {
    let wire = convert::enumeration::<proto::AccountRole>(number)?;
    Ok(AccountRole::try_from(wire)?)
}

fn check_name(name: &str) -> Result<(), Refusal> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_allowed = |c: char| is_alphanumeric(c) || "._-@".contains(c);
    if name.len() <= NAME_MAX && name.starts_with(is_alphanumeric) && name.chars().all(is_allowed) {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_MAX).collect();
    Err(Refusal::invalid(format!(
        "user {shown:?}: a name consists of 1 to {NAME_MAX} characters a-z 0-9 . _ - @ and begins with a letter or digit"
    )))
}

/// Returns the stacks of a user, sorted. They need not exist yet.
fn stacks(role: AccountRole, names: &[String]) -> Result<Vec<String>, Refusal> {
    if role == AccountRole::Admin && !names.is_empty() {
        return Err(Refusal::invalid(
            "an admin can't be limited to stacks; leave out --stack, or use the role operator",
        ));
    }
    let mut stacks = names.to_vec();
    stacks.sort();
    stacks.dedup();
    if role == AccountRole::Deployer && stacks.len() != 1 {
        return Err(Refusal::invalid(
            "a deployer has exactly one stack; give --stack once, and add a user for each further stack",
        ));
    }
    if stacks.len() > STACKS_MAX {
        return Err(Refusal::invalid(format!(
            "a user can be limited to at most {STACKS_MAX} stacks; leave out --stack to allow all"
        )));
    }
    let mut problems = Vec::new();
    for stack in &stacks {
        validate::stack_name(stack, &mut problems);
    }
    match problems.is_empty() {
        true => Ok(stacks),
        false => Err(Refusal::invalid(problems.join("\n"))),
    }
}

fn check_room(state: &State, name: &str) -> Result<(), Refusal> {
    if state.level() < LEVEL_0_2 {
        return Err(Refusal::first(format!("user {name}: {OLD_MANAGER}")));
    }
    let existing = state.record::<Account>(name);
    if existing
        .as_ref()
        .is_some_and(|user| user.content.token.is_some())
    {
        return Err(Refusal::taken(
            message!("user {name} exists already"; "replace its token with {command}" => user_token(&name)),
        ));
    }
    if existing.is_some() {
        return Err(Refusal::taken(
            message!("user {name} exists already"; "change it with {command}" => user_update(&name)),
        ));
    }
    if state.records::<Account>().count() >= USERS_MAX {
        return Err(Refusal::exhausted(message!(
            "the cluster has {USERS_MAX} users, which is the limit";
            "remove one with {command}" => any_user_rm()
        )));
    }
    Ok(())
}

/// Checks a new password and returns its hash.
async fn hash(control: &Control, password: proto::Confidential) -> Result<PasswordHash, Status> {
    let password = Zeroizing::new(password.text);
    if !PASSWORD_CHARS.contains(&password.chars().count()) {
        return Err(Status::invalid_argument(format!(
            "a password has {} to {} characters",
            PASSWORD_CHARS.start(),
            PASSWORD_CHARS.end()
        )));
    }
    if password.chars().any(char::is_control) {
        return Err(Status::invalid_argument(
            "the password has a control character, which can't be typed in a browser; choose another",
        ));
    }
    control.logins.hash(password).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::apply;
    use api::model::AccountLogin;
    use tonic::Code;

    #[test]
    fn names_and_stacks_are_checked() {
        for name in ["ann", "7", "ann.lee@example.com", &"a".repeat(NAME_MAX)] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in [
            "",
            "Ann",
            "-a",
            "a b",
            "a;b",
            "a:b",
            "ä",
            &"a".repeat(NAME_MAX + 1),
        ] {
            assert!(check_name(name).is_err(), "{name}");
        }
        let names = ["b", "a", "b"].map(String::from);
        assert_eq!(stacks(AccountRole::Viewer, &names).unwrap(), ["a", "b"]);
        assert!(stacks(AccountRole::Admin, &names).is_err());
        assert!(stacks(AccountRole::Viewer, &[String::new()]).is_err());
        let many: Vec<_> = (0..=STACKS_MAX).map(|n| format!("s{n}")).collect();
        assert!(stacks(AccountRole::Viewer, &many).is_err());
    }

    #[test]
    fn users_need_current_managers_and_are_bounded() {
        let mut state = State::new();
        let code = |state: &State, name| check_room(state, name).map_err(|refusal| refusal.code);
        assert_eq!(code(&state, "u0"), Err(Code::FailedPrecondition));
        apply(&mut state, vec![Op::RaiseLevel(LEVEL_0_2)]);
        assert_eq!(code(&state, "u0"), Ok(()));
        let all = (0..USERS_MAX).map(|n| state.put_record(&format!("u{n}"), Account::default()));
        let all = all.collect();
        apply(&mut state, all);
        assert_eq!(code(&state, "u0"), Err(Code::AlreadyExists));
        assert_eq!(code(&state, "more"), Err(Code::ResourceExhausted));
    }

    #[test]
    fn an_update_keeps_the_limit_and_the_sessions_unless_it_concerns_them() {
        let old = Account {
            stacks: vec!["shop".into()],
            logins: vec![AccountLogin::default()],
            ..Account::default()
        };
        let after = |role: Option<proto::AccountRole>, all_stacks, password| {
            let request = UpdateUserRequest {
                role: role.map(Into::into),
                all_stacks,
                ..UpdateUserRequest::default()
            };
            let new = updated(&old, &request, password).unwrap();
            (new.stacks.len(), new.logins.len())
        };
        let password = PasswordHash::default();
        assert_eq!(
            after(Some(proto::AccountRole::Operator), false, None),
            (1, 1)
        );
        assert_eq!(after(Some(proto::AccountRole::Admin), false, None), (0, 1));
        assert_eq!(after(None, true, None), (0, 1));
        assert_eq!(after(None, false, Some(&password)), (1, 0));
    }
}
