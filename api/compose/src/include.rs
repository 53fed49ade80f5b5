//! `include:`, other Compose files whose services, networks, volumes, secrets and configs belong to the stack.
//!
//! An included file has its own folder for relative paths and its own `.env`. What the including file says about the same
//! service wins.

use super::env_file;
use super::field::{Field, Report};
use super::load::{Loader, Project, Reference, Source};
use super::merge::{is_same, merge};
use super::paths::{Folders, simplify};
use super::variables::Variables;
use api::yaml::{Node, Value};

/// Maximum number of files that include each other in a row.
const DEPTH_LIMIT: usize = 20;

/// An item of `include`.
struct Include<'n> {
    /// Files, which are merged in this order.
    paths: Vec<(String, Field<'n>)>,
    project_directory: Option<String>,
    /// Env files; `None` for `.env` in the project's folder.
    env_files: Option<Vec<(String, Field<'n>)>>,
}

/// Takes `include` out of a file's tree and returns the merged tree of the included files.
pub(super) fn resolve<'a>(
    loader: &mut Loader<'a, '_, '_>,
    tree: &mut Node,
    project: &Project<'a>,
) -> Option<Node> {
    let section = tree.take("include")?;
    let field = Field {
        path: "include".into(),
        key: "include",
        at: section.at,
        node: &section.node,
    };
    let mut whole: Option<Node> = None;
    for item in field
        .items(loader.report, "a list of files")
        .unwrap_or_default()
    {
        let include = read(loader.report, &item);
        let included = include.and_then(|include| load(loader, &include, &item, project));
        let Some(mut included) = included else {
            loader.incomplete = true;
            continue;
        };
        whole = Some(match whole {
            Some(before) => {
                remove_known(&mut included, &before);
                merge(before, included, &[], loader.report)
            }
            None => included,
        });
    }
    whole
}

/// Reads a path, or `{path: PATHS, project_directory: PATH, env_file: PATHS}`.
fn read<'n>(report: &mut Report<'_>, item: &Field<'n>) -> Option<Include<'n>> {
    let mut include = Include {
        paths: Vec::new(),
        project_directory: None,
        env_files: None,
    };
    if item.is_map() {
        for key in item.fields(report, "a file")? {
            match key.key {
                "path" => include.paths = paths(report, key),
                "project_directory" => {
                    include.project_directory = key.text(report, "a path").map(Into::into);
                }
                "env_file" => include.env_files = Some(paths(report, key)),
                other if other.starts_with("x-") => {}
                _ => report.refuse_with(
                    &key,
                    "unknown key",
                    "use path, project_directory and env_file",
                ),
            }
        }
        if include.paths.is_empty() {
            report.refuse_with(item, "the path is missing", "add path: FILE");
        }
    } else {
        let path = item.text(report, "a path, or a mapping with a path")?;
        let item = Field {
            path: item.path.clone(),
            ..*item
        };
        include.paths = vec![(path.into(), item)];
    }
    let remote =
        |path: &str| path.contains("://") || path.starts_with("git@") || path.contains(".git#");
    if let Some((path, field)) = include.paths.iter().find(|(path, _)| remote(path)) {
        let problem = format!("{path} is not on this machine");
        report.refuse_with(field, problem, "download it, and include the file");
        return None;
    }
    (!include.paths.is_empty()).then_some(include)
}

fn paths<'n>(report: &mut Report<'_>, field: Field<'n>) -> Vec<(String, Field<'n>)> {
    let fields = match field.is_list() {
        true => field.items(report, "a list of paths").unwrap_or_default(),
        false => vec![field],
    };
    let path = |field: Field<'n>| Some((field.text(report, "a path")?.to_owned(), field));
    fields.into_iter().filter_map(path).collect()
}

fn load<'a>(
    loader: &mut Loader<'a, '_, '_>,
    include: &Include<'_>,
    item: &Field<'_>,
    project: &Project<'a>,
) -> Option<Node> {
    let (first, _) = include.paths.first()?;
    let main = simplify(&project.dir.join(first));
    if project.including.contains(&main) || project.including.len() >= DEPTH_LIMIT {
        let chain = project
            .including
            .iter()
            .chain([&main])
            .skip_while(|path| **path != main);
        let chain: Vec<String> = chain
            .map(|path| loader.name(path).display().to_string())
            .collect();
        let problem = match chain.len() {
            ..=1 => format!("more than {DEPTH_LIMIT} files include each other"),
            _ => format!(
                "files include each other in a cycle: {}",
                chain.join(" -> ")
            ),
        };
        loader
            .report
            .refuse_with(item, problem, "remove one of these includes");
        return None;
    }
    let dir = match &include.project_directory {
        Some(dir) => simplify(&project.dir.join(dir)),
        None => main.parent()?.to_owned(),
    };
    let mut variables = project.variables.clone();
    match &include.env_files {
        Some(files) => {
            for (path, field) in files.iter().filter(|(path, _)| path != "/dev/null") {
                let from = Reference {
                    at: field.at,
                    path: &field.path,
                    required: true,
                };
                env_file::add(loader, &project.dir.join(path), &from, &mut variables);
            }
        }
        None => env_file::add_default(loader, &dir, &mut variables),
    }
    let read = |(path, field): &(String, Field<'_>)| {
        let from = Reference {
            at: field.at,
            path: &field.path,
            required: true,
        };
        loader.read(&project.dir.join(path), &from)
    };
    let sources: Option<Vec<Source>> = include.paths.iter().map(read).collect();
    let mut including = project.including.clone();
    including.push(main);
    let included = Project {
        dir,
        variables,
        including,
    };
    let mut tree = loader.project(&sources?, &included)?;
    pass_variables(&mut tree, &included.variables);
    let folders = Folders {
        dir: Some(&included.dir),
        home: included.variables.get("HOME"),
    };
    folders.resolve(&mut tree);
    if let Value::Map(sections) = &mut tree.value {
        // These describe the file, not the stack.
        sections.retain(|section| !["name", "version"].contains(&section.key.as_str()));
    }
    Some(tree)
}

/// Removes objects that an earlier `include` has added already, because two files may include the same one.
fn remove_known(included: &mut Node, before: &Node) {
    for section in included.entries_mut() {
        let Some(known) = before.get(&section.key) else {
            continue;
        };
        if let Value::Map(objects) = &mut section.node.value {
            objects.retain(|object| {
                let known = known.node.get(&object.key);
                !known.is_some_and(|known| is_same(&known.node, &object.node))
            });
        }
    }
}

/// Sets the values of variables that `environment` passes on by name, since only the included project has its env files.
fn pass_variables(tree: &mut Node, variables: &Variables<'_>) {
    let sections = tree.entries_mut().iter_mut();
    let services = sections.filter(|section| section.key == "services");
    let services = services.flat_map(|section| section.node.entries_mut());
    let keys = services.flat_map(|service| service.node.entries_mut());
    for environment in keys.filter(|key| key.key == "environment") {
        match &mut environment.node.value {
            Value::Map(entries) => {
                for entry in entries
                    .iter_mut()
                    .filter(|entry| entry.node.value == Value::Null)
                {
                    if let Some(value) = variables.get(&entry.key) {
                        entry.node.value = Value::Text(value);
                    }
                }
            }
            Value::List(items) => {
                for item in items {
                    if let Value::Text(name) = &mut item.value
                        && !name.contains('=')
                        && let Some(value) = variables.get(name)
                    {
                        *name = format!("{name}={value}");
                    }
                }
            }
            _ => {}
        }
    }
}
