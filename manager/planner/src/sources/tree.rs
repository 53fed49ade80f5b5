//! The list of a commit's files. Pure.

use sha2::{Digest, Sha256};
use std::path::Path;

/// Output of `git ls-tree -r -l -z`: `MODE TYPE ID SIZE`, a tab and the path, for each file.
pub struct Tree(String);

impl Tree {
    pub fn new(listed: String) -> Self {
        Self(listed)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split('\0').filter_map(|line| line.split_once('\t'))
    }

    /// Returns true if the list was too long to be read.
    pub fn is_cut(&self) -> bool {
        !self.0.is_empty() && !self.0.ends_with('\0')
    }

    pub fn count(&self) -> usize {
        self.entries().count()
    }

    pub fn bytes(&self) -> u64 {
        let sizes = self
            .entries()
            .filter_map(|(facts, _)| facts.rsplit(' ').next()?.parse().ok());
        sizes.fold(0, u64::saturating_add)
    }

    /// Returns the path and the commit of each submodule.
    pub fn submodules(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries().filter_map(|(facts, path)| {
            Some((
                path,
                facts.strip_prefix("160000 commit ")?.split(' ').next()?,
            ))
        })
    }

    /// Returns a digest of the files at and below these paths, and of the submodules above them. It is empty without a path.
    pub fn digest(&self, inputs: &[String]) -> String {
        if inputs.is_empty() || self.is_cut() {
            return String::new();
        }
        let mut hasher = Sha256::new();
        for (facts, path) in self.entries() {
            // Attributes change the files of their whole folder.
            let scope = path.strip_suffix(".gitattributes").unwrap_or(path);
            if inputs
                .iter()
                .map(Path::new)
                .any(|it| it.starts_with(scope) || Path::new(path).starts_with(it))
            {
                hasher.update(format!("{facts}\t{path}\0"));
            }
        }
        data_encoding::HEXLOWER.encode(&hasher.finalize()[..16])
    }
}
