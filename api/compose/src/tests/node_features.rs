//! Tests of shared namespaces, CDI devices, log collectors, file modes, Docker's folders and no-break spaces.

use super::*;
use api::model::{ContainerSpec, LEVEL_0_2};

fn container(lines: &str) -> ContainerSpec {
    let (service, warnings) = taken(&web(lines));
    assert_eq!(warnings, [""; 0], "{lines}");
    assert_eq!(service.spec.template.required_level().0, LEVEL_0_2);
    service.spec.template.container
}

#[test]
fn pid_and_ipc_name_one_service_that_starts_first() {
    let file = |lines| web(lines) + "  db: {image: redis}\n  vpn: {image: vpn}\n";
    let spec = taken(&file("pid: service:db\nipc: service:db")).0.spec;
    assert_eq!(
        spec.template.host_services().collect::<Vec<_>>(),
        ["shop_db"; 2]
    );
    assert_eq!(spec.depends_on.len(), 1);
    for (lines, error) in [
        ("pid: service:dp", "did you mean db?"),
        ("ipc: service:web", "its own namespace"),
        (
            "pid: service:db\nnetwork_mode: service:vpn",
            "name different services",
        ),
    ] {
        let errors = refused(&file(lines));
        assert!(errors.len() == 1 && errors[0].contains(error), "{errors:?}");
    }
}

#[test]
fn each_form_of_a_device_request_is_read() {
    let reserved = |text| format!("deploy: {{resources: {{reservations: {{devices: [{text}]}}}}}}");
    for (lines, expected) in [
        ("gpus: all".to_owned(), "device of the class gpu"),
        (
            "gpus: [{driver: acme, count: 2}]".into(),
            "set of 2 devices acme/gpu",
        ),
        (
            "devices: [acme.example/nic=0:1]".into(),
            "device acme.example/nic=0:1",
        ),
        (
            reserved("{driver: nvidia, count: all, capabilities: [gpu, video]}"),
            "device nvidia/gpu",
        ),
        (
            reserved("{driver: nvidia, device_ids: [0, 3]}"),
            "device nvidia/gpu=0,3",
        ),
        (
            reserved("{driver: cdi, device_ids: [a.example/b=c]}"),
            "device a.example/b=c",
        ),
    ] {
        let requests = container(&lines).device_requests;
        assert_eq!(
            requests.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [expected]
        );
    }
}

#[test]
fn options_of_log_collectors_are_checked() {
    let logging =
        container("logging: {driver: fluentd, options: {fluentd-async: true, tag: web}}").logging;
    assert_eq!(
        (logging.driver.as_str(), logging.options.len()),
        ("fluentd", 2)
    );
    let errors = refused(&web("logging: {driver: gelf}"));
    assert!(errors[0].contains("option gelf-address"), "{errors:?}");
}

#[test]
fn a_config_may_have_the_sticky_bit() {
    for (written, mode) in [
        ("1777", 0o1777),
        ("01777", 0o1777),
        ("755", 0o755),
        ("292", 0o444),
    ] {
        let file = web(&format!("configs: [{{source: a, mode: {written}}}]"))
            + "configs: {a: {content: x}}";
        assert_eq!(taken(&file).0.payloads[0].mode, mode, "{written}");
    }
}

#[test]
fn a_mount_of_dockers_folders_gets_a_notice() {
    let (_, warnings) = taken(&web(
        "volumes: ['/var/lib/docker/volumes:/v', '/var/lib/docker/mine:/m']",
    ));
    assert!(
        warnings.len() == 1 && warnings[0].contains("where Docker is installed"),
        "{warnings:?}"
    );
}

#[test]
fn a_no_break_space_is_named_as_the_cause() {
    for (text, line) in [
        ("services:\n\u{a0} web:\n    image: nginx\n".to_owned(), 2),
        ("services:\n  web:\n    image:\u{a0}nginx\n".into(), 3),
        (
            "services:\n  web:\n    image: a\n\u{a0}\n  db: {image: b}\n".into(),
            4,
        ),
        (web("ports:\n  -\u{a0}80:80"), 5),
        (web("\u{a0}\u{a0}tty: true"), 4),
    ] {
        let errors = refused(&text);
        let expected = format!("stack.yml:{line}: the line has a no-break space");
        assert!(
            errors.iter().any(|error| error.starts_with(&expected)),
            "{errors:?}"
        );
    }
    let content = "labels:\n  a: 5\u{a0}kg\n  b: |\n    \u{a0}c:\u{a0}d";
    assert_eq!(taken(&web(content)).1, [""; 0]);
}
