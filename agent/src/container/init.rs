//! Recognises Node.js, which can't stop as PID 1.
//!
//! Its built-in handler for SIGTERM raises the signal again, and the kernel drops that for PID 1. From outside, this looks like a
//! program that is finishing its work. Under an init, Node.js ends at once, and a program's own handler still gets its time.

use super::process::command;
use api::model::ContainerSpec;
use images::ImageConfig;

/// Returns true if Node.js would be the container's PID 1.
pub(crate) fn needs_init(spec: &ContainerSpec, image: &ImageConfig) -> bool {
    let command = command(spec, image);
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    becomes_node(&words)
}

fn becomes_node(words: &[&str]) -> bool {
    let Some((program, arguments)) = words.split_first() else {
        return false;
    };
    let name = program.rsplit('/').next().unwrap_or_default();
    match (name, arguments) {
        ("node" | "nodejs", _) => true,
        ("sh" | "bash", ["-c", script, ..]) => script.contains("exec node "),
        // By convention, such a script ends with `exec "$@"`. Any other entrypoint may be an init that has to be PID 1.
        _ => name.contains("entrypoint") && becomes_node(arguments),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_found_behind_an_entrypoint_script() {
        assert!(becomes_node(&["/nodejs/bin/node", "server.js"]));
        assert!(becomes_node(&["docker-entrypoint.sh", "node", "server.js"]));
        assert!(becomes_node(&[
            "docker-entrypoint.sh",
            "sh",
            "-c",
            "migrate && exec node ."
        ]));
    }

    #[test]
    fn another_first_process_is_left_alone() {
        assert!(!becomes_node(&["/init", "node", "server.js"]));
        assert!(!becomes_node(&["docker-entrypoint.sh", "npm", "start"]));
        assert!(!becomes_node(&["docker-entrypoint.sh"]));
        assert!(!becomes_node(&["node_exporter"]));
    }
}
