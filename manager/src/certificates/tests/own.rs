use super::*;
use crate::ca::at;
use crate::testing::payload;
use api::model::RouteSecret;
use planner::certificates::own::check_own;
use rcgen::{CertificateParams, KeyPair};

/// Returns a certificate that is valid for 30 days, and its key.
fn pair(name: &str) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.not_before = at(NOW).into();
    params.not_after = at(NOW.plus_ms(30 * DAY_MS)).into();
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

fn with_secrets(host: &str, chain: &str, key: Option<&str>) -> (State, Route) {
    let mut state = registered(&[]);
    let mut add = |id: u128, name: &str, text: &str| {
        let mut secret = payload(id, name);
        secret.spec.data = text.as_bytes().to_vec().into();
        let payload = Some(secret.id);
        apply(&mut state, vec![Op::CreatePayload(Box::new(secret))]);
        RouteSecret {
            is_config: false,
            name: name.into(),
            payload,
        }
    };
    let route = Route {
        certificate: Some(add(1, "chain", chain)),
        key: key.map(|key| add(2, "key", key)),
        ..route(host)
    };
    (state, route)
}

fn check(host: &str, chain: &str, key: Option<&str>, now: Timestamp) -> Result<(), String> {
    let (state, route) = with_secrets(host, chain, key);
    check_own(&state, &route, now)
}

#[test]
fn usual_files_are_accepted() {
    let (chain, key) = pair("*.Example.com");
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    check(SHOP, &chain, Some(&key), NOW).unwrap();
    check(
        "*.example.com",
        &format!("Bag Attributes\n{key}{chain}"),
        None,
        NOW,
    )
    .unwrap();
    check(SHOP, &(windows(&chain) + &windows(&key)), None, NOW).unwrap();
}

#[test]
fn unusable_files_are_refused_with_the_reason() {
    let ((chain, key), (other, other_key)) = (pair("*.example.com"), pair(SHOP));
    let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    let reversed = format!("{other}{chain}");
    for (host, chain, key, words) in [
        (
            SHOP,
            &key,
            Some(&key),
            "secret chain contains no certificate",
        ),
        (SHOP, &chain, None, "name the key's secret with `key`"),
        (
            SHOP,
            &chain,
            Some(&encrypted),
            "secret key contains an encrypted key",
        ),
        (
            SHOP,
            &chain,
            Some(&other_key),
            "the key of another certificate",
        ),
        (SHOP, &reversed, Some(&key), "does not start with"),
        ("example.com", &chain, Some(&key), "is for *.example.com"),
        (
            "a.b.example.com",
            &chain,
            Some(&key),
            "covers a.b.example.com",
        ),
        (
            "*.example.com",
            &other,
            Some(&other_key),
            "is for shop.example.com",
        ),
    ] {
        assert_has(
            &check(host, chain, key.map(String::as_str), NOW).unwrap_err(),
            words,
        );
    }
    let at = |now| check(SHOP, &chain, Some(&key), now).unwrap_err();
    assert_has(&at(NOW.plus_ms(30 * DAY_MS)), "expired at 2027-02-14");
    assert_has(&at(Timestamp(0)), "not valid before");
}

#[test]
fn an_own_certificate_causes_no_order_and_a_warning_three_weeks_before_its_end() {
    let (chain, key) = pair(SHOP);
    let (mut state, route) = with_secrets(SHOP, &chain, Some(&key));
    set_routes(&mut state, vec![route]);
    assert_eq!(plan::plan(&state, NOW), plan::Plan::default());
    let after = |days: u64| severities(&state, NOW.plus_ms(days * DAY_MS));
    assert_eq!(
        [after(8), after(9), after(30)],
        [vec![], vec![Severity::Warning], vec![Severity::Fault]]
    );
}
