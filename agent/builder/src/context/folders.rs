//! Fetches the parts of a client's folders that a build reads.
//!
//! The paths that are known from the Dockerfile are fetched before the first step, so that later edits on the client
//! don't change a running build. A path that depends on a variable or an ONBUILD trigger is fetched on first use.

use super::archive::{IGNORE_FILE, read};
use super::manifest::Manifest;
use super::update::{Listing, reset};
use crate::cache_folders::{DATA, Lease};
use crate::error::{Error, Result};
use crate::files::ContentHash;
use crate::host::{Host, Wanted};
use crate::options::{CONTEXT_FOLDER, DOCKERFILE_FOLDER, NoCache, Options};
use crate::scratch::Scratch;
use crate::workspace::Workspace;
use dockerfile::{Ignore, clean_path};
use images::Digest;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

const MANIFEST: &str = "manifest";

/// Files from the client, on the node.
pub(crate) struct Tree {
    pub root: PathBuf,
    /// Differs between trees with different files. Absent for an unpacked archive.
    pub version: Option<Digest>,
    manifest: Manifest,
}

impl Tree {
    /// Returns the digest of a file by its path on the node, if it is known without reading the file.
    pub fn content(&self, path: &Path) -> Option<ContentHash> {
        let name = path.strip_prefix(&self.root).ok()?;
        Some(self.manifest.0.get(name.as_os_str())?.content)
    }
}

/// The folders of one build's client.
pub(crate) struct Folders<'a> {
    workspace: &'a Workspace,
    host: &'a dyn Host,
    options: &'a Options,
    /// Rules that replace the `.dockerignore` of the build context.
    ignore: Option<&'a Ignore>,
    fetched: Mutex<Vec<Fetched<'a>>>,
}

struct Fetched<'a> {
    folder: String,
    /// Patterns that the client was asked for; empty for all files.
    paths: Vec<String>,
    tree: Arc<Tree>,
    _lease: Option<Lease<'a>>,
    _scratch: Option<Scratch>,
}

impl Fetched<'_> {
    fn covers(&self, folder: &str, path: &String) -> bool {
        self.folder == folder && (self.paths.is_empty() || self.paths.contains(path))
    }
}

impl<'a> Folders<'a> {
    /// `unpacked` has a folder for each context that has arrived in an archive.
    pub fn new(
        workspace: &'a Workspace,
        host: &'a dyn Host,
        options: &'a Options,
        ignore: Option<&'a Ignore>,
        unpacked: Option<&Path>,
    ) -> Self {
        let mut fetched = Vec::new();
        if let Some(unpacked) = unpacked {
            for folder in options.packed_folders().chain([CONTEXT_FOLDER]) {
                fetched.push(Fetched {
                    folder: folder.into(),
                    paths: Vec::new(),
                    tree: Arc::new(Tree {
                        root: unpacked.join(folder),
                        version: None,
                        manifest: Manifest::default(),
                    }),
                    _lease: None,
                    _scratch: None,
                });
            }
        }
        Self {
            workspace,
            host,
            options,
            ignore,
            fetched: Mutex::new(fetched),
        }
    }

    /// Returns a tree with all that the sources match in a folder. `note` gets a sentence about a transfer.
    pub fn get(&self, folder: &str, sources: &[String], note: &dyn Fn(&str)) -> Result<Arc<Tree>> {
        let mut paths: BTreeSet<String> = sources.iter().map(|text| client_pattern(text)).collect();
        let mut fetched = self.fetched.lock().unwrap_or_else(PoisonError::into_inner);
        let covers = |old: &&Fetched<'_>| paths.iter().all(|path| old.covers(folder, path));
        if let Some(old) = fetched.iter().find(covers) {
            return Ok(old.tree.clone());
        }
        if paths.contains("") {
            paths.clear();
        }
        let new = self.fetch(folder, paths.into_iter().collect(), note)?;
        let tree = new.tree.clone();
        fetched.push(new);
        Ok(tree)
    }

    fn fetch(&self, folder: &str, paths: Vec<String>, note: &dyn Fn(&str)) -> Result<Fetched<'a>> {
        let ignore = match self.ignore.filter(|_| folder == CONTEXT_FOLDER) {
            Some(ignore) => ignore.clone(),
            None => {
                let [rules] = fetch_files(self.workspace, self.host, folder, [IGNORE_FILE])?;
                parse_ignore(IGNORE_FILE, &rules.unwrap_or_default())?
            }
        };
        let excludes = ignore.patterns();
        let (mut lease, mut scratch) = (None, None);
        let dir = match &self.options.project {
            Some(project) => {
                let copies = &self.workspace.contexts;
                let (name, taken) = copies.lease_any(&format!("{:?}", (project, folder, &paths)));
                lease = Some(taken);
                copies.create(name, &format!("local source for {folder}"), |_| Ok(()))?
            }
            None => scratch.insert(self.workspace.scratch()?).path().to_owned(),
        };
        let wanted = Wanted {
            folder,
            paths: &paths,
            excludes: &excludes,
        };
        let mut download = self.host.open_folder(&wanted)?;
        let listing = Listing::receive(&mut *download)?;
        listing.check_ignored(&ignore)?;
        let (root, file, bytes) = (dir.join(DATA), dir.join(MANIFEST), listing.bytes());
        // A file may change and keep its size and time. A build without the cache fetches it anyway.
        let old = Manifest::read(&file).filter(|_| self.options.no_cache != NoCache::All);
        let (manifest, version, received) = match old {
            Some((old, version)) if listing.equals(&old) => (old, version, 0),
            old => {
                crate::files::remove(&dir, Path::new(MANIFEST))
                    .map_err(Error::io("remove", &file))?;
                if old.is_none() {
                    reset(&root)?;
                }
                let old = old.map(|(old, _)| old).unwrap_or_default();
                let (new, received) = listing.apply(&mut *download, &root, old)?;
                let version = new.write(&file).map_err(Error::io("write", &file))?;
                (new, version, received)
            }
        };
        download.finish()?;
        if let Some(lease) = &mut lease {
            lease.bytes = Some(bytes);
        }
        let count = manifest.0.len();
        note(&format!(
            "transferred {received} bytes for {count} files and folders"
        ));
        Ok(Fetched {
            folder: folder.into(),
            paths,
            tree: Arc::new(Tree {
                root,
                version: Some(version),
                manifest,
            }),
            _lease: lease,
            _scratch: scratch,
        })
    }
}

/// Returns the text of a client's Dockerfile, and the rules in `NAME.dockerignore` beside it.
pub(crate) fn fetch_dockerfile(
    workspace: &Workspace,
    host: &dyn Host,
    name: &str,
) -> Result<(String, Option<Ignore>)> {
    let ignore_file = format!("{name}{IGNORE_FILE}");
    let [text, rules] = fetch_files(workspace, host, DOCKERFILE_FOLDER, [name, &ignore_file])?;
    let text = text.ok_or_else(|| {
        format!(
            "failed to read dockerfile: open {name}: no such file or directory; name it with -f"
        )
    })?;
    let ignore = rules.map(|rules| parse_ignore(&ignore_file, &rules));
    Ok((dockerfile::decode(&text), ignore.transpose()?))
}

/// Returns the content of small files, as far as they exist.
fn fetch_files<const N: usize>(
    workspace: &Workspace,
    host: &dyn Host,
    folder: &str,
    names: [&str; N],
) -> Result<[Option<Vec<u8>>; N]> {
    let mut download = host.open_folder(&Wanted {
        folder,
        paths: &names.map(client_pattern),
        excludes: &[],
    })?;
    let mut contents = [const { None }; N];
    let listing = Listing::receive(&mut *download)?;
    if !listing.equals(&Manifest::default()) {
        let scratch = workspace.scratch()?;
        listing.apply(&mut *download, scratch.path(), Manifest::default())?;
        for (content, name) in contents.iter_mut().zip(names) {
            *content = read(scratch.path(), name)?;
        }
    }
    download.finish()?;
    Ok(contents)
}

fn parse_ignore(name: &str, rules: &[u8]) -> Result<Ignore> {
    Ok(Ignore::parse(rules).map_err(|problem| format!("{name}: {problem}"))?)
}

/// Returns a pattern for the client that matches at least what a source matches here, also as a literal name such as
/// `[id].js`. It is empty for the whole folder.
pub(super) fn client_pattern(source: &str) -> String {
    let widen = |name: &str| {
        let name = match name.find(['[', '\\']) {
            Some(start) if name.contains('\\') => format!("{}*", &name[..start]),
            Some(start) => {
                let behind = name[start..].rsplit_once(']').unwrap_or_default().1;
                let before = name[..start].trim_end_matches('*');
                format!("{before}*{}", behind.trim_start_matches('*'))
            }
            None => name.to_owned(),
        };
        name.replace(['^', '[', ']'], "?")
    };
    let names: Vec<String> = clean_path(source).split('/').map(widen).collect();
    let mut pattern = names.join("/");
    // The client trims a pattern, and takes a leading `!` for an exception.
    if let Some(rest) = pattern.strip_prefix(|c: char| c == '!' || c.is_whitespace()) {
        pattern = format!("?{rest}");
    }
    if let Some(rest) = pattern.strip_suffix(char::is_whitespace) {
        pattern = format!("{rest}?");
    }
    pattern
}
