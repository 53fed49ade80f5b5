//! `make release-check` continues where it has stopped.

use anyhow::Result;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/release-check");
const COMMIT: &str =
    "git add -A && git -c user.name=test -c user.email=test@example.com commit -qm change";
const MAKEFILE: &str = "flaky:\n\ttest -e target/mended\nsteady:\n\techo $(WORD) >>target/runs\n";

/// Runs a command, and then the check.
fn check_after(checkout: &Path, command: &str) -> Result<Output> {
    Ok(Command::new("sh")
        .args([
            "-c",
            &format!("{command} && \"$0\" flaky 'steady WORD=ran'"),
            SCRIPT,
        ])
        .env_remove("CARGO_TARGET_DIR")
        .current_dir(checkout)
        .output()?)
}

#[test]
fn a_stage_that_has_passed_runs_again_only_for_another_commit() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let checkout = dir.path();
    let runs = checkout.join("target/runs");
    fs::write(checkout.join("Makefile"), MAKEFILE)?;
    fs::write(checkout.join(".gitignore"), "target")?;

    let first = check_after(checkout, &format!("git init -q && {COMMIT}"))?;
    assert!(!first.status.success());
    let table = String::from_utf8(first.stdout)?;
    assert!(table.contains("flaky           failed"), "{table}");
    assert!(table.contains("steady WORD=ran passed"), "{table}");

    assert!(
        check_after(checkout, "touch target/mended")?
            .status
            .success()
    );
    assert!(!check_after(checkout, "touch uncommitted")?.status.success());
    assert_eq!(fs::read_to_string(&runs)?, "ran\n");

    assert!(check_after(checkout, COMMIT)?.status.success());
    assert_eq!(fs::read_to_string(&runs)?, "ran\nran\n");
    Ok(())
}
