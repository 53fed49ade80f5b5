use super::*;
use crate::certificates::reachability::{Answer, Verdict, judge};
use crate::testing::node;
use std::net::IpAddr;
use std::sync::Arc;

fn verdict(state: &State, answers: &[Answer]) -> Verdict {
    let addresses = (1..).map(|last| IpAddr::from([203, 0, 113, last]));
    let answers = addresses.zip(answers.iter().cloned()).collect();
    let record = (SHOP, plan::certificate(state, SHOP));
    judge(state, record, &answers, &[Arc::new(node(1, "node1"))])
}

fn silent() -> Answer {
    Answer::Silent("timed out".into())
}

#[test]
fn a_name_without_an_address_or_with_another_server_costs_no_order() {
    let mut state = registered(&[SHOP]);
    for _ in 0..10 {
        fail(&mut state, SHOP, Kind::Obstacle, NOW);
    }
    let elsewhere = "points to 203.0.113.1, 203.0.113.2, and a server outside this cluster answers at 203.0.113.2";
    for (answers, words) in [
        (vec![], "has no address"),
        (vec![Answer::Ours, Answer::Foreign(404)], elsewhere),
    ] {
        let Verdict::Wait(problem) = verdict(&state, &answers) else {
            panic!("{answers:?}")
        };
        assert_has(&problem.cause, words);
        assert_has(&problem.cure, "node1 has 192.0.2.1");
        assert_has(&problem.cure, "port 80");
    }
    let ops = retry(&state, SHOP, true, NOW).unwrap();
    apply(&mut state, ops);
    assert!(matches!(
        verdict(&state, &[Answer::Foreign(404)]),
        Verdict::OrderDespite(_)
    ));
}

#[test]
fn a_silent_name_is_ordered_after_a_bounded_wait() {
    let mut state = registered(&[SHOP]);
    let Verdict::Wait(problem) = verdict(&state, &[Answer::Ours, silent()]) else {
        panic!("the CA may choose the silent address")
    };
    assert_has(&problem.cause, "(203.0.113.2: timed out)");
    let with_ipv6 = vec![
        ([203, 0, 113, 1].into(), Answer::Ours),
        ([1_u16; 8].into(), silent()),
    ];
    assert_eq!(
        judge(
            &state,
            (SHOP, plan::certificate(&state, SHOP)),
            &with_ipv6,
            &[]
        ),
        Verdict::Order
    );
    for _ in 0..2 {
        assert!(matches!(verdict(&state, &[silent()]), Verdict::Wait(_)));
        fail(&mut state, SHOP, Kind::Obstacle, NOW);
    }
    assert!(matches!(
        verdict(&state, &[silent()]),
        Verdict::OrderDespite(_)
    ));
}

#[test]
fn a_probe_that_the_ca_has_disproved_does_not_block_the_renewal() {
    let mut state = registered(&[SHOP]);
    edit(&mut state, SHOP, |_, it| it.is_probe_misleading = true);
    assert!(matches!(verdict(&state, &[]), Verdict::OrderDespite(_)));
}

#[test]
fn a_cdn_that_trusts_no_certificate_yet_costs_no_order_and_names_its_cure() {
    let mut state = registered(&[SHOP]);
    for _ in 0..10 {
        fail(&mut state, SHOP, Kind::Obstacle, NOW);
    }
    let Verdict::Wait(problem) = verdict(&state, &[Answer::Untrusted]) else {
        panic!("the order would fail")
    };
    assert_has(&problem.cure, "mode Full");
}
