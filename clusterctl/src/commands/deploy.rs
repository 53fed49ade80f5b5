//! `clusterctl deploy` (and `clusterctl stack deploy`)

mod archives;
mod builds;
pub mod check;
mod checkout;
pub mod files;
pub mod notices;
mod only;
mod outcome;
mod overrides;
pub mod path_notes;
pub mod plan;
mod profiles;
mod project;
pub mod report;

use super::build;
use super::wait::{self, Goal, Wait};
use crate::client::Client;
use crate::consent;
use crate::credentials::RegistryAuthArg;
use crate::output::{self, Format};
use crate::screen;
use anyhow::{Result, bail};
use api::model::{Feature, ReleaseResult};
use api::proto::{
    DeployStackReply, DeployStackRequest, ListServicesRequest, ListTasksRequest, ReleaseRow,
};
use api::{message, warning};
use checkout::Checkout;
use notices::Notices;
use outcome::Outcome;
use report::Report;

/// Deploy a new stack from Compose files, or update an existing stack
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Services that are not in the files are removed from the stack. Those of inactive profiles stay as they are.
Deploying unchanged files changes nothing, unless an image is newer.
A deploy that would take data or its protection away, or admit more clients, asks first. In a script it is refused, and names the \
--accept option for each effect.

Examples:
  clusterctl deploy -c flask-redis.yml shop
  clusterctl deploy -c compose.yml -c production.yml --env-file production.env shop
  clusterctl deploy --plan -c flask-redis.yml shop
  clusterctl deploy --plan --show-values
  clusterctl deploy -m 'Add the checkout page' -c flask-redis.yml shop
  clusterctl deploy --pull -c flask-redis.yml shop
  clusterctl deploy --no-cache --build-arg VERSION=3.13
  clusterctl deploy --only worker
  clusterctl deploy --accept no-backup:shop_data
  clusterctl deploy --check -c flask-redis.yml
  clusterctl deploy --detach -c - shop < flask-redis.yml")]
pub struct Args {
    #[command(flatten)]
    files: files::FileArgs,
    /// Show what would change and how many tasks would restart, without deploying
    #[arg(long, group = "dry_run")]
    plan: bool,
    /// Show the values that come from variables and env files in the output of --plan
    #[arg(long, requires = "plan")]
    show_values: bool,
    /// Check the files without connecting to clusterd
    #[arg(long, group = "dry_run")]
    check: bool,
    /// Format of the result
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<Format>,
    /// Deploy only this service and the jobs that it waits for, and leave the others as they are; may be repeated
    #[arg(long, value_name = "SERVICE", value_delimiter = ',', conflicts_with_all = ["check", "checkout"])]
    only: Vec<String>,
    /// Describe the release, for `clusterctl stack history`
    #[arg(short, long, value_name = "TEXT")]
    message: Option<String>,
    /// Exit immediately instead of waiting until all tasks run
    #[arg(short, long)]
    detach: bool,
    /// Use the existing images of services with build: instead of building them
    #[arg(long)]
    no_build: bool,
    /// Run all steps of the builds, even those in the cache
    #[arg(long, conflicts_with = "no_build")]
    no_cache: bool,
    /// Set an ARG of all builds; without a value, take it from the environment
    #[arg(long, value_name = "NAME[=VALUE]", conflicts_with = "no_build")]
    build_arg: Vec<String>,
    /// Ask the registries for newer images, as with pull_policy: always; not for services with build:
    #[arg(long)]
    pull: bool,
    /// Also wait until all jobs have completed
    #[arg(long, conflicts_with = "detach")]
    wait_jobs: bool,
    /// Also remove the services whose profiles are not active
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    registry_auth: RegistryAuthArg,
    // Scripts for docker pass this. Here, `pull_policy` decides how tags are resolved.
    #[arg(long, hide = true, value_name = "WHEN")]
    resolve_image: Option<String>,
    // The leader passes this for a stack with a source, and a `CheckoutOrder` on standard input.
    #[arg(long, hide = true, requires = "stack")]
    checkout: bool,
    #[command(flatten)]
    timeout: wait::TimeoutArg,
    /// Name of the stack [default: the name in the Compose file, or that of its folder]
    #[arg(value_name = "STACK", value_parser = crate::names::not_a_file)]
    stack: Option<String>,
}

impl Args {
    /// Returns true if the command needs no clusterd.
    pub fn is_check(&self) -> bool {
        self.check
    }

    /// Checks the files and returns the exit code.
    ///
    /// # Errors
    /// The errors of the files.
    pub fn check(self) -> Result<u8> {
        let stack = self.files.read(self.stack, Some("stack"), None)?;
        check::show(&stack, self.format.unwrap_or_default())
    }
}

pub async fn run(client: &Client, mut args: Args) -> Result<()> {
    let mut outcome = Outcome::default();
    let Some(stack) = args.stack.clone().filter(|_| args.checkout) else {
        let has_json = args.format == Some(Format::Json);
        if has_json {
            screen::prepare_json_result();
        }
        let is_plan = args.plan;
        let deployed = deploy(client, args, None, &mut outcome).await;
        if has_json && !is_plan {
            outcome.print(client, deployed.as_ref().err()).await?;
        }
        return deployed;
    };
    args.timeout.default = Some(checkout::TASKS_TIMEOUT);
    let checkout = Checkout::read(stack.clone());
    let deployed = match &checkout {
        Err(error) => Err(anyhow::anyhow!("{error:#}")),
        Ok(checkout) => deploy(client, args, Some(checkout), &mut outcome).await,
    };
    // The leader adds the reason to the run's output.
    let error = deployed.as_ref().err();
    let result = checkout.map(|it| it.result(error)).unwrap_or_default();
    let _ = output::line(error.map(crate::exit::one_line).unwrap_or_default() + &result);
    if error.is_some() {
        std::process::exit(1);
    }
    Ok(())
}

async fn deploy(
    client: &Client,
    args: Args,
    checkout: Option<&Checkout>,
    outcome: &mut Outcome,
) -> Result<()> {
    let files::Stack {
        name,
        own_name,
        folder,
        inputs,
        read,
        mut builds,
        files,
        has_default_files,
        override_warning,
    } = args.files.read(args.stack, None, checkout)?;
    outcome.stack = Some(name.clone());
    if has_default_files {
        let names: Vec<String> = files
            .iter()
            .map(|file| file.display().to_string())
            .collect();
        screen::remark(format!("Using {}", names.join(" and ")));
    }
    if let Some(warning) = override_warning {
        screen::remark(warning);
    }
    let (mut spec, mut warnings) = match read {
        Ok(read) => read,
        Err(errors)
            if checkout.is_some()
                && errors
                    .iter()
                    .any(|it| it.path.contains(".env_file") && it.cure.is_some()) =>
        {
            bail!(message!(
                "{}.", check::error_text(&errors, "; nothing was deployed");
                "For a file that Git ignores, write env_file: .env, and store its variables with {command}" => stack_env_file(&name)
            ))
        }
        Err(errors) if checkout.is_some_and(|checkout| checkout.lacks_variable_of(&errors)) => {
            bail!(message!(
                "{}.", check::error_text(&errors, "; nothing was deployed");
                "Put all of the stack's variables in a FILE, and store them with {command}" => stack_env_file(&name)
            ))
        }
        Err(errors) => bail!(check::error_text(&errors, "; nothing was deployed")),
    };
    if let Some(own) = own_name.filter(|own| *own != name && checkout.is_none()) {
        check_second_copy(client, &spec, &own).await?;
    }
    let mut notices = match args.plan {
        true => Notices::default(),
        false => Notices::of_stack(client, &name).await,
    };
    spec.only = only::services(&spec, &args.only)?;
    profiles::choose_kept(client, &mut spec, args.prune).await?;
    // The folder of a checkout doesn't last.
    let folder = match checkout {
        Some(_) => String::new(),
        None => folder.display().to_string(),
    };
    for warning in &warnings {
        if let Some(checkout) = checkout {
            checkout.refuse(warning)?;
        }
        if !args.no_build {
            builds::refuse_old_image(client, &spec, warning).await?;
        }
    }
    // Each deploy repeats that an image is not built.
    for warning in warnings.extract_if(.., |warning| {
        matches!(warning.lack, Some(compose::Lack::Build { .. }))
    }) {
        screen::warn(warning.to_string());
    }
    for warning in check::warning_texts(&warnings) {
        notices.warn(&warning);
    }
    if args.no_build {
        builds.clear();
    }
    if builds.iter().any(|build| !build.contexts.is_empty()) {
        super::level::require(client, Some(Feature::BUILD_CONTEXTS)).await?;
    }
    args.registry_auth
        .attach(spec.services.values_mut().map(|service| &mut service.spec));
    super::level::require(client, spec.newest_feature()).await?;
    let mut project = project::Project::read(client, &mut spec, checkout).await?;
    let is_built = |image: &String| builds.iter().any(|build| build.tags.contains(image));
    let (built, mut pull): (Vec<_>, Vec<_>) = (spec.services.keys().cloned())
        .partition(|name| is_built(&spec.services[name].spec.template.container.image));
    pull.retain(|_| args.pull);
    if args.plan {
        let request = DeployStackRequest {
            spec: None,
            dry_run: Some((&spec).into()),
            level: api::model::LEVEL,
            pull,
            built,
            folder,
            inputs: Some((&inputs).into()),
            show_values: args.show_values,
            ..DeployStackRequest::default()
        };
        let mut planned = client.control().deploy_stack(request).await?.into_inner();
        if !args.show_values {
            planned.hide_unchecked_values();
        }
        for note in project.notes.iter().chain(&planned.remarks()) {
            screen::note(note);
        }
        plan::show_for_stack(&name, &planned, args.format.unwrap_or_default())?;
        if !builds.is_empty() {
            screen::remark(
                "The plan builds no image. If you have edited the code, the deploy also updates the services with build:.",
            );
        }
        return Ok(());
    }
    for image in &mut builds {
        image.no_cache |= args.no_cache;
        image.args.extend(build::arguments(&args.build_arg));
    }
    if let Some(checkout) = checkout {
        Checkout::refuse_chains(&builds)?;
        for mut image in builds {
            image.pull |= args.pull;
            checkout.build(client, image, &mut spec).await?;
        }
        checkout.refuse_mounts(&spec)?;
    } else {
        builds::run(client, &spec, &builds).await?;
    }
    project.upload(client).await?;
    let request = DeployStackRequest {
        spec: Some((&spec).into()),
        level: api::model::LEVEL,
        pull,
        message: args.message.unwrap_or_default(),
        folder,
        inputs: Some((&inputs).into()),
        notices: notices.digests(&project.notes),
        source_run: checkout.map_or(0, Checkout::run),
        source_inputs: checkout.map(Checkout::inputs).unwrap_or_default(),
        ..DeployStackRequest::default()
    };
    let report = Report::begin(client, &name).await;
    let done = consent::ask(async || client.control().deploy_stack(request.clone()).await)
        .await?
        .into_inner();
    if let Some(checkout) = checkout {
        checkout.accept(&done);
    }
    outcome.accept(&done);
    report.changes(&done, &project.notes, notices).await;
    let filter = ListServicesRequest {
        stack: Some(name.clone()),
        ..ListServicesRequest::default()
    };
    if spec
        .services
        .values()
        .any(|service| service.spec.schedule.is_some())
    {
        super::service::schedule::print_next_runs(client, &filter).await?;
    }
    if args.detach {
        return output::line(format!("Stack {name} is being deployed."));
    }
    wait_for_stack(client, &name, &done, args.timeout, args.wait_jobs).await?;
    print_task_notes(client, &spec, &done).await;
    archives::wait(client, &spec).await?;
    let tasks = if args.wait_jobs {
        "all tasks run or have completed"
    } else {
        "all tasks run"
    };
    report
        .success(&done, &format!("Stack {name} is deployed"), tasks)
        .await
}

/// Catches a service's name in the place of the stack's, as in `docker compose up worker`. `own` is the files' own stack.
async fn check_second_copy(client: &Client, spec: &api::model::StackSpec, own: &str) -> Result<()> {
    let (name, stacks) = (&spec.name, super::stack::fetch(client).await?);
    let exists = |name: &str| stacks.iter().any(|row| row.stack.name == name);
    let is_service = spec.services.contains_key(&format!("{name}_{name}"));
    if exists(name) || !(is_service || exists(own)) {
        return Ok(());
    }
    let rows = super::service::fetch(client, ListServicesRequest::default()).await?;
    let mut twins = Vec::from_iter(rows.iter().filter_map(|row| {
        let stack = row.service.spec.stack.as_deref()?;
        let suffix = row.service.spec.name.strip_prefix(stack)?;
        spec.services
            .contains_key(&format!("{name}{suffix}"))
            .then_some(stack)
    }));
    twins.retain(|stack| is_service || *stack == own);
    if is_service && twins.contains(&own) {
        bail!(message!(
            "{name} is a service, but deploy takes the name of a stack; this would start a second copy of stack {own} on empty volumes";
            "leave the name out to update stack {own}, or use --only {name} for that service alone";
            "for a second copy, set COMPOSE_PROJECT_NAME={name}"
        ));
    }
    if let Some(other) = twins.first() {
        // The leader warns about the volumes and folders that both would write.
        screen::remark(message!(
            "{name} is a new stack beside {other}, with all services of the file."
        ));
    }
    Ok(())
}

/// Waits for the result of a stack's release. If nothing has changed, waits until its services work.
pub(super) async fn wait_for_stack(
    client: &Client,
    name: &str,
    done: &DeployStackReply,
    timeout: wait::TimeoutArg,
    await_jobs: bool,
) -> Result<()> {
    let history = super::stack::history::fetch(client, name).await;
    let newest = history.unwrap_or_default().releases.into_iter().next();
    // A leader before 0.5.0 leaves the routes to its client.
    let newest = newest.filter(|it| it.known_phase().is_some());
    let open = |it: ReleaseRow| {
        done.release
            .or((it.outcome() == ReleaseResult::Deploying).then_some(it.number))
    };
    let number = newest.and_then(open);
    let goals = [number.map_or(Goal::Updated, Goal::Release)].into_iter();
    for goal in goals.chain(await_jobs.then_some(Goal::Completed)) {
        if let Err(mut error) = Wait::for_stack(name, goal, timeout).run(client).await {
            if let Some(failure) = error.downcast_mut() {
                report::explain(client, name, number, failure).await;
            }
            return Err(error);
        }
    }
    Ok(())
}

/// Prints what only the tasks' nodes have found: the volumes of images, and problems with the files of changed services.
async fn print_task_notes(client: &Client, stack: &api::model::StackSpec, done: &DeployStackReply) {
    let mut printed = done.notes.clone();
    let unchanged = outcome::services(&done.unchanged);
    let request = ListTasksRequest {
        stack: Some(stack.name.clone()),
        running_only: true,
        ..ListTasksRequest::default()
    };
    // The stack runs. Without an answer, there is only no remark.
    let rows = client
        .control()
        .list_tasks(request)
        .await
        .map(|reply| reply.into_inner().tasks);
    for task in rows
        .unwrap_or_default()
        .into_iter()
        .filter_map(|row| row.task)
    {
        let status = task.status.unwrap_or_default();
        for text in status.file_warnings {
            if !unchanged.contains(&task.service_name) && !printed.contains(&text) {
                screen::remark(warning!(
                    "service {}: {}",
                    task.service_name,
                    api::text::inert(&text)
                ));
                printed.push(text);
            }
        }
        let service = stack.services.get(&task.service_name);
        for target in status.slot_data {
            if service.is_some_and(|service| project::holds_task(&service.spec, &target)) {
                continue;
            }
            let note = api::model::slot_data_note(&task.service_name, &target);
            if !printed.contains(&note) {
                screen::note(&note);
                printed.push(note);
            }
        }
    }
}
