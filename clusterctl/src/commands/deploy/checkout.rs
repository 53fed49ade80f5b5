//! A deploy that the leader runs in the checkout of a commit. It leaves no path of the checkout in the stack. The leader
//! checks the stack itself.
//!
//! The process gives up root and all other files of the machine before it reads a byte of the commit. So the kernel confines
//! every reader, and [`Checkout::confine`] only explains a refusal.

use crate::client::Client;
use crate::commands::{build, rows};
use crate::credentials::ConfigFile;
use crate::screen;
use anyhow::{Context, Result, anyhow, bail, ensure};
use api::model::{
    COMMIT_VARIABLE, Command, DEPLOY_BUILD_LABEL, MountSource, PullPolicy, SOURCE_TAG, StackSpec,
    is_same_image_name, source_place, source_repository,
};
use api::proto::{CheckoutOrder, CheckoutResult, DeployStackReply, ListServicesRequest};
use api::wire::Marked;
use api::{advice, message};
use compose::{Build, BuildContext, Lack, Warning};
use docker_types::ImageOp;
use prost::Message;
use sha2::{Digest, Sha256};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
use std::io::{self, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;
#[cfg(target_os = "linux")]
use support::child::enter;

const BUILD_TIMEOUT: Duration = Duration::from_secs(1_800);
/// Longest wait for the tasks. Nobody is there to choose a `--timeout`.
pub(super) const TASKS_TIMEOUT: Duration = Duration::from_secs(1_800);
const LINKS_MAX: u32 = 40;
/// Bytes of the paths that a run stores. With more, it stores the whole repository as its input.
const INPUT_BYTES_MAX: usize = 2_048;

/// Fails, because only a manager deploys a checkout, and managers run on Linux.
#[cfg(not(target_os = "linux"))]
fn enter(_folder: &Path) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

pub struct Checkout {
    stack: String,
    order: CheckoutOrder,
    /// Canonical path of the checkout.
    root: PathBuf,
    variables: BTreeMap<String, String>,
    /// Paths that were read, relative to `root`.
    inputs: RefCell<BTreeSet<PathBuf>>,
    uses_commit: Cell<bool>,
    /// The leader has accepted the stack.
    is_deployed: Cell<bool>,
    /// Registries for which the leader or a build has advised a login.
    login_registries: RefCell<Vec<String>>,
    /// Names of the variables that the files have asked for, and that aren't stored.
    unset: RefCell<BTreeSet<String>>,
}

impl Checkout {
    /// Reads the order from standard input, and confines this process to the checkout.
    pub(super) fn read(stack: String) -> Result<Self> {
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes)?;
        let order = CheckoutOrder::decode(&*bytes).context("the order is not valid")?;
        ConfigFile::replace_by(order.logins.as_ref().map_or("", |it| &it.text));
        let variables = order.variables.as_ref().filter(|it| !it.text.is_empty());
        let mut checkout = Self {
            stack,
            root: Path::new(&order.root).canonicalize()?,
            variables: variables
                .map_or(Ok(BTreeMap::new()), |it| serde_json::from_str(&it.text))?,
            order,
            inputs: RefCell::default(),
            unset: RefCell::default(),
            uses_commit: Cell::default(),
            is_deployed: Cell::default(),
            login_registries: RefCell::default(),
        };
        checkout.confine(Path::new(".")).context("--folder")?;
        let outer = checkout.root.parent().unwrap_or(&checkout.root).to_owned();
        let inner = |path: &Path| anyhow::Ok(Path::new("/").join(path.strip_prefix(&outer)?));
        let here = inner(&std::env::current_dir()?)?;
        if enter(&outer).context("can't confine the deploy to its checkout")? {
            checkout.root = inner(&checkout.root)?;
            std::env::set_current_dir(here)?;
            // Only an earlier choice makes this fail, and there is none.
            let _ = tempfile::env::override_temp_dir(Path::new("/tmp"));
        }

        Ok(checkout)
    }

    pub(super) fn run(&self) -> u64 {
        self.order.run
    }

    /// Returns the paths of the commit that have been read, or none if the stack depends on the commit's id.
    pub(super) fn inputs(&self) -> Vec<String> {
        let read = self.inputs.borrow();
        let outermost = read
            .iter()
            .filter(|it| !it.ancestors().skip(1).any(|above| read.contains(above)));
        let mut inputs = Vec::from_iter(outermost.map(|it| it.to_string_lossy().into_owned()));
        if self.uses_commit.get() {
            inputs.clear();
        } else if inputs.concat().len() > INPUT_BYTES_MAX {
            inputs = vec![String::new()];
        }
        inputs
    }

    /// Notes that the leader has accepted the stack. Its remarks name the registries that will refuse the tasks' pulls.
    pub(super) fn accept(&self, reply: &DeployStackReply) {
        self.is_deployed.set(true);
        for remark in reply.remarks() {
            self.login_registries
                .borrow_mut()
                .extend(remark.login_registries());
        }
    }

    /// Notes the registries that have refused a build. Docker's API sends the error of a build only as a text.
    fn note_failed_build(&self, error: &anyhow::Error) {
        let text = error.root_cause().to_string();
        let registries = api::earlier::commands(&text)
            .into_iter()
            .filter_map(Command::registry_of_login)
            .map(str::to_owned);
        self.login_registries.borrow_mut().extend(registries);
    }

    /// Returns the end of the output, for the leader.
    pub(super) fn result(&self, error: Option<&anyhow::Error>) -> String {
        let is_passing = |cause: &(dyn std::error::Error + 'static)| {
            let is_lost = |it: &tonic::Status| {
                it.code() == tonic::Code::Unavailable || std::error::Error::source(it).is_some()
            };
            cause.is::<crate::engine::Lost>() || cause.downcast_ref().is_some_and(is_lost)
        };
        let reason = error.map(crate::exit::message).unwrap_or_default();
        let mut login_registries = reason.login_registries();
        login_registries.extend_from_slice(&self.login_registries.borrow());
        let result = CheckoutResult {
            is_deployed: self.is_deployed.get(),
            is_passing: error.is_some_and(|it| it.chain().any(is_passing)),
            inputs: self.inputs(),
            reason_marks: reason.wire_marks(),
            login_registries,
        };
        match self.order.commit.is_empty() {
            true => String::new(),
            false => format!(
                "\0{}",
                data_encoding::HEXLOWER.encode(&result.encode_to_vec())
            ),
        }
    }

    /// Returns a stored variable, or the id of the commit.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let is_commit = name == COMMIT_VARIABLE && !self.variables.contains_key(name);
        self.uses_commit.set(self.uses_commit.get() || is_commit);
        if !self.variables.contains_key(name) {
            self.unset.borrow_mut().insert(name.to_owned());
        }
        self.variables
            .get(name)
            .or(is_commit.then_some(&self.order.commit))
            .cloned()
    }

    /// Returns true if an error names a variable that isn't stored.
    pub(super) fn lacks_variable_of(&self, errors: &[compose::ComposeError]) -> bool {
        let mut words = errors
            .iter()
            .flat_map(|error| error.problem.split([' ', '"']));
        words.any(|word| self.unset.borrow().contains(word))
    }

    /// Adds the stored variables to the project's `.env`, which Git usually ignores. A name without a value gets the stored one.
    pub(super) fn with_variables(&self, file: io::Result<Vec<u8>>) -> io::Result<Vec<u8>> {
        let mut bytes = match file {
            Err(error) if error.kind() == NotFound && !self.variables.is_empty() => Vec::new(),
            file => file?,
        };
        let names = String::from_iter(self.variables.keys().map(|name| format!("\n{name}")));
        match bytes[..] {
            [0xFF, 0xFE, ..] | [1..=255, 0, ..] => {
                bytes.extend(names.encode_utf16().flat_map(u16::to_le_bytes))
            }
            [0xFE, 0xFF, ..] | [0, 1..=255, ..] => {
                bytes.extend(names.encode_utf16().flat_map(u16::to_be_bytes))
            }
            _ => bytes.extend(names.bytes()),
        }
        Ok(bytes)
    }

    /// Fails if the stack would lack something that the commit asks for. Nobody reads the warnings of a push.
    pub(super) fn refuse(&self, warning: &Warning) -> Result<()> {
        let cure = match warning.lack {
            None => return Ok(()),
            Some(Lack::Variable) => {
                advice!(
                    "write ${{NAME:-}}, or add it to the FILE with all of the stack's variables and run {command}" => stack_env_file(&self.stack)
                )
            }
            Some(Lack::Build { .. }) => {
                "correct that, or remove build: to run the image as it is".into()
            }
        };
        bail!(message!("{warning}. Nothing was deployed").and(cure))
    }

    /// Fails if a build starts from the image of another one. It would get an earlier image of that name.
    pub(super) fn refuse_chains(builds: &[Build]) -> Result<()> {
        for image in builds {
            let others = builds
                .iter()
                .filter(|it| *it != image)
                .flat_map(|it| &it.tags);
            if let Some(base) = build::bases(image)
                .iter()
                .find(|base| others.clone().any(|tag| is_same_image_name(tag, base)))
            {
                bail!(
                    "a Dockerfile starts from {base}, which another service builds, and a commit can't do that; use stages of one Dockerfile"
                );
            }
        }
        Ok(())
    }

    /// Fails if the commit changes a folder of data that an earlier one has filled, unless an administrator has allowed that.
    pub(super) fn admit_changed_data(&self, written: &str) -> Result<()> {
        let command = &self.order.allow_commit_command;
        ensure!(
            command.is_empty(),
            "the commit changes {written}, but a service may write to that folder, so it keeps its content and nothing was deployed. \
         For the files of each commit, mount it with :ro, which leaves its present content behind. To deploy without this change, run `{command}`"
        );
        Ok(())
    }

    /// Returns true if a path of the nodes was made for a folder of the repository.
    pub(super) fn has_made(&self, place: &str) -> bool {
        api::model::is_source_place(&self.stack, place)
    }

    /// Notes that a path is read, and returns it relative to the checkout. Fails if it leads out, or to files that weren't fetched.
    pub(super) fn confine(&self, path: &Path) -> io::Result<PathBuf> {
        let mut here = self.root.clone();
        let inside = std::path::absolute(path)?;
        let inside = inside.strip_prefix(&self.root).ok();
        inside
            .and_then(|it| self.walk(&mut here, it, &mut { LINKS_MAX }))
            .ok_or_else(|| io::Error::other("the path leads out of the repository"))?;
        let relative = self.note(&here);
        match relative
            .ancestors()
            .find_map(|it| self.order.missing.get(it.to_str()?))
        {
            Some(reason) => Err(io::Error::other(reason.clone())),
            None => Ok(relative),
        }
    }

    /// Does the same for a folder that is read with those of the paths below it that `is_read` accepts.
    pub(super) fn confine_all(
        &self,
        folder: &Path,
        is_read: impl Fn(&str) -> Result<bool>,
    ) -> Result<()> {
        let folder = self.confine(folder)?;
        for (path, reason) in &self.order.missing {
            if let Ok(below) = Path::new(path).strip_prefix(&folder) {
                ensure!(!is_read(&below.to_string_lossy())?, "{reason}");
            }
        }
        Ok(())
    }

    fn note(&self, path: &Path) -> PathBuf {
        let relative = path.strip_prefix(&self.root).unwrap_or(path).to_owned();
        self.inputs.borrow_mut().insert(relative.clone());
        relative
    }

    /// Follows a relative path from `here` as the kernel does. Returns `None` if a step leaves the checkout, or can't be checked.
    fn walk(&self, here: &mut PathBuf, path: &Path, links_left: &mut u32) -> Option<()> {
        for part in path.components() {
            match part {
                Component::CurDir => {}
                Component::ParentDir if *here != self.root => drop(here.pop()),
                Component::Normal(name) => match here.join(name).read_link() {
                    Ok(target) => {
                        *links_left = links_left.checked_sub(1)?;
                        self.note(&here.join(name));
                        self.walk(here, &target, links_left)?;
                    }
                    Err(error)
                        if matches!(error.kind(), InvalidInput | NotFound | NotADirectory) =>
                    {
                        here.push(name)
                    }
                    Err(_) => return None,
                },
                _ => return None,
            }
        }
        Some(())
    }

    /// Returns the path on the nodes for one of the checkout. A node would prefer an earlier commit's data to a copy, so
    /// these have different paths.
    pub(super) fn place(&self, path: &str, is_data: bool) -> String {
        let relative = Path::new(path)
            .strip_prefix(&self.root)
            .unwrap_or(Path::new(path));
        source_place(&self.stack, &relative.to_string_lossy()) + if is_data { "" } else { "~copy" }
    }

    /// Fails if a path of the checkout is left, as in a template or in the options of a volume.
    pub(super) fn refuse_mounts(&self, stack: &StackSpec) -> Result<()> {
        let root = self.root.to_string_lossy();
        for (name, service) in &stack.services {
            let mut paths = service
                .spec
                .template
                .container
                .mounts
                .iter()
                .flat_map(|mount| {
                    let bind = match &mount.source {
                        MountSource::Bind(path) => Some(path.as_str()),
                        _ => None,
                    };
                    let options = mount.options.driver_opts.values().map(String::as_str);
                    options.chain(bind).chain(mount.bind_root())
                });
            ensure!(
                !paths.any(|path| path.contains(&*root)),
                "service {name} would mount the checkout, which doesn't last; use a named volume, or a relative path without a template"
            );
        }
        Ok(())
    }

    /// Gives the services that use a build its image. They keep the one that they have if its inputs or its id are the same.
    pub(super) async fn build(
        &self,
        client: &Client,
        mut image: Build,
        stack: &mut StackSpec,
    ) -> Result<()> {
        let names = std::mem::take(&mut image.tags);
        // No worker may choose the image of a service with binds, or of one that shares its volumes.
        let builder = match stack
            .services
            .values()
            .any(|it| it.spec.template.power().is_some())
        {
            true => &self.order.building_manager,
            false => &self.order.builder,
        };
        let specs = stack.services.values_mut().map(|service| &mut service.spec);
        let users = Vec::from_iter(specs.filter(|spec| {
            let container = &spec.template.container;
            container.pull_policy != PullPolicy::Always
                && names
                    .iter()
                    .any(|it| is_same_image_name(it, &container.image))
        }));
        let Some(service) = users.first().map(|spec| spec.name.clone()) else {
            return Ok(());
        };
        let tag = format!("{}:{SOURCE_TAG}", source_repository(&service));
        let failed = || format!("can't build the image of {service}, so nothing was deployed");
        let mut name = format!("{tag}-{}", self.digest(&image).with_context(failed)?);
        let request = ListServicesRequest::default();
        let deployed: Vec<rows::ServiceRow> = rows::convert_rows(
            client
                .control()
                .list_services(request)
                .await?
                .into_inner()
                .services,
        )?;
        let old = deployed
            .iter()
            .map(|row| &row.service.spec)
            .find(|spec| spec.name == service);
        let old = old
            .map(|spec| &spec.template.container)
            .filter(|old| old.image.starts_with(&format!("{tag}-")));
        if self.order.rebuilds || old.is_none_or(|old| old.image != name) {
            screen::remark(format!("building the image of {service}"));
            image.labels.insert(DEPLOY_BUILD_LABEL.into(), tag.clone());
            image.tags = vec![tag];
            let engine = client.engine(Some(&**builder).filter(|id| !id.is_empty()));
            let mut limits = vec![("scope", &*self.order.allow_command)];
            limits.extend(
                self.order
                    .foreign_images
                    .iter()
                    .map(|it| ("foreign", &**it)),
            );
            limits.extend(self.order.is_closed.then_some(("closed", "1")));
            limits.extend(self.order.given_images.iter().map(|it| ("given", &**it)));
            limits.extend((!self.order.allows_power).then_some(("powerless", "1")));
            let built =
                tokio::time::timeout(BUILD_TIMEOUT, build::send(&engine, &image, false, &limits))
                    .await;
            let late = |_| {
                Err(anyhow!(
                    "it has taken {} minutes, which is the limit",
                    BUILD_TIMEOUT.as_secs() / 60
                ))
            };
            let id = built
                .unwrap_or_else(late)
                .inspect_err(|error| self.note_failed_build(error))
                .with_context(failed)?;
            if let Some(old) =
                old.filter(|old| old.pinned_image.as_ref().is_some_and(|it| it.id == id))
            {
                name.clone_from(&old.image);
            }
            engine
                .request_for(ImageOp::Tag, &id)
                .query("repo", &name)
                .send()
                .await?;
        }
        for spec in users {
            spec.template.container.image.clone_from(&name);
        }
        Ok(())
    }

    /// Returns a short digest of a build's files and settings.
    fn digest(&self, image: &Build) -> Result<String> {
        let Build {
            context,
            dockerfile,
            args,
            labels,
            target,
            platform,
            ..
        } = image;
        let ignored = [
            dockerfile.with_added_extension("dockerignore"),
            context.join(".dockerignore"),
        ];
        for path in [context, dockerfile].into_iter().chain(&ignored) {
            self.confine(path)
                .with_context(|| path.display().to_string())?;
        }
        self.confine_all(context, |path| build::sends(image, path))
            .context("its context has files that are missing, unless .dockerignore names them")?;
        let mut hasher = Hasher(Sha256::new());
        write!(
            hasher,
            "{:?}",
            (&self.stack, args, labels, target, platform)
        )?;
        for (name, context) in &image.contexts {
            write!(hasher, "{name:?}")?;
            if let BuildContext::Folder(folder) = context {
                self.confine(&folder.join(".dockerignore"))
                    .with_context(|| format!("the context {name}"))?;
                self.confine_all(folder, |_| Ok(true))
                    .with_context(|| format!("the context {name}"))?;
            } else {
                write!(hasher, "{context:?}")?;
            }
        }
        build::write_inputs(image, &mut hasher)?;
        Ok(data_encoding::HEXLOWER.encode(&hasher.0.finalize()[..8]))
    }
}

struct Hasher(Sha256);

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
