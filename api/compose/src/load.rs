//! Reads the Compose files and everything that they name, and merges them into one tree.
//!
//! ```text
//! bytes ─ encoding ─→ text ─ parse ─→ tree ─ interpolate ─ extends ─ include ─→ merged with the files before
//! ```

use super::dotenv::{self, EnvFile, Format};
use super::field::Report;
use super::variables::Variables;
use super::{FILE_LIMIT, Input, encoding, extends, include, interpolate, merge, paths};
use api::yaml::Position;
use api::yaml::parse;
use api::yaml::{Budget, Node, Value};
use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Maximum number of files: Compose files, env files and label files.
const FILES_LIMIT: usize = 500;
/// Maximum size of all files together, in bytes.
const TOTAL_LIMIT: usize = 16 << 20;

/// Text of a file, with its number in the report.
#[derive(Clone)]
pub(super) struct Source {
    pub file: u32,
    pub path: PathBuf,
    pub text: Rc<str>,
}

/// Place in a Compose file that names another file.
pub(super) struct Reference<'a> {
    pub at: Position,
    pub path: &'a str,
    /// False if the file may be missing.
    pub required: bool,
}

/// Files that belong together: those of the command line, or those of one `include`.
pub(super) struct Project<'a> {
    /// Folder where relative paths start.
    pub dir: PathBuf,
    pub variables: Variables<'a>,
    /// The files that include each other on the way to this project, from the command line's file on.
    pub including: Vec<PathBuf>,
}

pub(super) struct Loader<'a, 'r, 'f> {
    pub input: &'a Input<'a>,
    pub report: &'r mut Report<'f>,
    pub budget: Budget,
    /// Files read so far.
    sources: HashMap<PathBuf, Source>,
    /// Problems of env files that were reported, because many services may read the same file.
    reported: HashSet<(Position, String)>,
    /// Remaining bytes of [`TOTAL_LIMIT`].
    left: usize,
    /// True if a Compose file can't be read: then names may be missing that other files refer to.
    pub incomplete: bool,
}

impl<'a, 'r, 'f> Loader<'a, 'r, 'f> {
    pub fn new(input: &'a Input<'a>, report: &'r mut Report<'f>) -> Self {
        Self {
            input,
            report,
            budget: Budget::default(),
            sources: HashMap::new(),
            reported: HashSet::new(),
            left: TOTAL_LIMIT,
            incomplete: false,
        }
    }

    /// Reads a file that a Compose file or the command line names, once.
    pub fn read(&mut self, path: &Path, from: &Reference<'_>) -> Option<Source> {
        let path = paths::simplify(path);
        if let Some(known) = self.sources.get(&path) {
            return Some(known.clone());
        }
        let source = self.open(&path, from)?;
        self.sources.insert(path, source.clone());
        Some(source)
    }

    fn open(&mut self, path: &Path, from: &Reference<'_>) -> Option<Source> {
        if self.sources.len() >= FILES_LIMIT {
            let problem = format!("more than {FILES_LIMIT} files belong to this stack");
            self.report.error(Some(from.at), from.path, problem, None);
            return None;
        }
        match (self.input.read_file)(path, FILE_LIMIT) {
            Ok(bytes) => {
                let name = self.name(path);
                self.decode(name, path, &bytes)
            }
            Err(error) if error.kind() == ErrorKind::NotFound && !from.required => None,
            Err(error) => {
                let problem = format!("can't read {}: {error}", path.display());
                let cure = match error.kind() {
                    ErrorKind::NotFound => {
                        Some("relative paths start at the Compose file's folder".into())
                    }
                    _ => None,
                };
                self.report.error(Some(from.at), from.path, problem, cure);
                None
            }
        }
    }

    /// Returns a path as the user would write it: like that of the first Compose file.
    pub fn name(&self, path: &Path) -> PathBuf {
        let first = self.input.files.first().and_then(|(name, _)| name.parent());
        match (path.strip_prefix(self.input.base_dir), first) {
            (Ok(rest), Some(folder)) => folder.join(rest),
            _ => path.to_owned(),
        }
    }

    /// Returns the path of a file with this name, which the caller gave.
    pub fn path(&self, name: &Path) -> PathBuf {
        let first = self.input.files.first().and_then(|(name, _)| name.parent());
        match name.strip_prefix(first.unwrap_or(Path::new(""))) {
            Ok(rest) => paths::simplify(&self.input.base_dir.join(rest)),
            Err(_) => name.to_owned(),
        }
    }

    /// Adds a file to the report and decodes its text.
    pub fn decode(&mut self, name: PathBuf, path: &Path, bytes: &[u8]) -> Option<Source> {
        let file = self.report.add_file(name);
        let mut refuse = |line, problem: String, cure: Option<&str>| {
            let column = 1;
            let at = Position { file, line, column };
            self.report
                .error(Some(at), "", problem, cure.map(Into::into));
            None
        };
        if bytes.len() > FILE_LIMIT {
            let size = bytes.len();
            return refuse(
                0,
                format!("the file has {size} bytes, but the limit is {FILE_LIMIT}"),
                None,
            );
        }
        let Some(left) = self.left.checked_sub(bytes.len()) else {
            let problem = format!("the stack's files have more than {TOTAL_LIMIT} bytes in total");
            return refuse(0, problem, None);
        };
        self.left = left;
        match encoding::decode(bytes) {
            Ok(text) => Some(Source {
                file,
                path: path.to_owned(),
                text: text.into(),
            }),
            Err(wrong) => refuse(wrong.line, wrong.problem.into(), Some(encoding::CURE)),
        }
    }

    /// Returns the tree of a file with its variables replaced; `None` if it is not valid YAML.
    pub fn tree(&mut self, source: &Source, variables: &Variables<'_>) -> Option<Node> {
        if let Some((line, column)) = super::no_break_space::find(&source.text) {
            let file = source.file;
            self.report
                .no_break_spaces
                .insert(Position { file, line, column });
        }
        let documents = match parse::parse(&source.text, source.file, &mut self.budget) {
            Ok(documents) => documents,
            Err(faults) => {
                for fault in faults {
                    self.report
                        .error(Some(fault.at), &fault.path, fault.problem, fault.cure);
                }
                return None;
            }
        };
        let whole = Position {
            file: source.file,
            ..Position::default()
        };
        let mut tree = Node::new(whole, Value::Null);
        // Docker Compose merges the documents of one file too.
        for mut document in documents {
            interpolate::tree(&mut document, &|name| variables.get(name), self.report);
            tree = match tree.value {
                Value::Null => document,
                _ => merge::merge(tree, document, &[], self.report),
            };
        }
        Some(tree)
    }

    /// Merges the files of a project, with the services that they extend and the files that they include. Returns `None`
    /// if a file can't be read.
    pub fn project(&mut self, sources: &[Source], project: &Project<'a>) -> Option<Node> {
        let mut whole: Option<Node> = None;
        for source in sources {
            let Some(mut tree) = self.tree(source, &project.variables) else {
                self.incomplete = true;
                continue;
            };
            extends::resolve(self, &mut tree, whole.as_ref(), source, project);
            if let Some(included) = include::resolve(self, &mut tree, project) {
                tree = merge::merge(included, tree, &[], self.report);
            }
            whole = Some(match whole {
                Some(before) => merge::merge(before, tree, &[], self.report),
                None => tree,
            });
        }
        let mut whole = whole.filter(|_| !self.incomplete)?;
        merge::remove_reset(&mut whole);
        Some(whole)
    }

    /// Parses an env file and reports its problems.
    pub fn variables(
        &mut self,
        source: &Source,
        format: Format,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> EnvFile {
        let mut read = dotenv::parse(&source.text, format, lookup);
        let at = |line| Position {
            file: source.file,
            line,
            column: 1,
        };
        for (line, problem) in read.faults.drain(..) {
            if self.reported.insert((at(line), problem.clone())) {
                self.report.error(Some(at(line)), "", problem, None);
            }
        }
        for (line, name) in read.unset.drain(..) {
            if self.reported.insert((at(line), name.clone())) {
                self.report.lacks(
                    crate::Lack::Variable,
                    at(line),
                    "",
                    crate::error::unset_in_file(&name),
                );
            }
        }
        read
    }
}
