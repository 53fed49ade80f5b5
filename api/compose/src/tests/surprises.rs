//! Settings that have another effect than under Docker Compose.

use super::{taken, web};

const NETWORKS: &str = "networks:
  back: {internal: true}
  fixed: {ipam: {config: [{subnet: 172.20.0.0/24}]}}
";

fn warnings(lines: &str) -> Vec<String> {
    taken(&(web(lines) + NETWORKS)).1
}

#[test]
fn an_open_port_on_internal_networks_gets_a_warning() {
    assert_eq!(
        warnings("ports: ['15432:5432']\nnetworks: [back]"),
        [
            "stack.yml:4: services.web.ports: port 5432/tcp is published to everyone, although all networks of the service are \
             internal and Docker would keep it closed; remove the port, or limit it with x-allow"
        ]
    );
    for lines in [
        "ports: ['15432:5432']\nnetworks: [back, default]",
        "ports: ['127.0.0.1:15432:5432']\nnetworks: [back]",
        "ports: [{target: 5432, published: 15432, x-allow: [192.0.2.7]}]\nnetworks: [back]",
    ] {
        assert_eq!(warnings(lines), [""; 0], "{lines}");
    }
}

#[test]
fn an_address_of_dockers_networks_gets_a_warning() {
    for (lines, expected) in [
        (
            "environment: {TRUSTED_PROXIES: '127.0.0.1,172.16.0.0/12'}",
            "TRUSTED_PROXIES has 172.16.0.0/12, ",
        ),
        (
            "environment: {OLLAMA: 'http://172.17.0.1:11434/api'}",
            "OLLAMA has 172.17.0.1, ",
        ),
        (
            "command: --trusted=172.18.0.0/16",
            "an argument has 172.18.0.0/16, ",
        ),
    ] {
        let found = warnings(lines);
        assert!(
            found.len() == 1 && found[0].contains(expected),
            "{lines}: {found:?}"
        );
    }
}

#[test]
fn an_address_that_still_matches_gets_no_warning() {
    for lines in [
        "environment: {TRUSTED_PROXIES: '10.0.0.0/8 172.16.0.0/12'}",
        "environment: {ALLOWED: 0.0.0.0/0}",
        "environment: {DB: 172.17.0.10, LAN: 172.31.0.0/16}",
        "environment: {TRUSTED_PROXIES: 172.16.0.0/12}\nnetworks: [fixed]",
        "environment: {TRUSTED_PROXIES: 172.16.0.0/12}\nnetwork_mode: host",
    ] {
        assert_eq!(warnings(lines), [""; 0], "{lines}");
    }
}

#[test]
fn a_trusted_proxy_by_name_gets_a_warning() {
    let found = warnings("environment: {TRUSTED_PROXIES: '127.0.0.1 web'}");
    assert!(found[0].ends_with("use tasks.web"), "{found:?}");
    assert_eq!(
        warnings("environment: {TRUSTED_PROXIES: tasks.web, HOST: web}"),
        [""; 0]
    );
}

#[test]
fn rabbitmq_without_a_host_name_gets_a_warning() {
    let volumes = "volumes: ['./queues:/var/lib/rabbitmq']";
    assert!(warnings(volumes)[0].ends_with("set hostname"));
    assert_eq!(warnings(&format!("{volumes}\nhostname: rabbit")), [""; 0]);
}
