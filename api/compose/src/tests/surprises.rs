//! Settings that have another effect than under Docker Compose.

use super::{taken, web};

fn warnings(lines: &str) -> Vec<String> {
    taken(&web(lines)).1
}

#[test]
fn rabbitmq_without_a_host_name_gets_a_warning() {
    let volumes = "volumes: ['./queues:/var/lib/rabbitmq']";
    assert!(warnings(volumes)[0].ends_with("set hostname"));
    assert_eq!(warnings(&format!("{volumes}\nhostname: rabbit")), [""; 0]);
}
