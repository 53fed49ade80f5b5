//! Finds the commit of the source, for `--version`. Part of the build scripts of clusterd and clusterctl.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// `git archive` replaces this with the commit; see `.gitattributes`.
const ARCHIVED: &str = "$Format:%H$";
/// Digits of the commit that are shown.
const DIGITS: usize = 8;

/// Sets `SOURCE_COMMIT` for the crate: the beginning of the commit's id, or `unknown`.
pub fn export() {
    // Relative to the crate, so that a copy of the checkout keeps its build.
    let root = Path::new("..");
    let commit = abbreviate(ARCHIVED).or_else(|| checked_out(root));
    println!(
        "cargo:rustc-env=SOURCE_COMMIT={}",
        commit.as_deref().unwrap_or("unknown")
    );
}

fn abbreviate(id: &str) -> Option<String> {
    let start = id.get(..DIGITS)?;
    let is_id = start.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| start.to_owned())
}

/// Reads git's files, because `cargo install --git` makes its checkout on machines without git too.
fn checked_out(root: &Path) -> Option<String> {
    let own = git_folder(root)?;
    // A linked worktree has its own HEAD, and shares the branches.
    let shared = read(&own.join("commondir")).map_or_else(|| own.clone(), |path| own.join(path));
    let head = read(&own.join("HEAD"))?;
    watch(&own.join("HEAD"));
    let Some(branch) = head.strip_prefix("ref: ") else {
        return abbreviate(&head);
    };
    if shared.join("reftable").exists() {
        watch(&shared.join("reftable"));
        let mut git = Command::new("git");
        let output = git.current_dir(root).args(["rev-parse", "HEAD"]).output();
        return abbreviate(&String::from_utf8_lossy(&output.ok()?.stdout));
    }
    let file = shared.join(branch);
    watch(&file);
    if let Some(id) = read(&file) {
        return abbreviate(&id);
    }
    let packed = read(&shared.join("packed-refs"))?;
    watch(&shared.join("packed-refs"));
    let mut entries = packed.lines().filter_map(|line| line.split_once(' '));
    abbreviate(entries.find(|(_, name)| *name == branch)?.0)
}

fn git_folder(root: &Path) -> Option<PathBuf> {
    let path = root.join(".git");
    if path.is_dir() {
        return Some(path);
    }
    Some(root.join(read(&path)?.strip_prefix("gitdir: ")?))
}

fn read(path: &Path) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

/// Reruns the build script when `path` changes or appears. Cargo would rerun it in every build for a path that is missing.
fn watch(path: &Path) {
    if let Some(existing) = path.ancestors().find(|path| path.exists()) {
        println!("cargo:rerun-if-changed={}", existing.display());
    }
}
