//! `env_file:` and `label_file:` of services, whose variables become part of `environment` and `labels`, and the env files of
//! a whole project.

use super::FILE_LIMIT;
use super::dotenv::Format;
use super::field::{Field, Report};
use super::load::{Loader, Reference, Source};
use super::merge;
use super::variables::Variables;
use api::yaml::Position;
use api::yaml::{Entry, Node, Value, join_path};
use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::Path;

/// Adds the variables of an env file. They win over those of earlier files, but not over the caller's.
pub(super) fn add(
    loader: &mut Loader<'_, '_, '_>,
    path: &Path,
    from: &Reference<'_>,
    variables: &mut Variables<'_>,
) {
    if let Some(source) = loader.read(path, from) {
        add_source(loader, &source, variables);
    }
}

/// Adds the variables of the file `.env` in a folder, if there is one. A folder of that name, such as a virtual environment of
/// Python, is ignored.
pub(super) fn add_default(
    loader: &mut Loader<'_, '_, '_>,
    dir: &Path,
    variables: &mut Variables<'_>,
) {
    let path = dir.join(".env");
    let name = loader.name(&path);
    match (loader.input.read_file)(&path, FILE_LIMIT) {
        Ok(bytes) => {
            if let Some(source) = loader.decode(name, &path, &bytes) {
                add_source(loader, &source, variables);
            }
        }
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::IsADirectory | ErrorKind::NotADirectory
            ) => {}
        Err(error) => {
            let at = Position {
                file: loader.report.add_file(name),
                ..Position::default()
            };
            let problem = format!("can't read the file: {error}");
            loader.report.error(Some(at), "", problem, None);
        }
    }
}

fn add_source(loader: &mut Loader<'_, '_, '_>, source: &Source, variables: &mut Variables<'_>) {
    let read = loader.variables(source, Format::Compose, &|name| variables.get(name));
    for variable in read.variables {
        if let Some(value) = variable.value {
            variables.files.insert(variable.name, value);
        }
    }
}

/// Replaces `env_file` and `label_file` of all services by entries of `environment` and `labels`.
pub(super) fn resolve(loader: &mut Loader<'_, '_, '_>, root: &mut Node, variables: &Variables<'_>) {
    let services = root
        .entries_mut()
        .iter_mut()
        .find(|section| section.key == "services");
    for service in services
        .into_iter()
        .flat_map(|section| section.node.entries_mut())
    {
        for (key, target) in [("env_file", "environment"), ("label_file", "labels")] {
            if let Some(files) = service.node.take(key) {
                add_files(loader, service, files, target, variables);
            }
        }
    }
}

/// Adds the variables of these files to a mapping of the service, whose own entries win.
fn add_files(
    loader: &mut Loader<'_, '_, '_>,
    service: &mut Entry,
    files: Entry,
    target: &str,
    variables: &Variables<'_>,
) {
    let path = join_path("services", &service.key);
    let field = Field {
        path: join_path(&path, &files.key),
        key: &files.key,
        at: files.at,
        node: &files.node,
    };
    let own = service.node.take(target);
    let mut known = values(own.as_ref());
    let mut entries: Vec<Entry> = Vec::new();
    for item in items(loader.report, field) {
        let from = Reference {
            at: item.at,
            path: &item.path,
            required: item.required,
        };
        let Some(source) = loader.read(&loader.input.base_dir.join(&item.file), &from) else {
            continue;
        };
        let lookup = |name: &str| variables.get(name).or_else(|| known.get(name).cloned());
        let read = loader.variables(&source, item.format, &lookup);
        for variable in read.variables {
            let at = Position {
                file: source.file,
                line: variable.line,
                column: 1,
            };
            let value = match variable.value {
                Some(value) => {
                    known
                        .entry(variable.name.clone())
                        .or_insert_with(|| value.clone());
                    Value::Text(value)
                }
                None => Value::Null,
            };
            loader.report.from_variables.insert(at);
            let node = Node::new(at, value);
            entries.push(Entry {
                key: variable.name,
                at,
                node,
            });
        }
    }
    let from_files = Node::new(files.at, Value::Map(merge::last_of_each(entries)));
    if !loader.budget.take(from_files.size()) {
        let problem = "the stack is too large after reading its env files".into();
        loader.report.error(Some(files.at), &path, problem, None);
    }
    let (at, node) = match own {
        None => (files.at, from_files),
        Some(own) => {
            let path = ["services", &service.key, target];
            (
                own.at,
                merge::merge(from_files, own.node, &path, loader.report),
            )
        }
    };
    if let Value::Map(keys) = &mut service.node.value {
        let key = target.into();
        keys.push(Entry { key, at, node });
    }
}

/// Returns the values that a service's `environment` sets.
fn values(environment: Option<&Entry>) -> HashMap<String, String> {
    let value = |entry: &Entry| Some((entry.key.clone(), entry.node.scalar()?));
    match environment.map(|entry| &entry.node.value) {
        Some(Value::Map(entries)) => entries.iter().filter_map(value).collect(),
        Some(Value::List(items)) => {
            let pairs = items.iter().filter_map(merge::pair);
            pairs.filter_map(|entry| value(&entry)).collect()
        }
        _ => HashMap::new(),
    }
}

/// An item of `env_file`.
struct Item {
    at: Position,
    path: String,
    file: String,
    required: bool,
    format: Format,
}

/// Reads a path, or a list of paths and of `{path: PATH, required: false, format: raw}`.
fn items(report: &mut Report<'_>, field: Field<'_>) -> Vec<Item> {
    let fields = match field.is_list() {
        true => field.items(report, "a list of files").unwrap_or_default(),
        false if field.is_null() => Vec::new(),
        false => vec![field],
    };
    let item = |field: Field<'_>| {
        let mut item = Item {
            at: field.at,
            path: field.path.clone(),
            file: String::new(),
            required: true,
            format: Format::Compose,
        };
        let keys = match field.is_map() {
            true => field.fields(report, "a file")?,
            false => {
                item.file = field
                    .text(report, "a path, or a mapping with a path")?
                    .into();
                Vec::new()
            }
        };
        for key in keys {
            match key.key {
                "path" => item.file = key.text(report, "a path")?.into(),
                "required" => item.required = key.flag(report).unwrap_or(true),
                "format" => item.format = key.word(report, &[("raw", Format::Raw)])?,
                other if other.starts_with("x-") => {}
                _ => report.refuse_with(&key, "unknown key", "use path, required and format"),
            }
        }
        if item.file.is_empty() {
            report.refuse_with(&field, "the path is missing", "add path: FILE");
            return None;
        }
        Some(item)
    };
    fields.into_iter().filter_map(item).collect()
}
