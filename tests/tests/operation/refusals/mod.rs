//! Invalid input. Each case must give one clear error that names the object, the cause and the cure, an exit code other
//! than 0, and no partial changes. The tests run the real binaries in a lab.

use std::{io::Write, time::Duration};

use cluster_tests::{Lab, Node, Output, paths, wait_for};
use serde_json::Value;

mod compose;
mod images;
mod join;
mod tasks;

const LIMIT: Duration = Duration::from_secs(60);

fn ctl(node: &Node<'_>, words: &[&str]) -> Output {
    let words = std::iter::once("clusterctl").chain(words.iter().copied());
    node.run(words).expect("clusterctl ends")
}

fn listed(node: &Node<'_>, words: &[&str]) -> Value {
    let words = std::iter::once("clusterctl").chain(words.iter().copied());
    node.run_json(words.chain(["--format", "json"]))
        .expect("JSON")
}

/// Checks that a command failed with this exit code and an error that contains all `parts`, and didn't panic.
fn assert_error(output: &Output, code: i32, parts: &[&str]) {
    assert_eq!(output.code(), code, "{output:#?}");
    for part in parts {
        assert!(
            output.stderr.contains(part),
            "`{part}` is missing in {output:#?}"
        );
    }
    assert!(!output.stderr.contains("panicked"), "{output:#?}");
}

/// Checks that a command is refused with an error that contains all `parts`.
fn refused(node: &Node<'_>, words: &[&str], parts: &[&str]) {
    assert_error(&ctl(node, words), 1, parts);
}

fn count(node: &Node<'_>, list: &[&str]) -> usize {
    listed(node, list).as_array().expect("a list").len()
}

/// Runs `deploy` with a Compose file of this content, and replaces the file's path in errors by FILE.
fn deploy(node: &Node<'_>, text: &str, more: &[&str]) -> Output {
    let mut file = tempfile::Builder::new()
        .suffix(".yml")
        .tempfile()
        .expect("a file");
    file.write_all(text.as_bytes()).expect("written");
    let path = file.path().to_str().expect("a path").to_owned();
    let output = ctl(node, &[&["deploy", "-c", &path], more].concat());
    Output {
        stderr: output.stderr.replace(&path, "FILE"),
        ..output
    }
}

/// Returns a Compose file with a service that does nothing, and additional keys.
fn sleeper(name: &str, keys: &str) -> String {
    format!("services:\n  {name}:\n    image: busybox:1\n    command: [sleep, '100000']\n{keys}")
}

fn load_busybox(node: &Node<'_>) {
    let path = paths::image("busybox").expect("an image");
    ctl(
        node,
        &["image", "load", "-i", path.to_str().expect("a path")],
    )
    .checked()
    .expect("loads");
}
