use super::*;
use api::model::CertificateAttempt;
use planner::certificates::renewal::Advice;

#[test]
fn without_https_routes_there_is_no_job_and_no_timer() {
    let mut state = registered(&[SHOP]);
    issue(&mut state, SHOP, NOW, 90 * DAY_MS);
    set_routes(
        &mut state,
        vec![Route {
            https: false,
            ..route(SHOP)
        }],
    );
    assert_eq!(plan::plan(&state, NOW), plan::Plan::default());
    assert_eq!(findings(&state, NOW), []);
}

#[test]
fn failures_by_a_clock_that_was_ahead_delay_no_order() {
    let limited = Kind::Limited { wait_ms: DAY_MS };
    for kind in [Kind::Obstacle, Kind::Refusal, limited] {
        let mut state = registered(&[SHOP]);
        for _ in 0..5 {
            fail(&mut state, SHOP, kind, NOW.plus_ms(700 * DAY_MS));
        }
        assert_eq!(jobs(&state, NOW), [order(SHOP)], "{kind:?}");
        retry(&state, SHOP, false, NOW).unwrap();
    }
}

#[test]
fn a_certificate_that_was_obtained_by_a_clock_that_was_ahead_is_renewed_in_time() {
    let mut state = registered(&[SHOP]);
    issue(&mut state, SHOP, NOW, DAY_MS);
    edit(&mut state, SHOP, |_, it| {
        let ahead = NOW.plus_ms(30 * DAY_MS);
        (it.obtained_at, it.renew_at, it.renewal_info_at) = (ahead, ahead, ahead);
    });
    assert_eq!(jobs(&state, NOW), [Job::AskRenewal(SHOP.into())]);
    edit(&mut state, SHOP, |_, it| {
        renewal::follow(it, Advice::Unsupported, NOW)
    });
    assert_eq!(order_at(&state, SHOP, NOW), NOW.plus_ms(20 * HOUR_MS));
}

#[test]
fn orders_need_an_email_and_then_an_account() {
    let mut state = routed(&[SHOP]);
    assert_eq!(plan::plan(&state, NOW), plan::Plan::default());
    assert_has(
        &row(&state, SHOP, None, NOW).problem,
        "clusterctl cluster update --acme-email",
    );
    assert_eq!(severities(&state, NOW), [Severity::Fault]);

    edit_settings(&mut state, |it| it.acme_email = "a@example.com".into());
    assert_eq!(jobs(&state, NOW), [Job::Register]);
    edit_account(&mut state, |state, account| {
        account.failure = Some(backoff::next(state, None, &setback(Kind::Refusal), NOW));
    });
    assert_eq!(jobs(&state, NOW), []);
    assert_eq!(row(&state, SHOP, None, NOW).problem, "the cause; the cure");
    assert_eq!(jobs(&state, NOW.plus_ms(MINUTE_MS)), [Job::Register]);
    edit_settings(&mut state, |it| it.acme_email = "b@example.com".into());
    assert_eq!(jobs(&state, NOW), [Job::Register]);

    register(&mut state);
    assert_eq!(jobs(&state, NOW), [order(SHOP)]);
    assert_eq!(findings(&state, NOW), []);
}

#[test]
fn a_new_email_updates_the_account_and_a_new_directory_orders_again() {
    let mut state = registered(&[SHOP]);
    issue(&mut state, SHOP, NOW, 90 * DAY_MS);
    edit(&mut state, SHOP, |_, it| {
        renewal::follow(it, Advice::Unsupported, NOW)
    });
    edit_settings(&mut state, |it| it.acme_email = "b@example.com".into());
    assert_eq!(jobs(&state, NOW), [Job::Register]);

    fail(&mut state, SHOP, Kind::Limited { wait_ms: DAY_MS }, NOW);
    edit_settings(&mut state, |it| it.acme_directory = OTHER_CA.into());
    register(&mut state);
    assert_eq!(jobs(&state, NOW), [order(SHOP)]);
    assert_eq!(
        row(&state, SHOP, None, NOW).not_after,
        NOW.plus_ms(90 * DAY_MS).0
    );
}

#[test]
fn a_public_wildcard_is_never_ordered() {
    let state = registered(&["*.example.com"]);
    assert_eq!(plan::plan(&state, NOW), plan::Plan::default());
    assert_has(
        &row(&state, "*.example.com", None, NOW).problem,
        "your own certificate",
    );
    assert!(retry(&state, "*.example.com", true, NOW).is_err());
}

#[test]
fn without_advice_the_lifetime_sets_the_renewal() {
    for (lifetime_ms, used_ms) in [(90 * DAY_MS, 60 * DAY_MS), (160 * HOUR_MS, 80 * HOUR_MS)] {
        let mut state = registered(&[SHOP]);
        issue(&mut state, SHOP, NOW, lifetime_ms);
        assert_eq!(jobs(&state, NOW), [Job::AskRenewal(SHOP.into())]);
        edit(&mut state, SHOP, |_, it| {
            renewal::follow(it, Advice::Failed, NOW)
        });
        assert_eq!(plan::plan(&state, NOW).next_at, Some(NOW.plus_ms(HOUR_MS)));
        assert_eq!(order_at(&state, SHOP, NOW), NOW.plus_ms(used_ms));
        assert_eq!(jobs(&state, NOW.plus_ms(used_ms)), [order(SHOP)]);
    }
}

#[test]
fn the_advice_of_the_ca_sets_the_renewal_within_bounds() {
    let day = |days: u64| NOW.plus_ms(days * DAY_MS);
    let follow = |start, end, valid_ms| {
        let mut state = registered(&[SHOP]);
        issue(&mut state, SHOP, NOW, 90 * DAY_MS);
        edit(&mut state, SHOP, |_, it| {
            renewal::follow(
                it,
                Advice::Window {
                    start,
                    end,
                    valid_ms,
                },
                NOW,
            )
        });
        let next_at = plan::certificate(&state, SHOP).renewal_info_at;
        (order_at(&state, SHOP, NOW), next_at.since_ms(NOW))
    };
    let (at, pause_ms) = follow(day(20), day(22), 6 * HOUR_MS);
    assert!((day(20)..day(22)).contains(&at));
    assert_eq!(pause_ms, 6 * HOUR_MS);
    // A window in the past, one after the end, and an invalid one.
    assert_eq!(
        follow(Timestamp(0), Timestamp(1), 0),
        (NOW.plus_ms(HOUR_MS), MINUTE_MS)
    );
    assert_eq!(
        follow(day(100), day(101), 7 * DAY_MS),
        (day(75), 12 * HOUR_MS)
    );
    assert_eq!(follow(day(2), day(1), 0), (day(60), HOUR_MS));
}

#[test]
fn a_failing_renewal_is_a_warning_until_the_certificate_ends() {
    let mut state = registered(&[SHOP]);
    issue(&mut state, SHOP, NOW, 90 * DAY_MS);
    let due = NOW.plus_ms(60 * DAY_MS);
    assert_eq!(severities(&state, due), []);
    assert_eq!(
        severities(&state, NOW.plus_ms(80 * DAY_MS)),
        [Severity::Warning]
    );
    fail(&mut state, SHOP, Kind::Refusal, due);
    assert_eq!(plan::certificate(&state, SHOP).chain_pem, SHOP);
    assert_eq!(severities(&state, due), [Severity::Warning]);
    assert_has(
        &findings(&state, due)[0].cause,
        "expires at 2027-04-15 08:00 UTC: the cause",
    );
    assert_eq!(
        severities(&state, NOW.plus_ms(90 * DAY_MS)),
        [Severity::Fault]
    );
}

#[test]
fn an_obstacle_keeps_the_open_order_and_a_refusal_ends_it() {
    let mut state = registered(&[SHOP]);
    edit(&mut state, SHOP, |state, it| {
        it.attempt = Some(CertificateAttempt {
            directory: state.route_settings().directory().into(),
            token: "token".into(),
            answer: "answer".into(),
            order_url: "https://ca.example.com/order/1".into(),
            ..CertificateAttempt::default()
        });
    });
    edit_account(&mut state, |_, account| account.ordered_at = vec![NOW; 300]);
    assert_eq!(
        jobs(&state, NOW),
        [order(SHOP)],
        "no limit holds up an open order"
    );
    fail(&mut state, SHOP, Kind::Obstacle, NOW);
    assert_eq!(
        plan::certificate(&state, SHOP).challenges(),
        [("token".into(), "answer".into())]
    );
    fail(&mut state, SHOP, Kind::Refusal, NOW);
    assert_eq!(plan::certificate(&state, SHOP).challenges(), []);
}

#[test]
fn an_unused_certificate_is_kept_until_it_expires() {
    let mut state = registered(&[SHOP, "typo.example.com"]);
    issue(&mut state, SHOP, NOW, 90 * DAY_MS);
    fail(&mut state, "typo.example.com", Kind::Obstacle, NOW);
    set_routes(&mut state, Vec::new());
    let garbage = |state: &State, at| plan::garbage(state, &state.https_hosts(), at);
    assert_eq!(jobs(&state, NOW), [Job::Collect]);
    assert_eq!(
        garbage(&state, NOW),
        [Op::remove_record::<Certificate>("typo.example.com")]
    );
    assert_eq!(garbage(&state, NOW.plus_ms(90 * DAY_MS)).len(), 2);
    set_routes(&mut state, vec![route(SHOP)]);
    assert!(!jobs(&state, NOW.plus_ms(DAY_MS)).contains(&order(SHOP)));
}

#[test]
fn unused_records_are_bounded() {
    let mut state = registered(&[]);
    for n in 0..=plan::UNUSED_MAX as u64 {
        issue(
            &mut state,
            &format!("n{n}.example.com"),
            NOW.plus_ms(n),
            90 * DAY_MS,
        );
    }
    for n in 0..5 {
        edit_settings(&mut state, |it| {
            it.acme_directory = format!("{OTHER_CA}{n}")
        });
        register(&mut state);
    }
    let oldest = [
        Op::remove_record::<Certificate>("n0.example.com"),
        Op::remove_record::<Issuer>(api::model::LETS_ENCRYPT),
    ];
    assert_eq!(plan::garbage(&state, &state.https_hosts(), NOW), oldest);
}

#[test]
fn the_tables_of_a_backup_keep_all_records() {
    let mut state = registered(&[SHOP]);
    issue(&mut state, SHOP, NOW, 90 * DAY_MS);
    fail(&mut state, SHOP, Kind::Refusal, NOW);
    let stored = api::proto::StateSnapshot::from(&state.tables());
    let restored = State::from_tables(stored.try_into().unwrap());
    assert_eq!(
        plan::certificate(&restored, SHOP),
        plan::certificate(&state, SHOP)
    );
    assert!(plan::has_account(&restored));
}
