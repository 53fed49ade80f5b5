//! Paths on the deploying machine and on the nodes.

use super::Input;
use api::yaml::shorten;
use std::path::{Component, Path, PathBuf};

/// Returns the full path for a path in the file. `~` stands for the caller's home folder, and relative paths start at the
/// Compose file's folder.
///
/// # Errors
/// Returns the problem and its cure.
pub(super) fn absolute(input: &Input<'_>, written: &str) -> Result<PathBuf, (String, String)> {
    // Collecting removes "./". The file system resolves "..", since it may follow a link.
    let tidy = |path: PathBuf| path.components().collect();
    let Some(rest) = written.strip_prefix('~') else {
        return Ok(tidy(input.base_dir.join(written)));
    };
    if !rest.is_empty() && !rest.starts_with('/') {
        return Err((
            format!("{:?} is another user's home folder", shorten(written)),
            "write the full path".into(),
        ));
    }
    match (input.env)("HOME").filter(|home| home.starts_with('/')) {
        Some(home) => Ok(tidy(Path::new(&home).join(rest.trim_start_matches('/')))),
        None => Err((
            format!(
                "{:?} can't be resolved, because the variable HOME is not set",
                shorten(written)
            ),
            "write the full path".into(),
        )),
    }
}

/// Removes `.`, `..` and double slashes without accessing the file system. Returns an empty text for a path that is not
/// UTF-8.
pub(super) fn clean(path: &Path) -> String {
    let mut out = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => drop(out.pop()),
            Component::CurDir => {}
            other => out.push(other),
        }
    }
    out.to_str().unwrap_or_default().into()
}
