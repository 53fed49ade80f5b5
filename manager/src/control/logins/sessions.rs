//! Sessions and the deploy token of an account. Managers store only the digest of a token.

use super::hex;
use api::model::{Account, AccountLogin, Timestamp};
use sha2::{Digest, Sha256};

/// Lifetime of a session.
const LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;
/// Lifetime of a deploy token.
const TOKEN_LIFETIME_MS: u64 = 365 * 24 * 60 * 60 * 1000;
/// Maximum number of sessions of one user. A further login ends the oldest.
const SESSIONS_MAX: usize = 16;
/// Number of client addresses that an account remembers.
const KNOWN_CLIENTS_MAX: usize = 8;

/// Proof of a session: 256 random bits in hex, a dot, and the user's name.
pub struct Token(String);

impl Token {
    pub fn random(user: &str) -> Self {
        Self(format!("{}.{user}", hex(&rand::random::<[u8; 32]>())))
    }

    pub fn text(&self) -> &str {
        &self.0
    }

    pub fn user(&self) -> &str {
        self.0.split_once('.').map_or("", |(_, user)| user)
    }

    fn digest(&self) -> String {
        hex(&Sha256::digest(self.0.as_bytes()))
    }
}

impl From<String> for Token {
    fn from(text: String) -> Self {
        Self(text)
    }
}

/// Adds a session and returns its end. Drops the sessions that have expired.
pub fn open(
    account: &mut Account,
    token: &Token,
    client: Option<&str>,
    now: Timestamp,
) -> Timestamp {
    let expires_at = now.plus_ms(LIFETIME_MS);
    account.logins.retain(|login| is_open(login, now));
    let digest = token.digest();
    push(
        &mut account.logins,
        AccountLogin { digest, expires_at },
        SESSIONS_MAX,
    );
    if let Some(client) = client {
        account.known_clients.retain(|known| known != client);
        push(
            &mut account.known_clients,
            client.to_owned(),
            KNOWN_CLIENTS_MAX,
        );
    }
    expires_at
}

/// Gives a deployer a token in place of its earlier one.
pub fn issue(account: &mut Account, user: &str, now: Timestamp) -> Token {
    let token = Token::random(user);
    account.token = Some(AccountLogin {
        digest: token.digest(),
        expires_at: now.plus_ms(TOKEN_LIFETIME_MS),
    });
    token
}

/// Returns the end of a session or a deploy token, unless it has ended.
pub fn end(account: &Account, token: &Token, now: Timestamp) -> Option<Timestamp> {
    let digest = token.digest();
    if let Some(stored) = &account.token {
        let is_valid =
            stored.digest == digest && stored.expires_at.within(TOKEN_LIFETIME_MS, now) > now;
        return is_valid.then_some(stored.expires_at);
    }
    let login = account.logins.iter().find(|login| login.digest == digest)?;
    is_open(login, now).then_some(login.expires_at)
}

/// Returns true until a session has expired, or has turned out to be dated by a clock that was ahead.
pub fn is_open(login: &AccountLogin, now: Timestamp) -> bool {
    login.expires_at.within(LIFETIME_MS, now) > now
}

/// Removes a session. Returns false if the account doesn't have it.
pub fn close(account: &mut Account, token: &Token) -> bool {
    let (digest, before) = (token.digest(), account.logins.len());
    account.logins.retain(|login| login.digest != digest);
    account.logins.len() < before
}

fn push<T>(list: &mut Vec<T>, item: T, len_max: usize) {
    list.push(item);
    list.drain(..list.len().saturating_sub(len_max));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deploy_token_lasts_a_year_or_until_the_next_one() {
        let now = Timestamp(1);
        let mut account = Account::default();
        let old = issue(&mut account, "ci", now);
        let new = issue(&mut account, "ci", now);
        assert_eq!(end(&account, &old, now), None);
        assert!(end(&account, &new, now.plus_ms(TOKEN_LIFETIME_MS - 1)).is_some());
        assert_eq!(end(&account, &new, now.plus_ms(TOKEN_LIFETIME_MS)), None);
        assert!(!format!("{account:?}").contains(&new.text()[..64]));
    }

    const START: Timestamp = Timestamp(1_000);

    #[test]
    fn a_session_ends_at_its_time_or_its_logout() {
        let mut account = Account::default();
        let [one, two, never] = ["ann.lee"; 3].map(Token::random);
        assert_eq!(one.user(), "ann.lee");
        let last = open(&mut account, &one, None, START);
        open(&mut account, &two, None, START);
        assert!(!format!("{account:?}").contains(&one.text()[..64]));
        assert_eq!(end(&account, &one, Timestamp(last.0 - 1)), Some(last));
        assert_eq!(end(&account, &one, last), None);
        assert_eq!(end(&account, &never, START), None);
        assert!(close(&mut account, &one) && !close(&mut account, &one));
        assert_eq!(end(&account, &one, START), None);
        assert_eq!(end(&account, &two, START), Some(last));
        open(&mut account, &never, None, last);
        assert_eq!(account.logins.len(), 1, "expired sessions are dropped");
    }

    #[test]
    fn a_session_ends_with_the_correction_of_a_clock_that_was_ahead() {
        let (mut account, token) = (Account::default(), Token::random("ann"));
        open(&mut account, &token, None, START.plus_ms(LIFETIME_MS));
        assert_eq!(end(&account, &token, START), None);
    }

    #[test]
    fn the_oldest_sessions_and_clients_give_way() {
        let mut account = Account::default();
        let tokens: Vec<_> = (0..=SESSIONS_MAX).map(|_| Token::random("ann")).collect();
        for (n, token) in tokens.iter().enumerate() {
            open(&mut account, token, Some(&format!("192.0.2.{n}")), START);
        }
        let ended = tokens
            .iter()
            .map(|token| end(&account, token, START).is_none());
        assert!(ended.eq((0..=SESSIONS_MAX).map(|n| n == 0)));
        assert_eq!(account.known_clients.len(), KNOWN_CLIENTS_MAX);
        assert!(
            account
                .known_clients
                .contains(&format!("192.0.2.{SESSIONS_MAX}"))
        );
    }
}
