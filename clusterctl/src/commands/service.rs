//! `clusterctl service`

mod change;
mod compose;
mod merge;
mod pretty;
mod routes;
mod run;
pub(super) mod schedule;
mod settings;

pub use change::{restart_and_wait, restart_if_running};

use super::hidden::{self, ShowValuesArg};
use super::rows::{ServiceRow, convert_rows};
use super::{Errors, logs, tasks, wait};
use crate::client::Client;
use crate::consent;
use crate::output::{self, Format, FormatArg, JsonArg, short_id};
use anyhow::{Context, Result};
use api::proto::{
    ListServicesRequest, ListTasksRequest, RemoveServiceRequest, ScaleServiceRequest,
};

/// Manage services
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Create(Box<change::Create>),
    Update(Box<change::Update>),
    Rollback(change::Rollback),
    Restart(change::Restart),
    Run(run::Args),
    /// List services
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl service ls
  clusterctl service ls --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        #[command(flatten)]
        values: ShowValuesArg,
        /// Only display ids
        #[arg(short, long)]
        quiet: bool,
    },
    /// Display detailed information on services, as JSON or for people
    #[command(after_help = "\
Examples:
  clusterctl service inspect shop_web
  clusterctl service inspect --pretty shop_web")]
    Inspect {
        #[command(flatten)]
        json: JsonArg,
        /// Print the information for people instead of JSON
        #[arg(long, conflicts_with = "_format")]
        pretty: bool,
        /// Names, ids or id prefixes
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// List the tasks of services, with the errors of those that don't run
    #[command(after_help = "\
Examples:
  clusterctl service ps shop_web
  clusterctl service ps -f desired-state=running shop_web shop_redis")]
    Ps {
        #[command(flatten)]
        listing: tasks::ListArgs,
        /// Names, ids or id prefixes
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
    },
    Logs(logs::Args),
    /// Scale services to a number of tasks
    #[command(after_help = "\
Examples:
  clusterctl service scale shop_web=3 shop_redis=1")]
    Scale {
        /// Exit immediately instead of waiting until the new tasks run and surplus tasks have stopped
        #[arg(short, long)]
        detach: bool,
        #[command(flatten)]
        timeout: wait::TimeoutArg,
        /// Services with their numbers of tasks
        #[arg(required = true, value_name = "SERVICE=REPLICAS", value_parser = parse_scale)]
        services: Vec<(String, u32)>,
    },
    /// Remove services and their tasks
    #[command(
        visible_alias = "remove",
        after_help = "\
Examples:
  clusterctl service rm shop_web"
    )]
    Rm {
        /// Exit immediately instead of waiting until all tasks have stopped
        #[arg(short, long)]
        detach: bool,
        /// Names, ids or id prefixes
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
    },
}

/// Parses `SERVICE=REPLICAS`.
fn parse_scale(text: &str) -> Result<(String, u32)> {
    let (name, count) = text
        .rsplit_once('=')
        .filter(|(name, _)| !name.is_empty())
        .context("use SERVICE=REPLICAS, such as shop_web=3")?;
    let count = count
        .parse()
        .with_context(|| format!("{count:?} is not a number of tasks"))?;
    Ok((name.to_owned(), count))
}

pub async fn run(client: &Client, args: Args) -> Result<u8> {
    let done = match args.command {
        Command::Ls {
            format,
            values,
            quiet,
        } => {
            ls(
                client,
                ListServicesRequest::default(),
                format.format,
                values,
                quiet,
            )
            .await
        }
        Command::Create(args) => change::create(client, *args).await,
        Command::Update(args) => change::update(client, *args).await,
        Command::Rollback(args) => change::rollback(client, args).await,
        Command::Restart(args) => change::restart(client, args).await,
        Command::Run(args) => return run::run(client, args).await,
        Command::Inspect {
            services,
            pretty,
            json: _,
        } => {
            let filter = ListServicesRequest {
                services,
                stack: None,
                ..ListServicesRequest::default()
            };
            let rows = fetch(client, filter).await?;
            match pretty {
                true => output::lines(&rows.iter().map(pretty::text).collect::<Vec<_>>()),
                false => output::json(&rows),
            }
        }
        Command::Ps { listing, services } => {
            let of = |service| ListTasksRequest {
                service: Some(service),
                ..ListTasksRequest::default()
            };
            let requests = services.into_iter().map(of).collect();
            listing.show(client, requests).await
        }
        Command::Logs(args) => logs::run(client, args).await,
        Command::Scale {
            detach,
            timeout,
            services,
        } => {
            let names: Vec<String> = services.iter().map(|(name, _)| name.clone()).collect();
            // Fails if one of the services doesn't exist, before any is scaled.
            fetch(
                client,
                ListServicesRequest {
                    services: names.clone(),
                    stack: None,
                    ..ListServicesRequest::default()
                },
            )
            .await?;
            for (service, replicas) in services {
                let request = ScaleServiceRequest {
                    service: service.clone(),
                    replicas,
                };
                consent::ask(async || client.control().scale_service(request.clone()).await)
                    .await?;
                output::line(format!("{service} scaled to {replicas}"))?;
            }
            if !detach {
                let wait = wait::Wait::for_services(names, wait::Goal::Scaled, timeout);
                wait.run(client).await?;
                schedule::print_next_runs(client, &wait.filter).await?;
            }
            Ok(())
        }
        Command::Rm { detach, services } => {
            let (mut errors, mut removed, mut tasks) = (Errors::default(), Vec::new(), Vec::new());
            // Remove all before waiting, so that their tasks stop at the same time.
            for service in services {
                let request = RemoveServiceRequest {
                    service: service.clone(),
                };
                match consent::ask(async || client.control().remove_service(request.clone()).await)
                    .await
                {
                    Ok(reply) => {
                        tasks.extend(reply.into_inner().tasks);
                        removed.push(service);
                    }
                    Err(refused) => errors.add(Err(refused.into())),
                }
            }
            let waited = match detach {
                true => Ok(()),
                false => wait::tasks_removed(client, tasks, &[]).await,
            };
            errors.add(waited.and_then(|()| output::lines(&removed)));
            errors.into_result()
        }
    };
    done.map(|()| 0)
}

pub(super) async fn fetch(client: &Client, filter: ListServicesRequest) -> Result<Vec<ServiceRow>> {
    convert_rows(
        client
            .control()
            .list_services(filter)
            .await?
            .into_inner()
            .services,
    )
}

/// Prints services in the requested format, or only their ids.
///
/// # Errors
/// If the request fails or stdout can't be written.
pub async fn ls(
    client: &Client,
    filter: ListServicesRequest,
    format: Format,
    values: ShowValuesArg,
    quiet: bool,
) -> Result<()> {
    const HEALTH_COLUMN: usize = 4;
    let mut rows = fetch(
        client,
        ListServicesRequest {
            with_health: !quiet,
            ..filter
        },
    )
    .await?;
    rows.sort_by(|a, b| a.service.spec.name.cmp(&b.service.spec.name));
    if quiet {
        return rows.iter().try_for_each(|row| output::line(row.service.id));
    }
    if format == Format::Json && !values.show_values {
        let rows: Result<Vec<_>> = rows.iter().map(hidden::service).collect();
        return output::json(&rows?);
    }
    let mut header = vec![
        "ID", "NAME", "MODE", "REPLICAS", "IMAGE", "NETWORKS", "PORTS",
    ];
    let has_releases = rows.iter().any(|row| row.release.is_some());
    if has_releases {
        header.push("RELEASE");
    }
    let has_jobs = rows.iter().any(|row| row.service.spec.schedule.is_some());
    if has_jobs {
        header.extend(["LAST RUN", "NEXT RUN"]);
    }
    // Scripts count the columns.
    let has_health = (crate::screen::is_brief() || crate::screen::is_verbose())
        && rows.iter().any(|row| row.health.is_some());
    if has_health {
        header.insert(HEALTH_COLUMN, "HEALTH");
    }
    let now = jiff::Timestamp::now();
    output::list(format, &rows, &header, |row| {
        let mut columns = vec![
            short_id(row.service.id),
            row.service.spec.name.clone(),
            row.mode().into(),
            row.replicas(),
            match crate::screen::is_brief() {
                true => row.service.spec.template.container.image.clone(),
                false => row.image(),
            },
            output::join(&row.networks),
            row.ports(),
        ];
        if has_health {
            columns.insert(
                HEALTH_COLUMN,
                row.health.map_or("", |it| it.as_str()).into(),
            );
        }
        if has_releases {
            columns.push(api::model::releases_text(
                &row.running_releases,
                row.release,
            ));
        }
        if has_jobs {
            columns.extend([
                schedule::last_run(&row.service, now),
                schedule::next_run(&row.service, now),
            ]);
        }
        columns
    })
}

#[cfg(test)]
mod tests {
    use super::parse_scale;

    #[test]
    fn scale_arguments_are_a_name_and_a_number() {
        assert_eq!(parse_scale("shop_web=3").unwrap(), ("shop_web".into(), 3));
        for wrong in [
            "shop_web",
            "=3",
            "shop_web=",
            "shop_web=-1",
            "shop_web=many",
        ] {
            assert!(parse_scale(wrong).is_err(), "{wrong}");
        }
    }
}
