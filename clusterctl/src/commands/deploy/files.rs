//! The Compose files of `clusterctl deploy`: the options that name them, and reading them.

use super::checkout::Checkout;
use super::overrides::{self, Described};
use crate::commands::payload;
use anyhow::{Context, Result, bail};
use api::message;
use api::model::{DeployInputs, Message, StackSpec};
use compose::{ComposeError, FILE_LIMIT, Input, Warning};
use std::cell::Cell;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Names of the Compose file that is read by default, the preferred one first.
const DEFAULT_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
/// Names of the file that is merged into the default one.
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

#[derive(Debug, clap::Args)]
pub struct FileArgs {
    /// Path to a Compose file, or "-" to read from standard input; several files are merged in this order
    ///
    /// Without this option, the variable COMPOSE_FILE names the files. Otherwise compose.yaml or docker-compose.yml is read
    /// from the current folder or the nearest one above it, with its compose.override.yaml.
    #[arg(short, long, short_alias = 'f', alias = "file", value_name = "FILE")]
    compose_file: Vec<PathBuf>,
    /// Read variables for the Compose files from this file instead of .env
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Deploy the services with this profile too; "*" for all profiles
    #[arg(long, value_name = "PROFILE")]
    profile: Vec<String>,
}

/// Result of reading the Compose files of a stack.
pub struct Stack {
    pub name: String,
    /// Name that the stack would have without one in the command.
    pub own_name: Option<String>,
    /// Folder of the first file.
    pub folder: PathBuf,
    /// Facts by which the leader compares this deploy with the last one.
    pub inputs: DeployInputs,
    /// The files, as the user named them.
    pub files: Vec<PathBuf>,
    /// The command has found the files itself.
    pub has_default_files: bool,
    /// Warning about an override file that nobody has named.
    pub override_warning: Option<Message>,
    /// Images to build before the deploy.
    pub builds: Vec<compose::Build>,
    pub read: std::result::Result<(StackSpec, Vec<Warning>), Vec<ComposeError>>,
}

impl FileArgs {
    /// Reads the files as a stack. Without a name, the stack is called as the files say, or after their folder. `fallback` is
    /// for a check, in which the name doesn't matter and is not printed.
    ///
    /// # Errors
    /// If a Compose file can't be opened, or the stack has no name.
    pub fn read(
        self,
        name: Option<String>,
        fallback: Option<&str>,
        checkout: Option<&Checkout>,
    ) -> Result<Stack> {
        let here = std::env::current_dir().context("can't get the current folder")?;
        let has_unset_variables = Cell::new(false);
        let env = |name: &str| {
            let value = match checkout {
                Some(checkout) => checkout.variable(name),
                None => std::env::var(name).ok(),
            };
            if value.is_none() && !name.starts_with("COMPOSE_") {
                has_unset_variables.set(true);
            }
            value
        };
        let dot_env = std::cell::OnceCell::<Vec<PathBuf>>::new();
        let read_any = |path: &Path, limit| {
            let inside = checkout.map(|it| it.confine(path)).transpose()?;
            let file = payload::read_file(path, limit);
            match checkout.filter(|_| {
                dot_env
                    .get()
                    .zip(inside)
                    .is_some_and(|(all, it)| all.contains(&it))
            }) {
                Some(checkout) => checkout.with_variables(file),
                None => file,
            }
        };
        let mut input = Input {
            stack: "",
            files: Vec::new(),
            env_files: self.env_file,
            profiles: self.profile,
            env: &env,
            read_file: &read_any,
            base_dir: &here,
        };
        let has_default_files = self.compose_file.is_empty();
        let are_files_unnamed = has_default_files && listed_files(&input).is_none();
        let paths = if has_default_files {
            default_files(&input, &here, checkout.is_some())?
        } else {
            self.compose_file
        };
        input.files = paths
            .iter()
            .map(|path| read_file(&input, path))
            .collect::<Result<_>>()?;
        let folder = match paths.first().and_then(|path| path.parent()) {
            Some(parent) => here.join(parent),
            None => here.clone(),
        };
        input.base_dir = &folder;
        dot_env.get_or_init(|| {
            [&here, &folder]
                .iter()
                .filter_map(|it| checkout?.confine(&it.join(".env")).ok())
                .collect()
        });
        let is_chosen = name.is_none() && fallback.is_none();
        let is_name_guessed = is_chosen && compose::stack_name(&input).is_none();
        let own_name = own_name(&input);
        let named = name.or(own_name.clone()).or(fallback.map(Into::into));
        let Some(name) = named else {
            bail!(
                "the stack has no name, and its folder's can't be one: add a name to the command, or add name: NAME to the Compose file"
            );
        };
        crate::names::check_stack(&name)?;
        if is_chosen {
            eprintln!("Stack name: {name}");
        }
        input.stack = &name;
        let env_files = env_files(&input);
        let without_override = if are_files_unnamed && paths.len() > 1 {
            read_first_file(&input)
        } else {
            None
        };
        let (read, builds) = match compose::read_with_builds(input) {
            Ok((spec, warnings, builds)) => (Ok((spec, warnings)), builds),
            Err(errors) => (Err(errors), Vec::new()),
        };
        let override_warning = match (&without_override, &read, &paths[..]) {
            (Some(plain), Ok((merged, _)), [main, added]) => overrides::warning(
                &Described {
                    file: main,
                    stack: plain,
                },
                &Described {
                    file: added,
                    stack: merged,
                },
            ),
            _ => None,
        };
        Ok(Stack {
            inputs: DeployInputs {
                compose_files: file_names(&paths),
                env_files,
                is_name_guessed,
                has_unset_variables: has_unset_variables.get(),
            },
            name,
            own_name,
            folder: folder.canonicalize().unwrap_or(folder),
            files: paths,
            has_default_files,
            override_warning,
            builds,
            read,
        })
    }
}

/// Returns the names of the files that have variables for the Compose files.
fn env_files(input: &Input<'_>) -> Vec<String> {
    let default = input.base_dir.join(".env");
    if input.env_files.is_empty() && (input.read_file)(&default, FILE_LIMIT).is_ok() {
        return file_names(&[default]);
    }
    file_names(&input.env_files)
}

fn file_names(paths: &[PathBuf]) -> Vec<String> {
    let names = paths.iter().filter_map(|path| path.file_name());
    names
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}

/// Returns the stack of the first file alone, if that is valid.
fn read_first_file(input: &Input<'_>) -> Option<StackSpec> {
    let alone = Input {
        files: vec![input.files.first()?.clone()],
        env_files: input.env_files.clone(),
        profiles: input.profiles.clone(),
        ..*input
    };
    let (stack, ..) = compose::read_with_builds(alone).ok()?;
    Some(stack)
}

/// Returns the stack that a plain `clusterctl deploy` would change here, even if its files have errors.
pub fn stack_of_folder() -> Option<String> {
    let here = std::env::current_dir().ok()?;
    let mut input = Input {
        stack: "",
        files: Vec::new(),
        env_files: Vec::new(),
        profiles: Vec::new(),
        env: &|name| std::env::var(name).ok(),
        read_file: &payload::read_file,
        base_dir: &here,
    };
    let paths = default_files(&input, &here, false).ok()?;
    // Standard input belongs to the command.
    let read = |path: &PathBuf| (path != Path::new("-")).then(|| read_file(&input, path).ok())?;
    input.files = paths.iter().map(read).collect::<Option<_>>()?;
    let folder = here.join(paths.first()?.parent()?);
    input.base_dir = &folder;
    own_name(&input).filter(|name| crate::names::check_stack(name).is_ok())
}

/// Returns the name that the files have without one in the command.
fn own_name(input: &Input<'_>) -> Option<String> {
    compose::stack_name(input).or_else(|| name_of_folder(input.base_dir))
}

/// Returns the stack name that Compose derives from a folder: in lower case, and without other characters than a name may have.
fn name_of_folder(folder: &Path) -> Option<String> {
    let folder = match folder.file_name() {
        Some(_) => folder.to_owned(),
        // The path ends with `..`.
        None => folder.canonicalize().ok()?,
    };
    let mut name = folder.file_name()?.to_string_lossy().to_lowercase();
    name.retain(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    let name = name.trim_matches(['-', '_']);
    crate::names::check_stack(name)
        .is_ok()
        .then(|| name.to_owned())
}

/// Reads a Compose file. Returns it with its name for errors.
fn read_file(input: &Input<'_>, path: &Path) -> Result<(PathBuf, Vec<u8>)> {
    if path == Path::new("-") {
        let mut bytes = Vec::new();
        let limit = u64::try_from(FILE_LIMIT)
            .unwrap_or(u64::MAX)
            .saturating_add(1);
        let read = std::io::stdin().lock().take(limit).read_to_end(&mut bytes);
        read.context("can't read the Compose file from standard input")?;
        return Ok(("<stdin>".into(), bytes));
    }
    let bytes = (input.read_file)(path, FILE_LIMIT)
        .with_context(|| format!("can't read the Compose file {}", path.display()))?;
    Ok((path.to_owned(), bytes))
}

fn listed_files(input: &Input<'_>) -> Option<String> {
    compose::variable(input, "COMPOSE_FILE").filter(|list| !list.is_empty())
}

/// Returns the files of COMPOSE_FILE, or those with a default name in this folder or the nearest one above it. For a commit,
/// those above belong to another stack.
fn default_files(input: &Input<'_>, here: &Path, is_commit: bool) -> Result<Vec<PathBuf>> {
    if let Some(listed) = listed_files(input) {
        let separator =
            compose::variable(input, "COMPOSE_PATH_SEPARATOR").filter(|s| !s.is_empty());
        let separator = separator.unwrap_or_else(|| ":".into());
        return Ok(listed.split(&separator).map(PathBuf::from).collect());
    }
    for folder in here
        .ancestors()
        .take(if is_commit { 1 } else { usize::MAX })
    {
        let find = |names: &[&str]| {
            names
                .iter()
                .map(|name| folder.join(name))
                // A commit must not lose a file because the target of its link is missing.
                .find(|path| path.is_file() || is_commit && path.is_symlink())
        };
        let Some(file) = find(&DEFAULT_NAMES) else {
            continue;
        };
        let files = [Some(file), find(&OVERRIDE_NAMES)].into_iter().flatten();
        let shorter = |path: PathBuf| path.strip_prefix(here).map(Path::to_owned).unwrap_or(path);
        return Ok(files.map(shorter).collect());
    }
    anyhow::ensure!(
        !is_commit,
        message!(
            "the commit has no {} in the folder of the stack, so nothing was deployed", DEFAULT_NAMES.join(", ");
            "put that file at the top of the repository or archive,";
            "or name it with --folder or -c of {command}" => any_stack_link()
        )
    );
    bail!(
        "there is no {} here: name the Compose file with -c FILE",
        DEFAULT_NAMES.join(", ")
    )
}
