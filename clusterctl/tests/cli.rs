//! Runs the real binary without clusterd: errors, help, completions and man pages.

use std::process::{Command, Output};

fn run(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_clusterctl"))
        .args(args)
        .env_remove("CLUSTERCTL_HOST")
        .output()
        .expect("the binary can't be run")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn without_clusterd_the_error_says_how_to_start_it() {
    let dir = tempfile::tempdir().unwrap();
    let host = format!("unix://{}/none.sock", dir.path().display());
    let output = run(&["-H", &host, "node", "ls"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.is_empty());
    let stderr = text(&output.stderr);
    assert!(
        stderr.contains("it is not running") && stderr.contains("systemctl start clusterd"),
        "{stderr}"
    );
}

#[test]
fn a_host_that_is_not_a_socket_is_refused() {
    let output = run(&["-H", "tcp://1.2.3.4:2377", "status"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("unix:///PATH"));
}

#[test]
fn an_unknown_command_exits_with_2_and_suggests_a_similar_one() {
    let output = run(&["sevice", "ls"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(
        text(&output.stderr).contains("service"),
        "{}",
        text(&output.stderr)
    );
}

/// Returns the names in the lists of commands of a help text, without `help`.
fn subcommands(help: &str) -> Vec<&str> {
    help.split("\n\n")
        .filter_map(|section| section.split_once(":\n"))
        .filter(|(heading, _)| heading.to_lowercase().ends_with("commands"))
        .flat_map(|(_, list)| list.lines())
        // Names are indented by two spaces; wrapped descriptions are indented further.
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !name.is_empty() && *name != "help")
        .collect()
}

#[test]
fn every_command_has_help_with_examples() {
    let mut todo: Vec<Vec<String>> = vec![vec![]];
    let mut checked = 0;
    while let Some(command) = todo.pop() {
        let mut args: Vec<&str> = command.iter().map(String::as_str).collect();
        args.push("--help");
        let output = run(&args);
        assert!(output.status.success(), "{command:?}");
        let help = text(&output.stdout);
        let summary = help.lines().next().unwrap_or_default();
        assert!(!summary.is_empty(), "{command:?} has no summary: {help}");
        let subcommands = subcommands(&help);
        assert!(
            !subcommands.is_empty() || help.contains("Examples:\n  clusterctl "),
            "{command:?} has no examples: {help}"
        );
        todo.extend(subcommands.iter().map(|name| {
            let mut path = command.clone();
            path.push((*name).to_owned());
            path
        }));
        checked += 1;
    }
    assert!(checked > 50, "only {checked} commands were found");
}

#[test]
fn completions_and_man_pages_are_generated() {
    for shell in ["bash", "zsh", "fish"] {
        let output = run(&["completions", shell]);
        assert!(
            output.status.success() && text(&output.stdout).contains("clusterctl"),
            "{shell}"
        );
    }
    let dir = tempfile::tempdir().unwrap();
    let output = run(&["man", dir.path().to_str().unwrap()]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert!(dir.path().join("clusterctl-service-scale.1").exists());
}

#[test]
fn the_version_has_the_commit() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let head = Command::new("git")
        .args(["--git-dir", &format!("{root}/.git"), "rev-parse", "HEAD"])
        .output()
        .ok()
        .filter(|head| head.status.success());
    // Without a checkout, only the form can be checked.
    let commit = head.map_or(env!("SOURCE_COMMIT").into(), |head| text(&head.stdout[..8]));
    assert_eq!(
        text(&run(&["--version"]).stdout),
        format!("clusterctl {} ({commit})\n", env!("CARGO_PKG_VERSION"))
    );
}
