//! One-time codes by RFC 6238, with the settings that all apps have: SHA-1, six digits, 30 seconds. Pure.

use api::model::{Account, Confidential, Timestamp};
use data_encoding::BASE32_NOPAD;
use ring::hmac;

const STEP_MS: u64 = 30_000;

/// Returns a new key.
pub fn new_key() -> Confidential {
    let text = BASE32_NOPAD.encode(&rand::random::<[u8; 20]>());
    Confidential { text }
}

/// Returns the account's next `totp_step` if a code is right, or the account needs none. A code works once, and also in the
/// steps before and after its own.
pub fn accept(account: &Account, code: &str, now: Timestamp) -> Option<u64> {
    let Some(key) = &account.totp_key else {
        return Some(account.totp_step);
    };
    let key = BASE32_NOPAD.decode(key.text.as_bytes()).ok()?;
    // Apps show the code in two halves.
    let code: u32 = code.replace(' ', "").parse().ok()?;
    let step = now.since_ms(Timestamp(0)) / STEP_MS;
    let mut steps = step.saturating_sub(1).max(account.totp_step + 1)..=step + 1;
    steps.rfind(|step| code_of(&key, *step) == code)
}

fn code_of(key: &[u8], step: u64) -> u32 {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key);
    let tag = hmac::sign(&key, &step.to_be_bytes());
    let part = &tag.as_ref()[usize::from(tag.as_ref()[19] & 0xf)..];
    u32::from_be_bytes([part[0] & 0x7f, part[1], part[2], part[3]]) % 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_works_once_and_only_near_its_time() {
        let text = BASE32_NOPAD.encode(b"12345678901234567890");
        let mut account = Account {
            totp_key: Some(Confidential { text }),
            ..Account::default()
        };
        // From the table in RFC 6238.
        let (code, at) = ("081 804", 1_111_111_109_000);
        let works = |offset| accept(&account, code, Timestamp(at + offset)).is_some();
        assert_eq!(
            [-60_000, -30_000, 0, 30_000, 60_000].map(works),
            [false, true, true, true, false]
        );
        assert_eq!(
            ["", "081805"].map(|it| accept(&account, it, Timestamp(at))),
            [None; 2]
        );
        account.totp_step = accept(&account, code, Timestamp(at)).unwrap();
        assert_eq!(accept(&account, code, Timestamp(at)), None);
    }
}
