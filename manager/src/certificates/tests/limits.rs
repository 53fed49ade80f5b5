use super::*;
use crate::certificates::client::{kind_of, parse_retry_after};
use planner::certificates::limits::note_order;

/// Fails each attempt when it is due, and returns the waits.
fn waits_ms(state: &mut State, kind: Kind, from: Timestamp, count: usize) -> Vec<u64> {
    let mut now = from;
    let waits = (0..count).map(|_| {
        assert_eq!(jobs(state, now), [order(SHOP)]);
        fail(state, SHOP, kind, now);
        assert_eq!(jobs(state, now), []);
        let last = now;
        now = plan::plan(state, last).next_at.unwrap();
        now.since_ms(last)
    });
    waits.collect()
}

#[test]
fn the_backoff_grows() {
    let refusals = waits_ms(&mut registered(&[SHOP]), Kind::Refusal, NOW, 5);
    assert_eq!(
        refusals,
        [1, 10, 100, 1_440, 1_440].map(|it| it * MINUTE_MS)
    );
    let obstacles = waits_ms(&mut registered(&[SHOP]), Kind::Obstacle, NOW, 80);
    assert_eq!(
        obstacles[..6],
        [10, 20, 40, 80, 160, 300].map(|it| it * 1_000)
    );
    assert_eq!(obstacles[79], 5 * MINUTE_MS);
}

#[test]
fn the_backoff_does_not_outlast_a_short_certificate() {
    let mut state = registered(&[SHOP]);
    issue(&mut state, SHOP, NOW, DAY_MS);
    let waits = waits_ms(&mut state, Kind::Refusal, NOW.plus_ms(12 * HOUR_MS), 6);
    assert!(waits.iter().sum::<u64>() < 12 * HOUR_MS, "{waits:?}");
}

#[test]
fn retries_end_the_backoff_but_stay_within_five_failures_an_hour() {
    let mut state = registered(&[SHOP]);
    for _ in 0..4 {
        fail(&mut state, SHOP, Kind::Refusal, NOW);
        let ops = retry(&state, SHOP, false, NOW).unwrap();
        apply(&mut state, ops);
        assert_eq!(jobs(&state, NOW), [order(SHOP)]);
        assert_eq!(row(&state, SHOP, None, NOW).problem, "");
    }
    fail(&mut state, SHOP, Kind::Refusal, NOW);
    assert_has(
        &retry(&state, SHOP, true, NOW).unwrap_err().text,
        "5 orders for this name have failed",
    );
    // Neither new settings nor a new deploy reset the limit.
    edit_settings(&mut state, |it| {
        it.trusted_proxies = vec!["10.0.0.0/8".into()]
    });
    set_routes(&mut state, Vec::new());
    assert_eq!(jobs(&state, NOW), []);
    set_routes(&mut state, vec![route(SHOP)]);
    assert_eq!(order_at(&state, SHOP, NOW), NOW.plus_ms(HOUR_MS));
}

#[test]
fn a_retry_does_not_replace_a_good_certificate_or_shorten_the_wait_of_the_ca() {
    let mut state = registered(&[SHOP]);
    fail(&mut state, SHOP, Kind::Limited { wait_ms: DAY_MS }, NOW);
    assert_has(
        &retry(&state, SHOP, false, NOW).unwrap_err().text,
        "accepts none before",
    );
    edit_settings(&mut state, |it| {
        it.trusted_proxies = vec!["10.0.0.0/8".into()]
    });
    assert_eq!(order_at(&state, SHOP, NOW), NOW.plus_ms(DAY_MS));
    issue(&mut state, SHOP, NOW, 90 * DAY_MS);
    assert_has(
        &retry(&state, SHOP, true, NOW).unwrap_err().text,
        "is valid until",
    );
    assert_has(
        &retry(&state, "a.example.com", false, NOW).unwrap_err().text,
        "no https route",
    );
}

#[test]
fn only_lets_encrypt_is_limited_to_five_certificates_a_week() {
    let after = NOW.plus_ms(5 * HOUR_MS);
    for (directory, expected) in [("", NOW.plus_ms(7 * DAY_MS)), (OTHER_CA, after)] {
        let mut state = registered(&[SHOP]);
        edit_settings(&mut state, |it| it.acme_directory = directory.into());
        for hour in 0..5 {
            let at = NOW.plus_ms(hour * HOUR_MS);
            assert_eq!(order_at(&state, SHOP, at), at);
            issue(&mut state, SHOP, at, 2 * HOUR_MS);
        }
        assert_eq!(order_at(&state, SHOP, after), expected);
    }
}

#[test]
fn hundreds_of_hosts_stay_within_the_orders_of_an_account() {
    let hosts: Vec<String> = (0..400).map(|n| format!("n{n}.example.com")).collect();
    let mut state = registered(&Vec::from_iter(hosts.iter().map(String::as_str)));
    let (mut now, mut times) = (NOW, Vec::new());
    while times.len() < hosts.len() {
        let plan = plan::plan(&state, now);
        if plan.jobs.is_empty() {
            assert_has(&findings(&state, now)[0].cause, "allows in 3 hours");
            now = plan.next_at.unwrap();
        }
        for job in plan.jobs.into_iter().take(8) {
            let Job::Order(host) = job else {
                panic!("{job:?}")
            };
            edit_account(&mut state, |_, account| note_order(account, now));
            issue(&mut state, &host, now, 90 * DAY_MS);
            edit(&mut state, &host, |_, it| {
                renewal::follow(it, renewal::Advice::Unsupported, now)
            });
            times.push(now);
        }
    }
    assert_eq!(now, NOW.plus_ms(3 * HOUR_MS));
    assert!(
        times
            .windows(301)
            .all(|run| run[300].since_ms(run[0]) >= 3 * HOUR_MS)
    );
}

#[test]
fn errors_of_the_ca_are_classified() {
    for (name, status, retry_after_ms, expected) in [
        (
            "rateLimited",
            429,
            Some(5_000),
            Kind::Limited { wait_ms: 5_000 },
        ),
        ("rateLimited", 429, None, Kind::Limited { wait_ms: HOUR_MS }),
        (
            "serverInternal",
            503,
            Some(5_000),
            Kind::Limited { wait_ms: 5_000 },
        ),
        ("serverInternal", 500, None, Kind::Obstacle),
        ("badNonce", 400, None, Kind::Obstacle),
        ("accountDoesNotExist", 400, None, Kind::UnknownAccount),
        ("rejectedIdentifier", 400, None, Kind::Refusal),
    ] {
        let error = instant_acme::Problem {
            r#type: Some(format!("urn:ietf:params:acme:error:{name}")),
            detail: None,
            status: Some(status),
            subproblems: Vec::new(),
        };
        assert_eq!(kind_of(&error, retry_after_ms), expected, "{name}");
    }
}

#[test]
fn retry_after_is_seconds_or_a_date_and_is_bounded() {
    assert_eq!(parse_retry_after("120", NOW), Some(2 * MINUTE_MS));
    assert_eq!(
        parse_retry_after("Fri, 15 Jan 2027 09:00:00 GMT", NOW),
        Some(HOUR_MS)
    );
    assert_eq!(
        parse_retry_after(&u64::MAX.to_string(), NOW),
        Some(8 * DAY_MS)
    );
    assert_eq!(parse_retry_after("soon", NOW), None);
}
