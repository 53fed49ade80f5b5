//! The tests of one crate get the libraries with the same features as those of the workspace, so cargo compiles none again.

use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::process::Command;

/// Returns the libraries that the selected tests link, each with its features.
fn libraries(selection: &str) -> Result<BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            selection,
            "--offline",
            "--prefix=none",
            "--color=never",
        ])
        .args(["--edges=normal,dev,no-proc-macro", "--format={p} {f}"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout)?;
    Ok(text
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect())
}

#[test]
fn one_crate_has_the_features_of_the_workspace() -> Result<()> {
    let of_workspace = libraries("--workspace")?;
    for name in ["scheduler", "compose", "manager", "agent", "clusterctl"] {
        let of_crate = libraries(&format!("--package={name}"))?;
        let different: Vec<&String> = of_crate.difference(&of_workspace).collect();
        ensure!(
            different.is_empty(),
            "the tests of {name} compile these again; add the workspace's features to tests/workspace-hack: {different:#?}"
        );
    }
    Ok(())
}
