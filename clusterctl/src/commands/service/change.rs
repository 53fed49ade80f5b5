//! `clusterctl service create`, `update`, `rollback` and `restart`

use super::compose::{self, Options};
use super::merge::{self, Changes};
use super::schedule::{self, ScheduleArgs};
use super::settings::{Lists, Removals, Settings, name_for_update};
use crate::client::Client;
use crate::commands::deploy::check::warn;
use crate::commands::{level, route, wait};
use crate::consent;
use crate::credentials::RegistryAuthArg;
use crate::output;
use anyhow::{Context, Result, ensure};
use api::message;
use api::model::{
    Command, LEVEL, NetworkSpec, PinnedImage, PullPolicy, RestartCondition, Service, StackService,
};
use api::proto::{
    CreateNetworkRequest, ListServicesRequest, PutServiceRequest, RollbackServiceRequest,
};
use serde_json::{Value, json};
use tonic::Code;

/// Network of services that name none.
const DEFAULT_NETWORK: &str = "default";
/// Number of attempts at a change if the service changes at the same time, as it does during an update.
const ATTEMPTS: usize = 10;

/// Create a service
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A service without --network joins the network \"default\", which is created when it is first needed.

Examples:
  clusterctl service create --name web --replicas 2 -p 8080:80 nginx
  clusterctl service create --name shop --route 'https://shop.test -> 80' nginx
  clusterctl service create --name db --network shop --mount source=data,target=/var/lib/mysql \\
      -e MARIADB_ROOT_PASSWORD=secret mariadb:11.4
  clusterctl service create --name migrate --mode replicated-job --network shop shop/app ./migrate
  clusterctl service create --name report --schedule \"0 3 * * *\" --schedule-timeout 1h shop/app ./report")]
pub struct Create {
    /// Name of the service; without it, the cluster gets one from the image
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Number of tasks and their end: replicated, global, replicated-job or global-job
    #[arg(long, value_name = "MODE", value_parser = ["replicated", "global", "replicated-job", "global-job"])]
    mode: Option<String>,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    schedule: ScheduleArgs,
    #[command(flatten)]
    lists: Lists,
    #[command(flatten)]
    common: Common,
    /// Image of the containers
    #[arg(value_name = "IMAGE")]
    image: String,
    /// Command for the image's entrypoint
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

/// Update a service
#[derive(Debug, clap::Args)]
#[command(
    mut_args(name_for_update),
    after_help = "\
Examples:
  clusterctl service update --image nginx:1.27 shop_web
  clusterctl service update --env-add DEBUG=1 --env-rm TRACE --limit-memory 512m shop_web
  clusterctl service update --route-add 'https://shop.example.com -> 80' --route-rm https://shop.test shop_web
  clusterctl service update --force shop_web"
)]
pub struct Update {
    /// Image of the containers
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// Command for the image's entrypoint
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    args: Option<String>,
    /// Replace all tasks even if nothing changes
    #[arg(long)]
    force: bool,
    /// Return to the configuration before the last change
    #[arg(long)]
    rollback: bool,
    /// Remove the schedule; the job then runs once for each configuration, the first time now
    #[arg(long, help_heading = "Schedule", conflicts_with = "ScheduleArgs")]
    schedule_rm: bool,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    schedule: ScheduleArgs,
    #[command(flatten)]
    lists: Lists,
    #[command(flatten)]
    common: Common,
    /// Name, id or id prefix
    #[arg(value_name = "SERVICE")]
    pub service: String,
    #[command(flatten)]
    removals: Removals,
}

/// Options of all commands that change a service.
#[derive(Debug, clap::Args)]
pub struct Common {
    /// Exit immediately instead of waiting until the tasks run
    #[arg(short, long)]
    detach: bool,
    /// Don't show progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    timeout: wait::TimeoutArg,
    #[command(flatten)]
    registry_auth: RegistryAuthArg,
    // Scripts for docker pass this. Here, `pull_policy` decides how tags are resolved.
    #[arg(long, hide = true)]
    no_resolve_image: bool,
}

/// Return services to their configuration before the last change
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl service rollback shop_web")]
pub struct Rollback {
    #[command(flatten)]
    common: Common,
    /// Name, id or id prefix
    #[arg(value_name = "SERVICE")]
    pub service: String,
}

/// Replace all tasks of services, as their update settings say
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl service restart shop_web shop_worker")]
pub struct Restart {
    #[command(flatten)]
    common: Common,
    /// Names, ids or id prefixes
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
}

pub async fn create(client: &Client, args: Create) -> Result<()> {
    let name = args.name.unwrap_or_else(|| name_from_image(&args.image));
    let (mut service, warnings) = compose::read(Options {
        name: &name,
        image: &args.image,
        command: Some(args.command.into()).filter(|command: &Value| command != &json!([])),
        mode: args.mode.as_deref(),
        settings: &args.settings,
        lists: &args.lists,
    })?;
    warn(&warnings);
    args.schedule.apply(&mut service.spec)?;
    if service.spec.schedule.is_some() && args.settings.restart_condition.is_none() {
        // A job's --mode has chosen on-failure, which is not the default of a schedule.
        service.spec.template.restart.condition = RestartCondition::Any;
        service.spec.fit_to_schedule();
    }
    level::require(client, service.spec.newest_feature()).await?;
    if service.networks.is_empty() && service.spec.template.network_mode.is_default() {
        create_default_network(client).await?;
        service
            .networks
            .insert(DEFAULT_NETWORK.into(), vec![name.clone()]);
    }
    args.common.registry_auth.attach([&mut service.spec]);
    let request = PutServiceRequest {
        service: Some((&service).into()),
        at_revision: None,
        level: LEVEL,
    };
    let made = consent::ask(async || client.control().put_service(request.clone()).await)
        .await?
        .into_inner();
    output::line(Service::try_from(made)?.id)?;
    if !service.spec.routes.is_empty() {
        route::announce(client, &name).await;
    }
    args.common
        .wait(
            client,
            vec![name.clone()],
            &format!("{} removes the service", Command::service_rm(&name)),
        )
        .await
}

/// Returns a name for a service without one, such as `nginx` for `registry/nginx:1.27`.
fn name_from_image(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or(image);
    let name = last.split(['@', ':']).next().unwrap_or(last);
    let number = rand::random::<u16>();
    format!(
        "{}-{number:04x}",
        name.replace(['.', '_'], "-").to_lowercase()
    )
}

async fn create_default_network(client: &Client) -> Result<()> {
    let spec = NetworkSpec {
        name: DEFAULT_NETWORK.into(),
        ..NetworkSpec::default()
    };
    let request = CreateNetworkRequest {
        spec: Some((&spec).into()),
    };
    match client.control().create_network(request).await {
        Err(status) if status.code() != Code::AlreadyExists => Err(status.into()),
        _ => Ok(()),
    }
}

pub async fn update(client: &Client, args: Update) -> Result<()> {
    if args.rollback {
        return rollback(
            client,
            Rollback {
                common: args.common,
                service: args.service,
            },
        )
        .await;
    }
    let (name, has_failed_earlier) = change(client, &args.service, |service| {
        let (name, stack) = (&service.spec.name, service.spec.stack.as_deref());
        // DNS knows services of a stack by their short name, too.
        let prefix = stack.map(|stack| format!("{stack}_")).unwrap_or_default();
        let short = name.strip_prefix(&prefix).unwrap_or(name);
        let image = args
            .image
            .as_ref()
            .unwrap_or(&service.spec.template.container.image);
        let (options, _) = compose::read(Options {
            name: short,
            image,
            command: args.args.as_deref().map(Value::from),
            mode: None,
            settings: &args.settings,
            lists: &args.lists,
        })?;
        let changes = Changes {
            settings: &args.settings,
            has_image: args.image.is_some(),
            has_command: args.args.is_some(),
            options,
            removals: &args.removals,
        };
        let mut service = merge::apply(service, changes)?;
        args.schedule.apply(&mut service.spec)?;
        // The last run's completed task would otherwise count as current, and nothing would start.
        let removed = service.spec.schedule.take_if(|_| args.schedule_rm);
        service.spec.template.force += u64::from(args.force || removed.is_some());
        args.common.registry_auth.attach([&mut service.spec]);
        keep_build(&mut service, !args.force && args.image.is_none());
        Ok(service)
    })
    .await?;
    output::line(&name)?;
    if !args.lists.route.is_empty() {
        route::announce(client, &name).await;
    }
    if has_failed_earlier {
        crate::screen::remark(api::warning!(
            "the change is made, but an earlier update of service {name} has failed";
            "see {command}" => status()
        ));
        return Ok(());
    }
    let undo = format!("{} undoes the change", Command::service_rollback(&name));
    args.common.wait(client, vec![name], &undo).await
}

/// Asks the leader to keep the build that a service runs, or else to resolve its tag again.
fn keep_build(service: &mut StackService, keep: bool) {
    service.spec.template.container.pinned_image = keep.then(PinnedImage::default);
}

fn force(mut service: StackService) -> Result<StackService> {
    let name = &service.spec.name;
    ensure!(
        service.spec.schedule.is_none(),
        message!("service {name} runs on a schedule"; "{command} runs it now" => service_run(&name))
    );
    service.spec.template.force += 1;
    let policy = service.spec.template.container.pull_policy;
    keep_build(&mut service, policy != PullPolicy::Always);
    Ok(service)
}

/// Restarts a service and waits for it, unless it doesn't exist, has no replicas or is a job. Returns true if it was restarted.
pub async fn restart_if_running(
    client: &Client,
    name: &str,
    timeout: wait::TimeoutArg,
) -> Result<bool> {
    let all = super::fetch(client, api::proto::ListServicesRequest::default()).await?;
    let runs = all
        .iter()
        .any(|row| row.service.spec.name == name && row.wanted > 0 && !row.service.spec.job);
    if runs {
        // The restart is for other files, and must not depend on a registry.
        let with_same_build = |service| {
            let mut service = force(service)?;
            keep_build(&mut service, true);
            Ok(service)
        };
        change(client, name, with_same_build).await?;
        wait::Wait::for_services(vec![name.into()], wait::Goal::Updated, timeout)
            .run(client)
            .await?;
    }
    Ok(runs)
}

/// Restarts the service with this name or container name, and prints that name once its new tasks run.
pub async fn restart_and_wait(client: &Client, name: &str) -> Result<()> {
    let rows = super::fetch(client, api::proto::ListServicesRequest::default()).await?;
    let specs = rows.iter().map(|row| &row.service.spec);
    let named: Vec<_> = match specs.clone().find(|spec| spec.name == name) {
        Some(spec) => vec![spec],
        None => specs.filter(|spec| spec.has_container_name(name)).collect(),
    };
    let [spec] = named[..] else {
        anyhow::bail!(
            message!("several services have the container name {name}"; "give the name of a service")
        );
    };
    let (service, _) = change(client, &spec.name, force).await?;
    wait::Wait::for_services(
        vec![service],
        wait::Goal::Updated,
        wait::TimeoutArg::default(),
    )
    .run(client)
    .await?;
    output::line(name)
}

pub async fn restart(client: &Client, args: Restart) -> Result<()> {
    let mut names = Vec::new();
    for service in &args.services {
        let (name, _) = change(client, service, force).await?;
        output::line(&name)?;
        names.push(name);
    }
    args.common.wait(client, names, "").await
}

pub async fn rollback(client: &Client, args: Rollback) -> Result<()> {
    let request = RollbackServiceRequest {
        service: args.service,
    };
    let service = consent::ask(async || client.control().rollback_service(request.clone()).await)
        .await?
        .into_inner();
    let name = Service::try_from(service)?.spec.name;
    output::line(&name)?;
    let undo = format!("{} undoes the change", Command::service_rollback(&name));
    args.common.wait(client, vec![name], &undo).await
}

/// Changes a service. Returns its name, and true if an earlier update has failed and this change doesn't try it again. Repeats the
/// change if the service has changed in the meantime.
async fn change(
    client: &Client,
    service: &str,
    edit: impl Fn(StackService) -> Result<StackService>,
) -> Result<(String, bool)> {
    let mut attempt = 1;
    loop {
        let request = ListServicesRequest {
            services: vec![service.into()],
            stack: None,
            ..ListServicesRequest::default()
        };
        let reply = client.control().list_services(request).await?.into_inner();
        let row = reply.services.into_iter().next();
        let row = row.with_context(|| format!("there is no service {service}"))?;
        let old = row
            .service
            .context("clusterd sent a service without its object")?;
        let old = Service::try_from(old)?;
        let revision = old.meta.revision;
        let changed = edit(by_name(old.clone(), row.networks))?;
        level::require(client, changed.spec.newest_feature()).await?;
        let request = PutServiceRequest {
            service: Some((&changed).into()),
            at_revision: Some(revision),
            level: LEVEL,
        };
        match consent::ask(async || client.control().put_service(request.clone()).await).await {
            Ok(reply) => {
                let new = Service::try_from(reply.into_inner())?;
                let is_beside = new.spec != old.spec
                    && new.spec.template == old.spec.template
                    && new.update == old.update;
                return Ok((changed.spec.name, is_beside && old.is_halted()));
            }
            Err(status) if status.code() == Code::Aborted && attempt < ATTEMPTS => attempt += 1,
            Err(status) => return Err(status.into()),
        }
    }
}

/// Returns a service that refers to other objects by name. `networks` are the names of its networks, in their order.
fn by_name(service: Service, networks: Vec<String>) -> StackService {
    let mut spec = service.spec;
    let attachments = std::mem::take(&mut spec.template.networks).into_iter();
    let aliases = attachments.map(|attachment| attachment.aliases);
    let payloads = std::mem::take(&mut spec.template.payloads).into_iter();
    StackService {
        spec,
        networks: networks.into_iter().zip(aliases).collect(),
        payloads: payloads.map(|payload| payload.file).collect(),
        ..StackService::default()
    }
}

impl Common {
    async fn wait(self, client: &Client, services: Vec<String>, undo: &str) -> Result<()> {
        if self.detach {
            return Ok(());
        }
        let wait = wait::Wait {
            is_quiet: self.quiet,
            undo,
            ..wait::Wait::for_services(services, wait::Goal::Updated, self.timeout)
        };
        wait.run(client).await?;
        match self.quiet {
            true => Ok(()),
            false => schedule::print_next_runs(client, &wait.filter).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::name_from_image;

    #[test]
    fn a_service_without_a_name_is_named_after_its_image() {
        for image in [
            "nginx",
            "registry.local:5000/shop/nginx:1.27",
            "nginx@sha256:00",
        ] {
            let name = name_from_image(image);
            assert!(name.starts_with("nginx-") && name.len() == 10, "{name}");
        }
    }
}
