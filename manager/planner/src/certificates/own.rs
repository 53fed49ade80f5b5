//! Certificates from users' secrets. Pure.

use super::pem::{self, Leaf};
use super::{Problem, time_text};
use api::model::{Route, RouteSecret, Timestamp};
use api::state::State;

/// Allowed distance between the leader's clock and the start of a new certificate.
const SKEW_MS: u64 = 5 * super::MINUTE_MS;
const NAMES_SHOWN_MAX: usize = 5;

fn content<'a>(state: &'a State, secret: &RouteSecret) -> Result<&'a [u8], String> {
    let data = state.route_secret(secret).ok_or("does not exist")?;
    Ok(data.as_bytes())
}

/// Reads the certificate in a secret.
pub fn leaf(state: &State, secret: &RouteSecret) -> Result<Leaf, String> {
    Leaf::of(&pem::chain(content(state, secret)?)?)
}

/// Checks that the proxies can serve a route with its own certificate. The state must contain the route's secrets.
pub fn check_own(state: &State, route: &Route, now: Timestamp) -> Result<(), String> {
    let Some(secret) = &route.certificate else {
        return Ok(());
    };
    let checked = check_pair(state, secret, route.key.as_ref())
        .and_then(|leaf| check_use(&leaf, secret, &route.host, now));
    checked.map_err(|problem| problem.to_string())
}

fn check_pair(
    state: &State,
    secret: &RouteSecret,
    key_secret: Option<&RouteSecret>,
) -> Result<Leaf, Problem> {
    let name = &secret.name;
    let bad_chain = |why: String| {
        let cure = "give it the server's certificate, followed by those of intermediate CAs";
        Problem::new(format!("secret {name} {why}"), cure)
    };
    let chain = content(state, secret).and_then(pem::chain);
    let chain = chain.map_err(bad_chain)?;
    let leaf = Leaf::of(&chain).map_err(bad_chain)?;
    let cure = match key_secret {
        Some(_) => "give it the certificate's private key",
        None => "add the certificate's private key to it, or name the key's secret with `key`",
    };
    let key_secret = key_secret.unwrap_or(secret);
    let bad_key = |why: String| Problem::new(format!("secret {} {why}", key_secret.name), cure);
    let key = content(state, key_secret).and_then(pem::key);
    match key.and_then(|key| pem::position_of_key(&chain, &key)) {
        Ok(Some(0)) => Ok(leaf),
        Ok(Some(_)) => Err(bad_chain(
            "does not start with the key's certificate".into(),
        )),
        Ok(None) => Err(bad_key("contains the key of another certificate".into())),
        Err(why) => Err(bad_key(why)),
    }
}

fn check_use(leaf: &Leaf, secret: &RouteSecret, host: &str, now: Timestamp) -> Result<(), Problem> {
    let subject = format!("the certificate in secret {}", secret.name);
    if !leaf.covers(host) {
        let names = match leaf.names.len() {
            0 => "has no DNS name among its subject alternative names".to_owned(),
            1..=NAMES_SHOWN_MAX => format!("is for {}", leaf.names.join(", ")),
            all => format!(
                "is for {} and {} more",
                leaf.names[..NAMES_SHOWN_MAX].join(", "),
                all - NAMES_SHOWN_MAX
            ),
        };
        let cure = format!("use one that covers {host}");
        return Err(Problem::new(format!("{subject} {names}"), cure));
    }
    if leaf.not_after <= now {
        let cause = format!("{subject} expired at {}", time_text(leaf.not_after));
        return Err(Problem::new(cause, "use a new one"));
    }
    if leaf.not_before > now.plus_ms(SKEW_MS) {
        let cause = format!(
            "{subject} is not valid before {}",
            time_text(leaf.not_before)
        );
        return Err(Problem::new(
            cause,
            "deploy it then, or correct the leader's clock",
        ));
    }
    Ok(())
}
