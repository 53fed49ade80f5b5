use super::*;
use crate::certificates::private_ca;
use planner::certificates::pem;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use std::time::Duration;

fn sign(state: &mut State, at: Timestamp) {
    let [Job::Sign(hosts)] = &jobs(state, at)[..] else {
        panic!("{:?}", jobs(state, at))
    };
    let ops = private_ca::issue(state, hosts, at).unwrap();
    apply(state, ops);
    assert_eq!(jobs(state, at), []);
}

fn root(state: &State) -> String {
    let change = private_ca::root(state, NOW).unwrap();
    assert_eq!(change.ops, []);
    change.answer
}

fn verify(root: &str, state: &State, host: &str, name: &str) -> Result<(), rustls::Error> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(pem::chain(root.as_bytes()).unwrap());
    let provider = support::tls::provider();
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider)
        .build()
        .unwrap();
    let chain = pem::chain(plan::certificate(state, host).chain_pem.as_bytes()).unwrap();
    let now = UnixTime::since_unix_epoch(Duration::from_millis(NOW.since_ms(Timestamp(0))));
    let name = ServerName::try_from(name).unwrap();
    verifier
        .verify_server_cert(&chain[0], &[], &name, &[], now)
        .map(drop)
}

#[test]
fn private_hosts_get_certificates_without_settings_and_are_renewed() {
    let hosts = ["shop.test", "*.apps.internal", "localhost", "nas"];
    let mut state = routed(&hosts);
    assert_eq!(findings(&state, NOW), []);
    sign(&mut state, NOW);
    for host in hosts {
        verify(&root(&state), &state, host, &host.replace('*', "a")).expect(host);
    }
    let due = plan::plan(&state, NOW).next_at.unwrap();
    assert_eq!(due.since_ms(NOW) / DAY_MS, 59);
    let before = root(&state);
    sign(&mut state, due);
    assert_eq!(root(&state), before);
    assert_eq!(
        row(&state, "nas", None, due).not_after,
        due.plus_ms(90 * DAY_MS).0
    );
}

#[test]
fn the_root_and_its_certificates_are_valid_after_the_correction_of_a_clock() {
    for wrong in [Timestamp(0).plus_ms(DAY_MS), NOW.plus_ms(700 * DAY_MS)] {
        let mut state = routed(&["shop.test"]);
        sign(&mut state, wrong);
        sign(&mut state, NOW);
        let root = root(&state);
        verify(&root, &state, "shop.test", "shop.test").unwrap();
        // Unlike rustls, browsers and OpenSSL check the dates of a root.
        let (_, pem) = x509_parser::pem::parse_x509_pem(root.as_bytes()).unwrap();
        let now = x509_parser::time::ASN1Time::from_timestamp(NOW.0 / 1_000).unwrap();
        assert!(pem.parse_x509().unwrap().validity().is_valid_at(now));
    }
}

#[test]
fn the_root_cannot_vouch_for_public_sites() {
    let mut state = routed(&["com"]);
    sign(&mut state, NOW);
    for host in ["bank.example.com", "bank.org", "8.8.8.8"] {
        let ops = private_ca::issue(&state, &[host.into()], NOW).unwrap();
        apply(&mut state, ops);
        let error = verify(&root(&state), &state, host, host).unwrap_err();
        assert_has(&format!("{error:?}"), "NameConstraintViolation");
    }
}

#[test]
fn a_root_that_clients_have_stays_valid_after_it_is_extended() {
    let mut state = routed(&["shop.test"]);
    sign(&mut state, NOW);
    let first = root(&state);
    set_routes(
        &mut state,
        ["shop.test", "new.test", "nas"].map(route).into(),
    );
    sign(&mut state, NOW);
    verify(&first, &state, "new.test", "new.test").unwrap();
    verify(&first, &state, "nas", "nas").unwrap_err();
    verify(&root(&state), &state, "nas", "nas").unwrap();
    verify(&root(&state), &state, "shop.test", "shop.test").unwrap();
}
