//! The times after which the answers of a site decide. nginx has the route, and the release changes the service behind it.

use super::*;
use crate::testing::{service, state_of};
use api::model::{AnswerKind, ServicePorts, SiteAnswer};

/// Ports of the changed service. Before the release, it has only gRPC's usual port.
#[derive(Clone, Copy)]
enum Ports {
    Same,
    None,
    Loopback,
    Other,
}

fn ports(kind: Ports) -> Vec<ServicePorts> {
    let mut ports = ServicePorts {
        service: "app".into(),
        ..ServicePorts::default()
    };
    match kind {
        Ports::Same => ports.open = [50051].into(),
        Ports::None => {}
        Ports::Loopback => ports.loopback = [50051].into(),
        Ports::Other => ports.open = [9100].into(),
    }
    vec![ports]
}

/// Returns the check of the route. The status 0 stands for no response.
fn checks(before: u16, after: u16) -> Vec<SiteCheck> {
    vec![SiteCheck {
        service: "nginx".into(),
        url: "http://shop.test".into(),
        port: 0,
        before: SiteAnswer::with_status(before),
        after: if after == 0 {
            AnswerKind::Silent.into()
        } else {
            SiteAnswer::with_status(after)
        },
    }]
}

/// Probes once a second. Each step of the story has its first second, a status and the ports.
fn verdict(before: u16, story: &[(i64, u16, Ports)]) -> String {
    let app = service(1, "app");
    let mut release = Release {
        services: vec![app.spec.clone()],
        ..Release::default()
    };
    release.watch.changed = ["app".into()].into();
    release.watch.checks = checks(before, 0);
    release.watch.listened = ports(Ports::Same);
    let state = state_of(vec![Op::CreateService(Box::new(app))]);

    let mut watcher = Watcher {
        readiness: Readiness::Settled,
        ..Watcher::default()
    };
    for second in 0..100 {
        let (_, status, listeners) = story.iter().rfind(|(start, ..)| *start <= second).unwrap();
        let measured = Measurement {
            checks: checks(before, *status),
            ports: ports(*listeners),
            is_incomplete: false,
        };
        match watcher.note_probes(&state, &release, &measured, Timestamp(second * 1_000)) {
            Some(Event::FailedForGood(_, fault)) => {
                return format!("{} fails after {second} s", fault.culprit);
            }
            Some(_) => return format!("passes after {second} s"),
            None => {}
        }
    }
    "no verdict".into()
}

#[test]
fn lasting_errors_fail_a_release_soon() {
    assert_eq!(
        verdict(200, &[(0, 500, Ports::Same)]),
        "app fails after 3 s"
    );
    assert_eq!(
        verdict(302, &[(0, 502, Ports::Loopback)]),
        "app fails after 3 s"
    );
    assert_eq!(
        verdict(200, &[(0, 502, Ports::None), (40, 500, Ports::Same)]),
        "app fails after 43 s"
    );
}

#[test]
fn a_program_keeps_its_time_to_start() {
    for start in [
        (0, 502, Ports::None),
        (0, 500, Ports::Other),
        (0, 0, Ports::Same),
    ] {
        assert_eq!(
            verdict(200, &[start, (40, 200, Ports::Same)]),
            "passes after 40 s"
        );
        assert_eq!(verdict(200, &[start]), "app fails after 60 s");
    }
}

#[test]
fn a_page_that_nginx_serves_by_itself_does_not_end_the_watch_early() {
    assert_eq!(
        verdict(200, &[(0, 200, Ports::None), (40, 200, Ports::Same)]),
        "passes after 40 s"
    );
}

#[test]
fn maintenance_brief_errors_and_earlier_errors_fail_nothing() {
    assert_eq!(verdict(200, &[(0, 503, Ports::Same)]), "passes after 0 s");
    assert_eq!(verdict(200, &[(0, 404, Ports::Same)]), "passes after 0 s");
    assert_eq!(verdict(500, &[(0, 500, Ports::Same)]), "passes after 0 s");
    assert_eq!(
        verdict(200, &[(0, 500, Ports::Same), (2, 200, Ports::Same)]),
        "passes after 2 s"
    );
}
