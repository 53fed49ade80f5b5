//! The folder of a case.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// Folder of this crate.
pub const ROOT: &str = env!("CARGO_MANIFEST_DIR");

pub const SCRIPT: &str = "observe.sh";
pub const SCRIPT_AFTER_REBOOT: &str = "after-reboot.sh";
pub const RECORDING: &str = "docker.txt";
pub const DIFFERENCES: &str = "differences.txt";
/// Ids of the effects to which each deploy under clusterd consents.
const CONSENT: &str = "accept.txt";

/// A Compose project, its scripts and its expected answers.
#[derive(Clone, Debug)]
pub struct Case {
    /// Name of the folder, and therefore of the project.
    pub name: String,
    pub dir: PathBuf,
}

impl Case {
    /// Returns the cases that need only the ordinary test images.
    pub fn small() -> Result<Vec<Self>> {
        Self::in_folder("cases")
    }

    /// Returns the cases with real programs, and then the small ones.
    pub fn all() -> Result<Vec<Self>> {
        Ok([Self::in_folder("programs")?, Self::small()?].concat())
    }

    /// Returns the cases whose path, such as `cases/ports`, contains one of the filters. Without filters, returns all.
    pub fn matching(filters: &[String]) -> Result<Vec<Self>> {
        let mut cases = Self::all()?;
        for filter in filters {
            ensure!(
                cases.iter().any(|case| case.matches(filter)),
                "no case in {ROOT} has `{filter}` in its path"
            );
        }
        if !filters.is_empty() {
            cases.retain(|case| filters.iter().any(|filter| case.matches(filter)));
        }
        Ok(cases)
    }

    fn matches(&self, filter: &str) -> bool {
        let path = self.dir.strip_prefix(ROOT).unwrap_or(&self.dir);
        path.to_string_lossy().contains(filter)
    }

    fn in_folder(folder: &str) -> Result<Vec<Self>> {
        let mut cases = Vec::new();
        for dir in entries(&Path::new(ROOT).join(folder))? {
            let name = dir.file_name().unwrap_or_default();
            cases.push(Self {
                name: name.to_string_lossy().into_owned(),
                dir,
            });
        }
        Ok(cases)
    }

    /// Returns the files that decide Docker's answers, sorted by path.
    pub fn inputs(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        let mut pending = vec![self.dir.clone()];
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                pending.extend(entries(&path)?);
            } else if ![RECORDING, DIFFERENCES, CONSENT]
                .iter()
                .any(|name| path == self.dir.join(name))
            {
                files.push(path);
            }
        }
        files.sort();
        Ok(files)
    }

    /// Returns the names of the image archives that the case's YAML files need, such as `redis` for `image: redis:7`.
    pub fn images(&self) -> Result<BTreeSet<String>> {
        Ok(archive_names(&self.yaml()?).into_iter().collect())
    }

    /// Returns whether a YAML file places a service on `node2`. Compose ignores that, so Docker needs no second server.
    pub fn needs_second_node(&self) -> Result<bool> {
        Ok(self.yaml()?.contains("node2"))
    }

    /// Returns the text of all YAML files.
    fn yaml(&self) -> Result<String> {
        let mut text = String::new();
        for path in self.inputs()? {
            if path
                .extension()
                .is_some_and(|end| end == "yaml" || end == "yml")
            {
                text += &fs::read_to_string(path)?;
            }
        }
        Ok(text)
    }
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        paths.push(entry?.path());
    }
    paths.sort();
    Ok(paths)
}

fn archive_names(yaml: &str) -> Vec<String> {
    let mut names = Vec::new();
    for rest in yaml.split("image: ").skip(1) {
        let name: String = rest
            .trim_start_matches(['"', '\''])
            .chars()
            .take_while(|character| character.is_ascii_alphanumeric() || *character == '-')
            .collect();
        if !name.is_empty() {
            names.push(name);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_is_named_after_the_image_without_its_tag() {
        let yaml = "a: {image: \"busybox:1\"}\nb:\n  image: flask-redis:1\nc: {image: $OTHER}";
        assert_eq!(archive_names(yaml), ["busybox", "flask-redis"]);
    }
}
