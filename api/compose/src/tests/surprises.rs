//! Settings that have another effect than under Docker Compose.

use super::{taken, web};

const NETWORKS: &str = "networks:
  fixed: {ipam: {config: [{subnet: 172.20.0.0/24}]}}
";

fn warnings(lines: &str) -> Vec<String> {
    taken(&(web(lines) + NETWORKS)).1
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
