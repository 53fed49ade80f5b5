//! `clusterctl stack source`, `sync`, `pause`, `resume` and `unlink`

use crate::client::Client;
use crate::commands::rows::convert_rows;
use crate::output::{self, Format, FormatArg};
use crate::time::{ago, format_interval_ms};
use anyhow::{Context, Result, bail, ensure};
use api::message;
use api::model::{RunResult, SourceRun, SourceSettings, StackSource};
use api::proto::{SourceName, SourceOutputRequest, SourceRow, SyncStackRequest};
use serde::Serialize;
use std::io::Write;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);
/// Number of the failed calls in a row that a change of the leader may explain.
const FAILURES_MAX: u32 = 100;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the stacks that follow a Git repository or take uploads, or show the settings and runs of one
    #[command(after_help = "\
Examples:
  clusterctl stack source
  clusterctl stack source shop
  clusterctl stack source shop --output")]
    Source {
        /// Print the output of a run, and follow it to its end [default: the newest run]
        #[arg(long, value_name = "RUN", num_args = 0..=1, default_missing_value = "0", requires = "stack")]
        output: Option<u64>,
        #[command(flatten)]
        format: FormatArg,
        /// Name of the stack
        #[arg(value_name = "STACK")]
        stack: Option<String>,
    },
    /// Deploy the newest commit of a linked stack now, even if it was tried before; ends a run in progress
    #[command(after_help = "\
Examples:
  clusterctl stack sync shop")]
    Sync {
        /// Exit immediately instead of following the deploy
        #[arg(short, long)]
        detach: bool,
        #[command(flatten)]
        name: Name,
    },
    /// Deploy no more commits of a linked stack until it is resumed; ends a build in progress
    #[command(after_help = "\
Examples:
  clusterctl stack pause shop")]
    Pause(Name),
    /// Deploy the commits of a paused stack again
    #[command(after_help = "\
Examples:
  clusterctl stack resume shop")]
    Resume(Name),
    /// Remove a stack's link to Git or to uploads, with its key and variables; the stack keeps running
    #[command(after_help = "\
Examples:
  clusterctl stack unlink shop")]
    Unlink(Name),
}

#[derive(Debug, clap::Args)]
pub struct Name {
    /// Name of the stack
    #[arg(value_name = "STACK")]
    stack: String,
}

pub struct Row {
    stack: String,
    pub source: StackSource,
    hook_url: Option<String>,
    pub hook_secret: Option<String>,
    pub upload_url: Option<String>,
}

impl TryFrom<SourceRow> for Row {
    type Error = anyhow::Error;

    fn try_from(row: SourceRow) -> Result<Self> {
        Ok(Self {
            stack: row.stack,
            source: row.source.unwrap_or_default().try_into()?,
            hook_url: Some(row.hook_url).filter(|url| !url.is_empty()),
            upload_url: Some(row.upload_url).filter(|url| !url.is_empty()),
            hook_secret: row.hook_secret.map(|secret| secret.text),
        })
    }
}

/// A source in `--format json`.
#[derive(Serialize)]
struct Shown<'a> {
    stack: &'a str,
    #[serde(flatten)]
    settings: &'a SourceSettings,
    state: &'static str,
    /// Reason why the last poll has failed.
    failure: &'a str,
    deploy_key: &'a str,
    hook_url: Option<&'a str>,
    /// Secret of the webhook, shown only for a single source.
    hook_secret: Option<&'a str>,
    upload_url: Option<&'a str>,
    runs: &'a [SourceRun],
}

impl Row {
    fn shown(&self) -> Shown<'_> {
        let source = &self.source;
        Shown {
            stack: &self.stack,
            settings: &source.settings,
            state: match source.runs.first() {
                _ if source.is_paused => "paused",
                _ if !source.failure.is_empty() => "unreachable",
                Some(run) if run.is_unchanged && !run.is_rolled_back => run.result.as_str(),
                run => run.map_or("waiting", SourceRun::label),
            },
            failure: &source.failure,
            deploy_key: source.public_key.trim(),
            hook_url: self.hook_url.as_deref(),
            hook_secret: None,
            upload_url: self.upload_url.as_deref(),
            runs: &source.runs,
        }
    }
}

/// Returns the source of a stack if it has one, or all for an empty name.
pub async fn fetch(client: &Client, stack: &str) -> Result<Vec<Row>> {
    let reply = client
        .control()
        .list_sources(SourceName {
            stack: stack.into(),
        })
        .await?;
    convert_rows(reply.into_inner().sources)
}

/// Outlasts a change of the leader.
async fn one(client: &Client, stack: &str) -> Result<Row> {
    let is_passing = |error: &anyhow::Error| {
        error
            .downcast_ref()
            .is_some_and(|it: &tonic::Status| it.code() == tonic::Code::Unavailable)
    };
    let mut rows = fetch(client, stack).await;
    for _ in 0..FAILURES_MAX {
        if !rows.as_ref().is_err_and(is_passing) {
            break;
        }
        tokio::time::sleep(POLL).await;
        rows = fetch(client, stack).await;
    }
    rows?.pop().with_context(|| {
        message!("stack {stack} has no source"; "{command} gives it one" => stack_link(&stack, Some("URL")))
    })
}

pub async fn run(client: &Client, command: Command) -> Result<()> {
    let sync = async |Name { stack }, is_paused| {
        Row::try_from(
            client
                .control()
                .sync_stack(SyncStackRequest { stack, is_paused })
                .await?
                .into_inner(),
        )
    };
    match command {
        Command::Source {
            stack: None,
            format,
            ..
        } => {
            let rows = fetch(client, "").await?;
            let header = ["STACK", "URL", "BRANCH", "STATE", "COMMIT"];
            output::list(
                format.format,
                &Vec::from_iter(rows.iter().map(Row::shown)),
                &header,
                |it| {
                    let commit = it.runs.first().map(SourceRun::title).unwrap_or_default();
                    vec![
                        it.stack.into(),
                        it.settings.origin().into(),
                        format!("{}{}", it.settings.branch, it.settings.tag),
                        it.state.into(),
                        commit,
                    ]
                },
            )
        }
        Command::Source {
            stack: Some(stack),
            output: None,
            format,
        } => show(&one(client, &stack).await?, format.format),
        Command::Source {
            stack: Some(stack),
            output: Some(number),
            ..
        } => {
            let newest = one(client, &stack)
                .await?
                .source
                .runs
                .first()
                .map_or(1, |run| run.number);
            print_output(client, &stack, if number == 0 { newest } else { number })
                .await
                .map(drop)
        }
        Command::Sync { detach: true, name } => output::line(sync(name, None).await?.stack),
        Command::Sync { name, .. } => follow(client, &sync(name, None).await?).await,
        Command::Pause(name) => output::line(sync(name, Some(true)).await?.stack),
        Command::Resume(name) => output::line(sync(name, Some(false)).await?.stack),
        Command::Unlink(Name { stack }) => {
            client
                .control()
                .unlink_stack(SourceName {
                    stack: stack.clone(),
                })
                .await?;
            output::line(stack)
        }
    }
}

fn show(row: &Row, format: Format) -> Result<()> {
    let shown = Shown {
        hook_secret: row.hook_secret.as_deref(),
        ..row.shown()
    };
    if format == Format::Json {
        return output::json(&shown);
    }
    let settings = shown.settings;
    let no_hook = format!("none until {}", api::model::Command::set_dashboard());
    let mut interval = String::new();
    let mut hook_url = "";
    let mut upload_url = "";
    if settings.uploads {
        upload_url = shown.upload_url.unwrap_or(&no_hook);
    } else {
        interval = format_interval_ms(settings.interval_ms);
        hook_url = shown.hook_url.unwrap_or(&no_hook);
    }
    let lines = [
        ("URL:", &*settings.url),
        ("Uploads:", upload_url),
        ("Branch:", &settings.branch),
        ("Tags:", &settings.tag),
        ("Folder:", &settings.folder),
        ("Files:", &output::join(&settings.files)),
        ("Profiles:", &output::join(&settings.profiles)),
        ("Allowed:", &output::join(&settings.allowed)),
        ("Interval:", &interval),
        ("Newer images:", &settings.pull_schedule),
        ("Deploy key:", shown.deploy_key),
        ("Webhook:", hook_url),
        ("Its secret:", shown.hook_secret.unwrap_or_default()),
        ("State:", shown.state),
        ("Problem:", shown.failure),
    ];
    for (name, value) in lines.iter().filter(|line| !line.1.is_empty()) {
        output::line(format!("{name:14}{value}"))?;
    }
    output::line("")?;
    let now = jiff::Timestamp::now();
    output::list(
        format,
        shown.runs,
        &["RUN", "STARTED", "CAUSE", "COMMIT", "RESULT", "REASON"],
        |run| {
            vec![
                run.number.to_string(),
                ago(run.at.0, now),
                run.cause.as_str().into(),
                run.title(),
                run.label().into(),
                match run.phase.as_str() {
                    "" => run.reason.to_string(),
                    phase => format!("release {} is {phase}", run.release),
                },
            ]
        },
    )
}

/// Waits for the poll that was requested for this row, and follows its run.
pub async fn follow(client: &Client, asked: &Row) -> Result<()> {
    let stack = &asked.stack;
    let source = loop {
        let source = one(client, stack).await?.source;
        ensure!(
            !source.is_paused,
            "the source of stack {stack} was paused meanwhile"
        );
        if source.answered >= asked.source.requested {
            break source;
        }
        tokio::time::sleep(POLL).await;
    };
    let Some(run) = source.runs.first().filter(|_| source.failure.is_empty()) else {
        bail!(
            "{}; the stack stays linked, and the leader keeps trying",
            source.failure
        );
    };
    let noun = source.settings.noun();
    let run = print_output(client, stack, run.number).await?;
    ensure!(
        !run.is_cancelled,
        "the deploy of {noun} {} was cancelled: {}",
        run.title(),
        run.reason
    );
    ensure!(
        run.result == RunResult::Succeeded,
        "{noun} {} has failed; the next one is deployed as usual",
        run.title()
    );
    output::line(format!("Stack {stack} runs {noun} {}.", run.title()))
}

/// Prints the output of a run on stderr until the run has ended, and returns it.
async fn print_output(client: &Client, stack: &str, number: u64) -> Result<SourceRun> {
    let (mut offset, mut holder) = (0, None);
    loop {
        let run = one(client, stack)
            .await?
            .source
            .runs
            .into_iter()
            .find(|run| run.number == number);
        let run = run.with_context(|| {
            message!("stack {stack} has no run {number}"; "{command} lists them" => stack_source(Some(stack)))
        })?;
        // A new leader repeats the run.
        if std::mem::replace(&mut holder, run.manager)
            .is_some_and(|former| Some(former) != run.manager)
        {
            offset = 0;
        }
        let request = SourceOutputRequest {
            stack: stack.into(),
            run: number,
            offset,
        };
        let (data, has_ended) = match client.control().read_source_output(request).await {
            Err(_) if run.result == RunResult::Running => (bytes::Bytes::new(), false),
            reply => (reply?.into_inner().data, run.result != RunResult::Running),
        };
        std::io::stderr().write_all(&data)?;
        offset += data.len() as u64;
        match (data.is_empty(), has_ended) {
            (true, true) if offset == 0 && !run.reason.is_empty() => {
                bail!(run.reason)
            }
            (true, true) => return Ok(run),
            (true, false) => tokio::time::sleep(POLL).await,
            (false, _) => {}
        }
    }
}
