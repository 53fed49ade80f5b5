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
        ("sh" | "bash", ["-c", script, ..]) => {
            script.contains("exec node ") || is_one_node_command(script)
        }
        // By convention, such a script ends with `exec "$@"`. Any other entrypoint may be an init that has to be PID 1.
        _ => {
            name.contains("entrypoint")
                && (becomes_node(arguments) || starts_with_script(arguments))
        }
    }
}

/// Returns true for a script such as `NODE_ENV=production node server.js`. Most shells replace themselves with its only command.
fn is_one_node_command(script: &str) -> bool {
    let mut words = script.split_whitespace();
    let program = words.find(|word| !word.contains('='));
    !script.trim().contains([';', '&', '|', '\n'])
        && program.is_some_and(|program| becomes_node(&[program]))
}

/// Returns true if the first argument is a JavaScript file. The entrypoint of the official image puts `node` before it.
fn starts_with_script(arguments: &[&str]) -> bool {
    let extension = arguments.first().and_then(|first| first.rsplit_once('.'));
    matches!(extension, Some((_, "js" | "mjs" | "cjs")))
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
    fn node_is_found_as_the_only_command_of_a_shell() {
        assert!(becomes_node(&["/bin/sh", "-c", "node server.js"]));
        assert!(becomes_node(&[
            "sh",
            "-c",
            "PORT=80 /usr/bin/node . --port=80"
        ]));
        assert!(!becomes_node(&[
            "sh",
            "-c",
            "node migrate.js && exec /init"
        ]));
        assert!(!becomes_node(&["sh", "-c", "tini node server.js"]));
    }

    #[test]
    fn the_official_entrypoint_runs_a_script_with_node() {
        assert!(becomes_node(&["docker-entrypoint.sh", "server.js"]));
        assert!(becomes_node(&[
            "docker-entrypoint.sh",
            "dist/main.mjs",
            "-v"
        ]));
        assert!(!becomes_node(&["docker-entrypoint.sh", "config.json"]));
        assert!(!becomes_node(&["/init", "server.js"]));
    }

    #[test]
    fn another_first_process_is_left_alone() {
        assert!(!becomes_node(&["/init", "node", "server.js"]));
        assert!(!becomes_node(&["docker-entrypoint.sh", "npm", "start"]));
        assert!(!becomes_node(&["docker-entrypoint.sh"]));
        assert!(!becomes_node(&["node_exporter"]));
    }
}
