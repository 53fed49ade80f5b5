//! `clusterctl stack link`

use super::source;
use crate::client::Client;
use crate::commands::deploy::check::error_text;
use crate::commands::{level, payload};
use crate::credentials::ConfigFile;
use crate::output;
use crate::screen::remark;
use crate::time::parse_interval_ms;
use anyhow::{Context, Result, anyhow, ensure};
use api::model::{Command, Feature};
use api::proto::{Confidential, LinkStackRequest, ListUsersRequest, SyncStackRequest};
use api::{message, warning};
use std::io::{IsTerminal, stdin};
use std::path::{Path, PathBuf};

/// Deploy a stack from the commits of a Git repository or from uploads, or change those settings
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Deploys the branch, or the last upload, at once. For a stack that is linked, options that you leave out keep their values, a list is replaced as \
a whole, and \"none\" clears a setting.

Examples:
  clusterctl stack link shop git@git.example.com:team/shop.git --allow host:shop.example.com
  clusterctl stack link staging https://git.example.com/team/shop.git --branch next --token-file token.txt
  clusterctl stack link shop --uploads --allow host:shop.example.com
  clusterctl stack link shop --env-file production.env --pull-schedule '0 3 * * *'
  clusterctl stack link shop --tag 'v*'
  clusterctl stack link shop --renew key --renew secret")]
pub struct Args {
    /// Deploy the archives that a pipeline sends with a deploy token, instead of following a repository
    #[arg(long, conflicts_with_all = ["url", "branch", "tag", "token_file", "host_key", "interval", "renew"])]
    uploads: bool,
    /// Branch [default: that of the repository]
    #[arg(long, value_name = "NAME")]
    branch: Option<String>,
    /// Deploy the tag with the highest version that matches this pattern, instead of a branch
    #[arg(long, value_name = "PATTERN", conflicts_with = "branch")]
    tag: Option<String>,
    /// Folder of the repository with the Compose files
    #[arg(long, value_name = "PATH")]
    folder: Option<String>,
    /// Compose file in that folder; may be repeated [default: as for deploy]
    #[arg(short, long, value_name = "FILE")]
    compose_file: Vec<String>,
    /// Deploy the services with this profile too
    #[arg(long, value_name = "PROFILE")]
    profile: Vec<String>,
    /// Let Git deploys use objects outside the stack: host:NAME for routes, alias:, network:, volume:, secret:, config:, image:,
    /// repository: or service: with a name, or power for root access to nodes, such as privileges and host paths. commit:ID lets
    /// the deploy of one commit take data or its protection away, or admit more clients
    #[arg(long, value_name = "KIND:NAME")]
    allow: Vec<String>,
    /// Store the variables of this file of your machine for the Compose files
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Store your login for this registry
    #[arg(long, value_name = "REGISTRY")]
    registry_login: Vec<String>,
    /// File with TOKEN or USER:TOKEN for an https:// URL, or "-" for standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Trust the SSH server's key with this fingerprint [default: one in your known_hosts, or ask]
    #[arg(long, value_name = "SHA256:…")]
    host_key: Vec<String>,
    /// Time between two polls [default: 3m]
    #[arg(long, value_name = "DURATION", value_parser = parse_interval_ms)]
    interval: Option<u64>,
    /// Deploy newer images of the same tags at these times, in UTC
    #[arg(long, value_name = "CRON")]
    pull_schedule: Option<String>,
    /// Replace the deploy key or the webhook's secret; the old one stops working at once
    #[arg(long, value_enum, value_name = "WHAT")]
    renew: Vec<Renewal>,
    /// Exit immediately instead of following the deploy
    #[arg(short, long)]
    detach: bool,
    /// Name of the stack
    #[arg(value_name = "STACK")]
    stack: String,
    /// git@HOST:PATH, ssh://…, https://… or http://…
    #[arg(value_name = "URL")]
    url: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Renewal {
    Key,
    Secret,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let stack = &args.stack;
    level::require(client, Feature::GIT_LINKS).await?;
    let old = source::fetch(client, stack)
        .await?
        .pop()
        .map(|row| row.source);
    ensure!(
        old.is_some() || args.url.is_some() || args.uploads,
        "stack {stack} has no source yet; add the repository's URL to the command, or --uploads"
    );
    let old = old.unwrap_or_default();
    let mut settings = old.settings;
    if args.uploads {
        level::require(client, Feature::DEPLOY_TOKENS).await?;
        settings.url.clear();
        settings.branch.clear();
        settings.tag.clear();
    }
    settings.uploads = args.uploads || (settings.uploads && args.url.is_none());
    ensure!(
        !settings.uploads || args.renew.is_empty(),
        message!(
            "stack {stack} takes uploads, so it has no deploy key and no webhook";
            "replace a token with {command}" => user_token("NAME")
        )
    );
    if args.tag.is_some() || !args.renew.is_empty() {
        level::require(client, Feature::GIT_TAGS).await?;
    }
    let is_given = |it: &Option<String>| it.as_ref().is_some_and(|it| it != "none");
    if is_given(&args.tag) || is_given(&args.branch) {
        (settings.tag, settings.branch) = Default::default();
    }
    // The leader needs fewer connections to the server if it gets the keys that the user knows at once.
    let is_new_url =
        args.url.as_ref().is_some_and(|it| *it != settings.url) && old.known_hosts.is_empty();
    let may_ask = args.host_key.is_empty();
    for registry in args
        .registry_login
        .iter()
        .filter(|it| it.contains(".dkr.ecr."))
    {
        remark(warning!(
            "a login for {registry} expires after 12 hours, and commits that need an image from there then fail";
            "repeat this command from a scheduled job"
        ));
    }
    let texts = [
        (&mut settings.tag, args.tag),
        (&mut settings.url, args.url),
        (&mut settings.branch, args.branch),
        (&mut settings.folder, args.folder),
        (&mut settings.pull_schedule, args.pull_schedule),
    ];
    for (stored, given) in texts
        .into_iter()
        .filter_map(|(stored, given)| Some((stored, given?)))
    {
        *stored = if given == "none" {
            String::new()
        } else {
            given
        };
    }
    for (stored, given) in [
        (&mut settings.files, args.compose_file),
        (&mut settings.profiles, args.profile),
        (&mut settings.allowed, args.allow),
    ] {
        *stored = listed(given).unwrap_or(stored.clone());
    }
    settings.interval_ms = args.interval.unwrap_or(settings.interval_ms);
    let secret = |text| Confidential { text };
    let token = |file: PathBuf| {
        if file == Path::new("none") {
            Ok(secret(String::new()))
        } else {
            payload::read_token(&file)
        }
    };
    let mut request = LinkStackRequest {
        stack: stack.clone(),
        settings: Some((&settings).into()),
        token: args.token_file.map(token).transpose()?,
        variables: listed(args.env_file)
            .map(variables)
            .transpose()?
            .map(secret),
        logins: listed(args.registry_login)
            .map(|it| ConfigFile::read()?.export(&it))
            .transpose()?
            .map(secret),
        host_keys: if may_ask && is_new_url {
            known_keys(server(&settings.url))
        } else {
            args.host_key
        },
        renews_key: args.renew.contains(&Renewal::Key),
        renews_secret: args.renew.contains(&Renewal::Secret),
    };
    let mut reply = client
        .uploads()
        .link_stack(request.clone())
        .await?
        .into_inner();
    if reply.source.is_none() && may_ask {
        request.host_keys = trusted(&settings.url, &reply.host_keys)?;
        reply = client.uploads().link_stack(request).await?.into_inner();
    }
    if !reply.dropped.is_empty() {
        remark(warning!(
            "--env-file replaces all stored variables, so the stack no longer has {}", output::join(&reply.dropped);
            "to keep them, add them to the file and repeat the command"
        ));
    }
    let shown = output::join(&reply.host_keys);
    let row = reply.source.with_context(|| {
        format!(
            "the Git server's host key isn't one that you have trusted, so nothing was changed; its fingerprints are {shown}"
        )
    })?;
    let mut row = source::Row::try_from(row)?;
    let is_new_key = row.source.public_key != old.public_key && !row.source.public_key.is_empty();
    if is_new_key {
        output::line(format!(
            "Add this deploy key to the repository, for reading only:\n  {}",
            row.source.public_key.trim()
        ))?;
    }
    if let Some(secret) = row
        .hook_secret
        .as_ref()
        .filter(|_| args.renew.contains(&Renewal::Secret))
    {
        output::line(format!(
            "Enter this secret in the webhook and in your pipelines:\n  {secret}"
        ))?;
    }
    if settings.uploads {
        describe_uploads(client, stack, &row).await?;
    } else {
        output::line(format!(
            "Stack {stack} follows {}. {} shows its webhook and its runs.",
            settings.url,
            Command::stack_source(Some(stack))
        ))?;
    }
    if row.source.is_paused {
        return output::line(format!(
            "It is paused until {}.",
            Command::stack_resume(stack)
        ));
    }
    if args.detach || !row.source.is_forced {
        return Ok(());
    }
    if is_new_key && stdin().is_terminal() {
        remark("Press Enter when the key is added.");
        stdin().read_line(&mut String::new())?;
        let request = SyncStackRequest {
            stack: stack.clone(),
            is_paused: None,
        };
        row = client
            .control()
            .sync_stack(request)
            .await?
            .into_inner()
            .try_into()?;
    }
    source::follow(client, &row).await
}

/// Prints the URL for uploads, and the steps that are still missing.
async fn describe_uploads(client: &Client, stack: &str, row: &source::Row) -> Result<()> {
    match &row.upload_url {
        Some(url) => output::line(format!("Stack {stack} takes uploads at {url}"))?,
        None => remark(
            message!("Stack {stack} takes uploads, but has no URL for them yet."; "Publish the dashboard: {command}" => set_dashboard()),
        ),
    }
    if !row.source.is_forced {
        remark("Nothing is deployed now. These settings apply from the next upload on.");
    }
    let users = client
        .control()
        .list_users(ListUsersRequest {})
        .await?
        .into_inner()
        .users;
    if !users
        .iter()
        .any(|user| user.token_expires_at.is_some() && user.stacks == [stack])
    {
        remark(
            message!("It has no token yet."; "Create one: {command}" => user_add_deployer(&stack)),
        );
    }
    Ok(())
}

/// Returns the values of an option that was given.
fn listed<T: AsRef<Path>>(mut values: Vec<T>) -> Option<Vec<T>> {
    let is_given = !values.is_empty();
    values.retain(|it| it.as_ref() != Path::new("none"));
    is_given.then_some(values)
}

fn variables(env_files: Vec<PathBuf>) -> Result<String> {
    if env_files.is_empty() {
        return Ok(String::new());
    }
    let input = compose::Input {
        stack: "",
        files: Vec::new(),
        env_files,
        profiles: Vec::new(),
        env: &|name| std::env::var(name).ok(),
        read_file: &payload::read_file,
        base_dir: &std::env::current_dir()?,
    };
    let read = compose::env_files(&input)
        .map_err(|errors| anyhow!(error_text(&errors, "; nothing was changed")))?;
    Ok(serde_json::to_string(&read)?)
}

/// Returns the host and port of a URL for SSH.
fn server(url: &str) -> &str {
    let server = match url.strip_prefix("ssh://") {
        Some(rest) => rest.split('/').next(),
        None => url.split(':').next(),
    };
    server
        .and_then(|it| it.rsplit('@').next())
        .unwrap_or_default()
}

/// Returns the fingerprints that the user's known_hosts has for a server.
fn known_keys(server: &str) -> Vec<String> {
    let name = match server.rsplit_once(':') {
        Some((host, "22")) => host.to_owned(),
        Some((host, port)) => format!("[{}]:{port}", host.trim_matches(['[', ']'])),
        None => server.to_owned(),
    };
    let found = std::process::Command::new("ssh-keygen")
        .args(["-l", "-F", &name])
        .output();
    let known = found
        .map(|it| String::from_utf8_lossy(&it.stdout).into_owned())
        .unwrap_or_default();
    // A comment marks a revoked key.
    let words = known
        .split_whitespace()
        .filter(|word| word.starts_with("SHA256:") && !known.contains("REVOKED"));
    words.map(Into::into).collect()
}

/// Returns those of a server's keys that the user's known_hosts has for it, or all if the user says so.
fn trusted(url: &str, shown: &[String]) -> Result<Vec<String>> {
    let server = server(url);
    let mut keys = known_keys(server);
    keys.retain(|it| shown.contains(it));
    if !keys.is_empty() {
        return Ok(keys);
    }
    let list = format!(
        "the leader sees these keys at {server}:\n  {}",
        shown.join("\n  ")
    );
    ensure!(
        stdin().is_terminal(),
        "{list}\n  compare them with those that the server's operator publishes, and give one with --host-key"
    );
    eprint!(
        "Your known_hosts has none of them, and {list}\nDoes the server's operator publish one of them? [y/N] "
    );
    ensure!(crate::terminal::read_yes()?, "nothing was changed");
    Ok(shown.to_vec())
}
