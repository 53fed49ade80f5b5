//! `clusterctl stack clone`

use crate::client::Client;
use crate::commands::repository::reports;
use crate::commands::wait::TimeoutArg;
use crate::commands::{deploy, level};
use crate::output::{self, Format, FormatArg};
use crate::{follow, screen, time};
use anyhow::{Context, Result, anyhow, bail, ensure};
use api::convert::id_bytes;
use api::model::{CloneStep, CopyId, Feature, Route, RouteSecret, StackClone};
use api::proto::{CloneRow, CloneStackRequest, ListStacksRequest, RemoveStackRequest};
use api::syntax::{duration, route};
use api::{message, warning};
use serde::Serialize;
use std::ffi::OsString;
use std::time::{Duration, Instant};

/// Longest wait for the removal of a copy's volumes.
const REMOVAL_BOUND: Duration = Duration::from_secs(60);

/// Run an isolated, temporary clone of a stack and its data
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The clone has the real secrets, so it can't connect to the outside, and gets no ports, jobs or backups. Reach it with `exec`, `port-forward` or \
--host. A deploy to the clone keeps it isolated, and runs the file's migrations. The original stack only pauses as for a backup. \
Ctrl-C removes the clone.

Examples:
  clusterctl stack clone shop trial
  clusterctl stack clone --at 14:31:50 shop before
  clusterctl stack clone --host staging.example.com --allow 198.51.100.7 --expires 30d shop staging
  clusterctl stack clone --without proxy shop trial")]
pub struct Args {
    /// Take the release and the backups of this time, such as 14:31:50 or 10m (ago)
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Time after which the cluster removes the clone
    #[arg(long, value_name = "DURATION", default_value = "2d")]
    expires: String,
    /// Leave this service out; repeatable
    #[arg(long, value_name = "SERVICE", value_delimiter = ',')]
    without: Vec<String>,
    /// Serve the stack's routes under this name; needs --allow or --basic-auth [alias: --host]
    #[arg(long, value_name = "NAME")]
    route_host: Option<String>,
    /// Address or subnet that may use --host; repeatable
    #[arg(long, value_name = "SUBNET", value_delimiter = ',', value_parser = route::subnet)]
    allow: Vec<String>,
    /// Secret with the users of --host, in the format of `htpasswd -B`
    #[arg(long, value_name = "SECRET")]
    basic_auth: Option<String>,
    #[command(flatten)]
    timeout: TimeoutArg,
    #[command(flatten)]
    format: FormatArg,
    /// Stack to clone
    #[arg(value_name = "STACK")]
    source: String,
    /// Name of the clone
    #[arg(value_name = "CLONE")]
    name: String,
}

/// Renames this command's `--host NAME`. The global option of that name takes only the address of a daemon.
pub fn rename_host(words: &mut [OsString]) {
    let Some(start) = words.windows(2).position(|pair| pair == ["stack", "clone"]) else {
        return;
    };
    for at in start..words.len() {
        let text = |at: usize| {
            words
                .get(at)
                .and_then(|word| word.to_str())
                .unwrap_or_default()
        };
        let value = if text(at) == "--host" {
            Some(text(at + 1))
        } else {
            text(at).strip_prefix("--host=")
        };
        if value.is_some_and(|value| !value.starts_with("ssh:") && !value.starts_with("unix:")) {
            words[at] = text(at).replacen("--host", "--route-host", 1).into();
        }
    }
}

/// The copy in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    urls: &'a [String],
    #[serde(flatten)]
    clone: StackClone,
}

impl Args {
    fn request(&self, id: CopyId) -> Result<CloneStackRequest> {
        ensure!(
            self.route_host.is_some() || self.allow.is_empty() && self.basic_auth.is_none(),
            "--allow and --basic-auth protect a route, so they need --host"
        );
        let route = self.route_host.as_ref().map(|host| {
            let url = route::url(&format!("https://{}", host.trim_start_matches("https://"))).ok().filter(|url| url.path.is_empty());
            let url = url.ok_or_else(|| anyhow!(message!("--host {host:?} is no host name"; "give one such as staging.example.com")))?;
            let basic_auth = self.basic_auth.clone().map(|name| RouteSecret { name, ..RouteSecret::default() });
            anyhow::Ok((&Route { allow: self.allow.clone(), basic_auth, ..url }).into())
        });
        let at = self
            .at
            .as_deref()
            .map(time::parse_restore_time)
            .transpose()?;
        Ok(CloneStackRequest {
            id: id_bytes(id.0),
            source: self.source.clone(),
            name: self.name.clone(),
            at,
            lifetime_ms: duration::millis(&self.expires).ok_or_else(|| anyhow!(message!("--expires {:?} is no duration", self.expires; "give one such as 12h or 30d")))?,
            without: self.without.clone(),
            route: route.transpose()?,
        })
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let (id, name) = (CopyId::random(), args.name.as_str());
    let request = args.request(id)?;
    level::require(client, Feature::CLONES).await?;
    let create = async {
        let done = client.uploads().clone_stack(request).await?.into_inner();
        done.remarks().iter().for_each(screen::remark);
        let clone = until_filled(client, name).await?;
        let started = deploy::wait_for_stack(client, name, &done, args.timeout, false).await;
        if started
            .as_ref()
            .is_err_and(|error| !error.is::<crate::exit::Interrupted>())
        {
            screen::print(
                message!("The copy stays for you to examine. It can't reach a database or an API outside its stack"; "to remove it: {command}" => stack_rm(name)),
            );
        }
        started.map(|()| (clone, done.urls))
    };
    let undo = async {
        if find(client, name)
            .await?
            .is_some_and(|(clone, _)| clone.id == id && clone.step != CloneStep::Removing)
        {
            client
                .control()
                .remove_stack(RemoveStackRequest {
                    stack: name.into(),
                    is_unused_copy: true,
                })
                .await?;
            until_removed(client, name).await?;
        }
        Ok(format!("The copy {name} is removed."))
    };
    let (clone, urls) = follow::or_undo(follow::interruptible("", create).await, undo).await?;
    if args.format.format == Format::Json {
        return output::json(&Row {
            name,
            urls: &urls,
            clone,
        });
    }
    let [_, end] = clone.describe(rpc::now());
    screen::print(
        "The copy can't reach the internet or other stacks, so it sends no mail and has no outside database.",
    );
    urls.iter()
        .try_for_each(|url| output::line(format!("Route: {url}")))?;
    output::line(format!(
        "Stack {name} runs as a copy of {}, and expires {end}.",
        clone.source
    ))
}

async fn find(client: &Client, name: &str) -> Result<Option<(StackClone, CloneRow)>> {
    let rows = client
        .control()
        .list_stacks(ListStacksRequest {})
        .await?
        .into_inner()
        .clones;
    let found = rows.into_iter().find(|row| row.name == name);
    found
        .map(|mut row| Ok((row.content.take().unwrap_or_default().try_into()?, row)))
        .transpose()
}

async fn until_filled(client: &Client, name: &str) -> Result<StackClone> {
    let clone = follow::until("the copy", async |progress| {
        let (clone, row) = find(client, name)
            .await?
            .context("the copy was removed before it had its data")?;
        match row.progress.filter(|report| !report.activity.is_empty()) {
            _ if !row.trouble.is_empty() => progress.show(&format!("waiting: {}", row.trouble)),
            Some(report) => reports::show(progress, &report),
            None => {}
        }
        Ok((clone.step != CloneStep::Filling).then_some(clone))
    })
    .await?;
    if clone.step == CloneStep::Removing {
        until_removed(client, name).await?;
        ensure!(
            !clone.failure.is_empty(),
            "the copy was removed before it had its data"
        );
        bail!(clone.failure.after("no copy was made: "));
    }
    Ok(clone)
}

/// Waits until the volumes of a removed stack are gone, if it was a copy.
pub(super) async fn until_removed(client: &Client, name: &str) -> Result<()> {
    let start = Instant::now();
    let trouble = follow::until("the removal", async |_| {
        Ok(
            match find(client, name)
                .await?
                .filter(|(clone, _)| clone.step == CloneStep::Removing)
            {
                None => Some(None),
                Some((_, row)) if !row.trouble.is_empty() => Some(Some(row.trouble)),
                Some(_) => (start.elapsed() > REMOVAL_BOUND)
                    .then(|| Some("they are large, or a container uses them".into())),
            },
        )
    });
    if let Some(trouble) = trouble.await? {
        screen::print(warning!(
            "the cluster removes the volumes of the copy {name} later: {trouble}"
        ));
    }
    Ok(())
}
