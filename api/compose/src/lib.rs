//! Reads a Compose file into a [`StackSpec`].
//!
//! Every key is either honoured or refused with an error. A key of the Compose specification that is not implemented is
//! "not supported yet". For an unknown key, the error suggests the nearest known one. A [`Warning`] reports a setting that
//! is accepted but may not have the expected effect. All errors are reported at once, each with file, line and path.
//!
//! ```text
//! files ─ load ─→ one tree with positions ─ profiles ─ env_file ─→ tree ─ stack, networks, service, … ─→ StackSpec
//! ```
//!
//! `load` merges the files, with those that they include and extend, so the readers of the sections see a single file.
//!
//! To add a key, move it from `refused` to `honoured` in `keys.rs` and read it in the file of its section.
//! Files and the environment are read only through the functions in [`Input`].

mod auto_update;
mod backup;
mod dotenv;
mod duration;
mod encoding;
mod env_file;
mod error;
mod extends;
mod external;
mod field;
mod group;
mod include;
mod interpolate;
mod keys;
mod labels;
mod load;
mod marks;
mod merge;
mod merge_keys;
mod names;
mod networks;
mod no_break_space;
mod node_path;
mod paths;
mod payloads;
mod profiles;
mod quantity;
mod service;
mod stack;
mod standby;
mod variables;
mod volumes;

#[cfg(test)]
mod tests;

pub use api::yaml::Position;
pub use dotenv::{EnvFile, Variable};
pub use error::{ComposeError, Lack, Warning};
pub use service::build::Build;
pub use service::build_contexts::BuildContext;

use api::model::StackSpec;
use field::Report;
use load::{Loader, Project, Reference};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use variables::Variables;

/// Maximum size of a Compose file or an env file in bytes.
pub const FILE_LIMIT: usize = 1 << 20;

/// Compose files, and access to the environment and the files that they refer to.
pub struct Input<'a> {
    /// The stack's name: the prefix of its services, networks, volumes, secrets and configs.
    pub stack: &'a str,
    /// Name, for errors, and content of each file. Later files are merged into the earlier ones.
    pub files: Vec<(PathBuf, Vec<u8>)>,
    /// Env files with values for `${VAR}`. Without any, the file `.env` in `base_dir` is read if it exists.
    pub env_files: Vec<PathBuf>,
    /// Active profiles. Without any, those of the variable `COMPOSE_PROFILES` are active.
    pub profiles: Vec<String>,
    /// The caller's environment, for `${VAR}` and for variables passed on by name. It wins over env files.
    pub env: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a file. The number is the size limit in bytes. A larger file may be truncated, but not to a size within the
    /// limit.
    pub read_file: &'a dyn Fn(&Path, usize) -> io::Result<Vec<u8>>,
    /// Absolute path of the first Compose file's folder, the base of relative paths.
    pub base_dir: &'a Path,
}

/// Reads and merges Compose files.
///
/// # Errors
/// Returns all errors in the order of the files.
pub fn read(input: Input<'_>) -> Result<(StackSpec, Vec<Warning>), Vec<ComposeError>> {
    read_with_builds(input).map(|(spec, warnings, _)| (spec, warnings))
}

/// Does the same as [`read`], and also returns the images to build.
///
/// # Errors
/// Returns all errors in the order of the files.
pub fn read_with_builds(
    input: Input<'_>,
) -> Result<(StackSpec, Vec<Warning>, Vec<Build>), Vec<ComposeError>> {
    let (mut report, mut builds) = (Report::new(), Vec::new());
    let spec = read_all(&input, &mut builds, &mut report);
    report.finish().map(|warnings| (spec, warnings, builds))
}

/// Returns the value of a variable as a Compose file would see it: from the caller's environment or the env files.
#[must_use]
pub fn variable(input: &Input<'_>, name: &str) -> Option<String> {
    let mut report = Report::new();
    variables(&mut Loader::new(input, &mut report)).get(name)
}

/// Returns the variables of the env files.
///
/// # Errors
/// Returns all errors of these files.
pub fn env_files(input: &Input<'_>) -> Result<BTreeMap<String, String>, Vec<ComposeError>> {
    let mut report = Report::new();
    let files = variables(&mut Loader::new(input, &mut report)).files;
    report.finish().map(|_| files)
}

/// Returns the stack name that the caller's environment (`COMPOSE_PROJECT_NAME`) or the files (`name:`) set. Ignores errors,
/// which [`read`] reports.
#[must_use]
pub fn stack_name(input: &Input<'_>) -> Option<String> {
    let mut report = Report::new();
    let mut loader = Loader::new(input, &mut report);
    let variables = variables(&mut loader);
    if let Some(name) = variables
        .get("COMPOSE_PROJECT_NAME")
        .filter(|name| !name.is_empty())
    {
        return Some(name);
    }
    let names = input.files.iter().filter_map(|(name, bytes)| {
        let source = loader.decode(name.clone(), name, bytes)?;
        let tree = loader.tree(&source, &variables).or_else(|| {
            // A syntax error elsewhere in the file must not lead to another stack.
            let line = source
                .text
                .lines()
                .rfind(|line| line.starts_with("name:"))?;
            let source = loader.decode(name.clone(), name, line.as_bytes())?;
            loader.tree(&source, &variables)
        })?;
        tree.get("name")?.node.scalar()
    });
    names.last()
}

/// Reads all files. If the report contains an error, the result is incomplete and must not be used.
fn read_all(input: &Input<'_>, builds: &mut Vec<Build>, report: &mut Report<'_>) -> StackSpec {
    let mut loader = Loader::new(input, report);
    let mut sources = Vec::with_capacity(input.files.len());
    for (name, bytes) in &input.files {
        let path = loader.path(name);
        sources.extend(loader.decode(name.clone(), &path, bytes));
    }
    if let Err(problem) = names::check_stack(input.stack) {
        loader.report.error(None, "", problem, None);
    }
    if sources.len() < input.files.len() {
        return StackSpec::default();
    }
    let errors_before = loader.report.error_count();
    let variables = variables(&mut loader);
    // Each variable that a broken env file lacks would cause further errors.
    if loader.report.error_count() > errors_before {
        return StackSpec::default();
    }
    let including = sources.first().map(|source| source.path.clone());
    let project = Project {
        dir: input.base_dir.to_owned(),
        variables,
        including: including.into_iter().collect(),
    };
    let Some(mut root) = loader.project(&sources, &project) else {
        return StackSpec::default();
    };
    let variables = &project.variables;
    let home = variables.get("HOME");
    paths::Folders { dir: None, home }.resolve(&mut root);
    if let Some(services) = root.get("services").map(|section| &section.node)
        && let api::yaml::Value::Map(services) = &services.value
    {
        let names = services
            .iter()
            .map(|service| api::yaml::show_key(&service.key));
        loader.report.services = names.collect();
    }
    let profiles = active_profiles(input, variables);
    let inactive = profiles::select(&mut root, &profiles, loader.report);
    env_file::resolve(&mut loader, &mut root, variables);
    let env = |name: &str| variables.get(name);
    let input = Input {
        files: Vec::new(),
        env_files: Vec::new(),
        profiles: profiles.names,
        env: &env,
        ..*input
    };
    let mut spec = stack::read(&input, &root, builds, report);
    spec.inactive = inactive
        .iter()
        .map(|key| format!("{}_{key}", input.stack))
        .collect();
    spec
}

/// Returns the caller's variables and those of the env files.
fn variables<'a>(loader: &mut Loader<'a, '_, '_>) -> Variables<'a> {
    let input = loader.input;
    let mut variables = Variables {
        caller: input.env,
        stack: input.stack,
        files: BTreeMap::new(),
    };
    if input.env_files.is_empty() {
        env_file::add_default(loader, input.base_dir, &mut variables);
    }
    for path in &input.env_files {
        let file = loader.report.add_file(path.clone());
        let from = Reference {
            at: Position {
                file,
                ..Position::default()
            },
            path: "",
            required: true,
        };
        env_file::add(loader, path, &from, &mut variables);
    }
    variables
}

fn active_profiles(input: &Input<'_>, variables: &Variables<'_>) -> profiles::Active {
    if !input.profiles.is_empty() {
        return profiles::Active {
            names: input.profiles.clone(),
            is_from_variable: false,
        };
    }
    let listed = variables.get("COMPOSE_PROFILES").unwrap_or_default();
    let names = listed
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    profiles::Active {
        names: names.map(Into::into).collect(),
        is_from_variable: true,
    }
}
