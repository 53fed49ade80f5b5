//! `extends:` of a service, which takes over the keys of another service of this or of another file.

use super::field::Report;
use super::load::{Loader, Project, Reference, Source};
use super::paths::Folders;
use super::{keys, merge};
use api::yaml::Position;
use api::yaml::{Entry, Node, Value, shorten, show_key};
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Maximum number of services that extend each other in a row.
const DEPTH_LIMIT: usize = 50;

/// Services of one file.
struct File {
    path: PathBuf,
    /// Name for errors.
    name: PathBuf,
    services: Vec<Entry>,
    /// Place of each service in the list.
    places: HashMap<String, usize>,
}

impl File {
    fn new(path: PathBuf, name: PathBuf, services: Vec<Entry>) -> Self {
        let places = services.iter().enumerate();
        Self {
            path,
            name,
            places: places.map(|(i, entry)| (entry.key.clone(), i)).collect(),
            services,
        }
    }
}

struct Run<'l, 'a, 'r, 'f> {
    loader: &'l mut Loader<'a, 'r, 'f>,
    project: &'l Project<'a>,
    /// The file whose services are resolved, and those that it extends.
    files: Vec<File>,
    /// Services of the earlier files of the project.
    earlier: Option<&'l Node>,
}

/// The value of `extends`.
struct Base {
    service: String,
    file: Option<String>,
}

/// Resolves `extends` of all services in the tree of a file. `earlier` is the tree of the project's files before it.
pub(super) fn resolve<'a>(
    loader: &mut Loader<'a, '_, '_>,
    tree: &mut Node,
    earlier: Option<&Node>,
    source: &Source,
    project: &Project<'a>,
) {
    let sections = tree.entries_mut().iter_mut();
    let Some(section) = sections.into_iter().find(|entry| entry.key == "services") else {
        return;
    };
    let Value::Map(services) = &mut section.node.value else {
        return;
    };
    let extending = services
        .iter()
        .filter(|entry| entry.node.get("extends").is_some());
    let extending: Vec<String> = extending.map(|entry| entry.key.clone()).collect();
    if extending.is_empty() {
        return;
    }
    let name = loader.report.file(Some(section.at));
    let mut run = Run {
        loader,
        project,
        files: vec![File::new(
            source.path.clone(),
            name,
            std::mem::take(services),
        )],
        earlier: earlier
            .and_then(|tree| tree.get("services"))
            .map(|entry| &entry.node),
    };
    for name in extending {
        run.service(0, &name, &mut Vec::new());
    }
    *services = run.files.swap_remove(0).services;
}

impl Run<'_, '_, '_, '_> {
    /// Resolves a service and those that it extends. `chain` has the services that extend it.
    fn service(&mut self, file: usize, name: &str, chain: &mut Vec<(usize, String)>) {
        let this = (file, name.to_owned());
        let Some(&place) = self.files[file].places.get(name) else {
            return;
        };
        let Some(extends) = self.files[file].services[place]
            .node
            .get("extends")
            .cloned()
        else {
            return;
        };
        let path = format!("services.{}.extends", show_key(name));
        if chain.contains(&this) || chain.len() >= DEPTH_LIMIT {
            let names = chain
                .iter()
                .chain([&this])
                .skip_while(|service| **service != this);
            let names: Vec<String> = names.map(|(_, name)| shorten(name)).collect();
            let problem = match names.len() {
                ..=1 => format!("more than {DEPTH_LIMIT} services extend each other"),
                _ => format!(
                    "services extend each other in a cycle: {}",
                    names.join(" -> ")
                ),
            };
            let cure = "remove one of these extends".into();
            self.loader
                .report
                .error(Some(extends.at), &path, problem, Some(cure));
            mark_incomplete(&mut self.files[file].services[place]);
            return;
        }
        chain.push(this);
        let base = base(&extends, &path, self.loader.report)
            .and_then(|base| self.base(file, &base, &extends, &path, chain));
        chain.pop();
        let entry = &mut self.files[file].services[place];
        entry.node.take("extends");
        let Some(base) = base else {
            mark_incomplete(entry);
            return;
        };
        let own = std::mem::replace(&mut entry.node, Node::new(entry.at, Value::Null));
        let at = own.at;
        entry.node = merge::merge(base, own, &["services", name], self.loader.report);
        entry.node.at = at;
    }

    /// Returns a copy of the extended service.
    fn base(
        &mut self,
        file: usize,
        base: &Base,
        extends: &Entry,
        path: &str,
        chain: &mut Vec<(usize, String)>,
    ) -> Option<Node> {
        let from = match &base.file {
            None => file,
            Some(written) => self.open(file, written, extends.at, path)?,
        };
        self.service(from, &base.service, chain);
        let there = &self.files[from];
        let found = there
            .places
            .get(&base.service)
            .map(|place| &there.services[*place].node);
        let earlier = || self.earlier.filter(|_| from == 0)?.get(&base.service);
        let Some(found) = found.or_else(|| earlier().map(|entry| &entry.node)) else {
            let name = there.name.display();
            let problem = format!("there is no service {:?} in {name}", shorten(&base.service));
            let near = keys::nearest(&base.service, there.places.keys());
            let cure = near.map(|near| format!("did you mean {near}?"));
            self.loader
                .report
                .error(Some(extends.at), path, problem, cure);
            return None;
        };
        if !self.loader.budget.take(found.size()) {
            let problem = "the stack is too large after extending its services".into();
            self.loader
                .report
                .error(Some(extends.at), path, problem, None);
            return None;
        }
        let mut copy = found.clone();
        if from != file {
            let folders = Folders {
                dir: Some(self.folder(from)),
                home: self.project.variables.get("HOME"),
            };
            folders.service(&mut copy);
        }
        Some(copy)
    }

    /// Returns the folder where a file's relative paths start.
    fn folder(&self, file: usize) -> &Path {
        let own = self.files[file].path.parent();
        own.filter(|_| file != 0).unwrap_or(&self.project.dir)
    }

    /// Returns the number of a file, which is read when it is first extended.
    fn open(&mut self, from: usize, written: &str, at: Position, path: &str) -> Option<usize> {
        let wanted = self.folder(from).join(written);
        let source = self.loader.read(
            &wanted,
            &Reference {
                at,
                path,
                required: true,
            },
        )?;
        if let Some(known) = self.files.iter().position(|file| file.path == source.path) {
            return Some(known);
        }
        let mut tree = self.loader.tree(&source, &self.project.variables)?;
        let services = match tree.take("services").map(|entry| entry.node.value) {
            Some(Value::Map(services)) => services,
            _ => Vec::new(),
        };
        let name = self.loader.report.file(Some(Position {
            file: source.file,
            ..at
        }));
        self.files.push(File::new(source.path, name, services));
        Some(self.files.len() - 1)
    }
}

/// Removes an `extends` that was reported, and keeps the service's reader from also reporting a missing image.
fn mark_incomplete(service: &mut Entry) {
    service.node.take("extends");
    let at = service.at;
    if service.node.get("image").is_none()
        && let Value::Map(keys) = &mut service.node.value
    {
        let node = Node::new(at, Value::Broken);
        keys.push(Entry {
            key: "image".into(),
            at,
            node,
        });
    }
}

/// Reads the name of a service, or `{service: NAME, file: PATH}`.
fn base(extends: &Entry, path: &str, report: &mut Report<'_>) -> Option<Base> {
    let mut refuse = |at, path: &str, problem: String| {
        report.error(Some(at), path, problem, None);
        None
    };
    let entries = match &extends.node.value {
        Value::Text(service) => {
            let service = service.clone();
            return Some(Base {
                service,
                file: None,
            });
        }
        Value::Map(entries) => entries,
        Value::Broken => return None,
        other => {
            let problem = format!(
                "expected a service, or a mapping with service and file, found {}",
                other.kind()
            );
            return refuse(extends.at, path, problem);
        }
    };
    let (mut service, mut file) = (None, None);
    for entry in entries {
        let path = format!("{path}.{}", show_key(&entry.key));
        let target = match entry.key.as_str() {
            "service" => &mut service,
            "file" => &mut file,
            key if key.starts_with("x-") => continue,
            _ => return refuse(entry.at, &path, "unknown key".into()),
        };
        match entry.node.scalar() {
            Some(text) => *target = Some(text),
            None => {
                let problem = format!("expected a string, found {}", entry.node.value.kind());
                return refuse(entry.at, &path, problem);
            }
        }
    }
    match service {
        Some(service) => Some(Base { service, file }),
        None => refuse(
            extends.at,
            path,
            "the service is missing; add service: NAME".into(),
        ),
    }
}
