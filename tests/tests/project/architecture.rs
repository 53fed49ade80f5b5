//! ARCHITECTURE.md names the real dependencies of the product's crates, and the manager keeps its layers.

use anyhow::{Context, Result};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: String,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// Absent for a normal dependency.
    kind: Option<String>,
    /// Present for a crate of the workspace.
    path: Option<String>,
}

impl Package {
    fn uses(&self) -> impl Iterator<Item = &Dependency> {
        self.dependencies.iter().filter(|used| used.kind.is_none())
    }
}

/// Returns the names in backticks in the first two columns of the table under a heading.
fn table<'a>(page: &'a str, heading: &str) -> Vec<[BTreeSet<&'a str>; 2]> {
    let lines = page.lines().skip_while(|line| *line != heading).skip(1);
    let section = lines.take_while(|line| !line.starts_with('#'));
    let rows = section.filter(|line| line.starts_with("| `"));
    rows.map(|row| {
        let cell = |at| row.split('|').nth(at).unwrap_or_default();
        [1, 2].map(|at| cell(at).split('`').skip(1).step_by(2).collect())
    })
    .collect()
}

#[test]
fn the_tables_of_crates_and_libraries_match_the_manifests() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    let root = root.context("no workspace")?;
    let page = std::fs::read_to_string(root.join("ARCHITECTURE.md"))?;
    let output = Command::new(env!("CARGO"))
        .args("metadata --no-deps --offline --format-version 1".split(' '))
        .current_dir(root)
        .output()?;
    let Metadata { mut packages } = serde_json::from_slice(&output.stdout)
        .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    packages.retain(|package| !Path::new(&package.manifest_path).starts_with(root.join("tests")));

    let mut listed = BTreeMap::new();
    for [crates, used] in table(&page, "## Crates") {
        listed.extend(crates.into_iter().map(|name| (name, used.clone())));
    }
    let real = packages.iter().map(|package| {
        let own = package.uses().filter(|used| used.path.is_some());
        (&*package.name, own.map(|used| &*used.name).collect())
    });
    assert_eq!(listed, real.collect(), "the page, and the manifests");

    let libraries = table(&page, "## Libraries");
    assert!(!libraries.is_empty());
    for [libraries, crates] in libraries {
        for name in crates {
            let package = packages.iter().find(|package| package.name == name);
            let package = package.with_context(|| format!("there is no crate {name}"))?;
            for library in &libraries {
                let is_used = package.uses().any(|used| used.name == *library);
                assert!(is_used, "{name} doesn't use {library}");
            }
        }
    }
    Ok(())
}

#[test]
fn only_the_managers_assembly_imports_from_the_control_api() -> Result<()> {
    let found = Command::new("grep")
        .args([
            "-rl",
            "crate::control",
            "--exclude-dir=control",
            "--exclude-dir=tests",
            ".",
        ])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../manager/src"))
        .output()?;
    let files = String::from_utf8(found.stdout)?;
    assert_eq!(
        BTreeSet::from_iter(files.lines()),
        BTreeSet::from(["./leader_tasks.rs", "./manager.rs"])
    );
    Ok(())
}
