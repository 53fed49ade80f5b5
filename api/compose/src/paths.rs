//! Relative paths of files that are not in the first Compose file's folder, and paths in the caller's home folder.
//!
//! The readers of the sections resolve other relative paths, from the first Compose file's folder.

use api::yaml::{Entry, Node, Value};
use std::path::{Component, Path, PathBuf};

/// Spelling of the root folder that marks a resolved path as a file of the project.
pub(super) const WAS_RELATIVE: &str = "/./";

/// Folders that paths of one file start from.
pub(super) struct Folders<'a> {
    /// Folder of relative paths; `None` for the first Compose file's folder.
    pub dir: Option<&'a Path>,
    /// The caller's home folder.
    pub home: Option<String>,
}

/// Removes `.` and, except at the start, `..` without accessing the file system.
pub(super) fn simplify(path: &Path) -> PathBuf {
    let mut out = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir
                if matches!(out.components().next_back(), Some(Component::Normal(_))) =>
            {
                out.pop();
            }
            other => out.push(other),
        }
    }
    out
}

/// Returns true if a build context is the address of a repository or an archive.
pub(super) fn is_url(context: &str) -> bool {
    context.contains("://") || context.starts_with("git@")
}

/// Adds `context: .` to a service's `build` that has none.
fn default_context(service: &mut Node) {
    if let Some(build) = service
        .entries_mut()
        .iter_mut()
        .find(|entry| entry.key == "build")
        && build.node.get("context").is_none()
        && let Value::Map(entries) = &mut build.node.value
    {
        entries.push(Entry {
            key: "context".into(),
            at: build.at,
            node: Node::text(build.at, "."),
        });
    }
}

impl Folders<'_> {
    /// Makes the paths of all sections absolute.
    pub fn resolve(&self, root: &mut Node) {
        let Value::Map(sections) = &mut root.value else {
            return;
        };
        for section in sections {
            for entry in section.node.entries_mut() {
                match section.key.as_str() {
                    "services" => {
                        default_context(&mut entry.node);
                        self.service(&mut entry.node);
                    }
                    "secrets" | "configs" => self.field(&mut entry.node, "file"),
                    "volumes" => self.volume(&mut entry.node),
                    _ => {}
                }
            }
        }
    }

    /// Makes the paths of a service absolute.
    pub fn service(&self, service: &mut Node) {
        for entry in service.entries_mut() {
            match (entry.key.as_str(), &mut entry.node.value) {
                ("build", _) => self.build(&mut entry.node),
                ("volumes", Value::List(items)) => {
                    items.iter_mut().for_each(|item| self.mount(item))
                }
                ("env_file" | "label_file", Value::List(items)) => {
                    for item in items {
                        self.field(item, "path");
                        self.text(item);
                    }
                }
                ("env_file" | "label_file", _) => {
                    self.field(&mut entry.node, "path");
                    self.text(&mut entry.node);
                }
                _ => {}
            }
        }
    }

    /// The context of `build`, in the short or the long form.
    fn build(&self, build: &mut Node) {
        let context = build.get("context").map_or(&*build, |entry| &entry.node);
        if !context.scalar().is_some_and(|text| is_url(&text)) {
            self.field(build, "context");
            self.text(build);
        }
    }

    fn field(&self, node: &mut Node, key: &str) {
        let field = node.entries_mut().iter_mut().find(|entry| entry.key == key);
        if let Some(entry) = field {
            self.text(&mut entry.node);
        }
    }

    fn text(&self, node: &mut Node) {
        if let Value::Text(path) = &mut node.value
            && let Some(absolute) = self.absolute(path)
        {
            *path = absolute;
        }
    }

    /// Returns the absolute path; `None` if the path is to remain as written.
    fn absolute(&self, path: &str) -> Option<String> {
        if path.is_empty() || path.starts_with('/') {
            return None;
        }
        if let Some(rest) = path.strip_prefix('~') {
            let home = self.home.as_ref()?;
            return (rest.is_empty() || rest.starts_with('/')).then(|| format!("{home}{rest}"));
        }
        let path = simplify(&self.dir?.join(path));
        path.to_str().map(Into::into)
    }

    /// Returns the absolute path of a bind, which begins with [`WAS_RELATIVE`] if the file has a relative one.
    fn bind_source(&self, path: &str) -> Option<String> {
        let absolute = self.absolute(path)?;
        Some(
            match absolute
                .strip_prefix('/')
                .filter(|_| !path.starts_with('~'))
            {
                Some(rest) => format!("{WAS_RELATIVE}{rest}"),
                None => absolute,
            },
        )
    }

    /// A mount in the short form `SOURCE:TARGET[:MODE]` or in the long form.
    fn mount(&self, item: &mut Node) {
        match &mut item.value {
            Value::Text(text) => {
                let Some((source, rest)) = text.split_once(':') else {
                    return;
                };
                if !source.starts_with(['.', '~']) {
                    return;
                }
                if let Some(source) = self.bind_source(source) {
                    *text = format!("{source}:{rest}");
                } else if source.starts_with('.') && !["", ".", ".."].contains(&first_part(source))
                {
                    // A file such as .env beside the Compose file.
                    *text = format!("./{text}");
                }
            }
            Value::Map(_) => {
                let is_bind =
                    |entry: &api::yaml::Entry| entry.node.scalar().as_deref() == Some("bind");
                if item.get("type").is_some_and(is_bind)
                    && let Some(source) = item
                        .entries_mut()
                        .iter_mut()
                        .find(|entry| entry.key == "source")
                    && let Value::Text(path) = &mut source.node.value
                    && let Some(absolute) = self.bind_source(path)
                {
                    *path = absolute;
                }
            }
            _ => {}
        }
    }

    /// A volume that binds a folder: `driver_opts: {type: none, o: bind, device: ./data}`.
    fn volume(&self, volume: &mut Node) {
        let driver = volume.get("driver").and_then(|entry| entry.node.scalar());
        if driver.is_some_and(|driver| !driver.is_empty() && driver != "local") {
            return;
        }
        let options = volume
            .entries_mut()
            .iter_mut()
            .find(|entry| entry.key == "driver_opts");
        let Some(options) = options else {
            return;
        };
        let mount_options = options.node.get("o").and_then(|entry| entry.node.scalar());
        if mount_options.is_some_and(|o| o.split(',').any(|o| o == "bind" || o == "rbind")) {
            self.field(&mut options.node, "device");
        }
    }
}

fn first_part(path: &str) -> &str {
    path.split('/').next().unwrap_or_default()
}
