//! Runs `clusterctl deploy` on files of a temporary folder, without clusterd or with a mock of it.

use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Runs a command in a folder, with this text as standard input.
fn run(folder: &Path, args: &[&str], input: &str) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_clusterctl"))
        .args(args)
        .current_dir(folder)
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary can't be run");
    // The command may end without reading everything.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    child.wait_with_output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    folder
}

/// Returns stdout of a successful command.
fn accepted(folder: &Path, args: &[&str]) -> String {
    let output = run(folder, args, "");
    assert!(
        output.status.success(),
        "{args:?}: {}",
        text(&output.stderr)
    );
    text(&output.stdout)
}

#[test]
fn files_are_checked_without_clusterd() {
    let folder = folder(&[
        (
            "compose.yaml",
            "name: shop\nservices: {web: {image: \"web:$TAG\"}}\n",
        ),
        ("compose.override.yml", "services: {db: {image: db}}\n"),
        ("other.yml", "services: {cache: {image: cache}}\n"),
        (".env", "TAG=1\n"),
        ("below/x", ""),
        ("wrong.yml", "services:\n  web:\n    image: Web\n"),
    ]);
    let here = folder.path();
    let both = "compose.yaml, compose.override.yml are valid: 2 services, 1 network\n";
    assert_eq!(accepted(here, &["deploy", "--check"]), both);
    assert_eq!(
        accepted(here, &["stack", "deploy", "--check", "shop"]),
        both
    );
    let below = accepted(&here.join("below"), &["deploy", "--check"]);
    assert!(below.ends_with("2 services, 1 network\n"), "{below}");
    let several = [
        "deploy",
        "--check",
        "-c",
        "compose.yaml",
        "-c",
        "other.yml",
        "-c",
        "compose.override.yml",
    ];
    assert!(accepted(here, &several).contains("3 services"));

    let stdin = run(
        here,
        &["deploy", "--check", "-c", "-"],
        "services: {web: {image: a}}",
    );
    assert_eq!(text(&stdin.stdout), "- is valid: 1 service, 1 network\n");

    let wrong = run(here, &["deploy", "--check", "-c", "wrong.yml"], "");
    assert_eq!(wrong.status.code(), Some(1));
    let error = text(&wrong.stderr);
    assert!(
        error.starts_with("clusterctl: wrong.yml:3: services.web.image: "),
        "{error}"
    );

    let json = run(
        here,
        &["deploy", "--check", "--format", "json", "-c", "wrong.yml"],
        "",
    );
    assert_eq!(
        (json.status.code(), text(&json.stderr).as_str()),
        (Some(1), "")
    );
    let json: serde_json::Value = serde_json::from_slice(&json.stdout).unwrap();
    assert_eq!(json["valid"], false);
    assert_eq!(json["errors"][0]["line"], 3);
}

#[test]
fn a_stack_without_a_name_is_called_after_its_folder() {
    // The error about the image shows the stack's name.
    let file = "services: {web: {image: \"${COMPOSE_PROJECT_NAME}/Web\"}}";
    let folder = folder(&[("_My Shop.2/compose.yml", file), ("_My Shop.2/a/b", "")]);
    let project = folder.path().join("_My Shop.2");
    for (here, args) in [
        (project.join("a"), &["deploy", "--check"][..]),
        (
            project.join("a"),
            &["deploy", "--check", "-c", "../compose.yml"],
        ),
        (
            folder.path().into(),
            &["deploy", "--check", "-c", "_My Shop.2/compose.yml"],
        ),
    ] {
        let error = text(&run(&here, args, "").stderr);
        assert!(error.contains("myshop2/Web"), "{args:?}: {error}");
    }
}

#[test]
fn a_missing_file_or_name_is_an_error_with_a_cure() {
    let empty = folder(&[]);
    let output = run(empty.path(), &["deploy", "--check", "-c", "none.yml"], "");
    assert!(text(&output.stderr).contains("can't read the Compose file none.yml"));
}

/// The operating system reports a closed connection like a closed output, which is no error.
#[test]
fn a_connection_that_clusterd_closes_is_an_error() {
    let folder = folder(&[]);
    let socket = folder.path().join("clusterd.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            // Closes each connection after a part of the request.
            let _ = stream.unwrap().read(&mut [0; 64]);
        }
    });
    let host = format!("unix://{}", socket.display());
    let content = "x".repeat(400_000);
    let output = run(
        folder.path(),
        &["-H", &host, "secret", "create", "key", "-"],
        &content,
    );
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(
        error.starts_with("clusterctl: ") && error.len() > 20,
        "{error}"
    );
}
