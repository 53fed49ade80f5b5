//! Polls the sources of stacks, and deploys their commits.
//!
//! A [`Poll`] that finds work stores a run, and no poll is due until its [`Deploy`] has stored the result. A new leader
//! repeats the run, or waits for its release if it has one.

use super::{Cause, Due, Failure, History, Next, Outcome, Rules, Work};
use crate::leader::Leader;
use crate::sources::git::Git;
use crate::sources::output::{self, Run};
use crate::sources::{limits, plan, program};
use api::model::{RecordKind, RunCause, RunResult, SourceRun, StackSource, Timestamp};
use api::proto::CheckoutOrder;
use api::state::{Event, State};
use prost::Message;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const POLLS_MAX: usize = 8;
const DEPLOYS_MAX: usize = 2;
/// Longest wait after a poll has failed, and the wait after a fetch has.
const RETRY_MS: u64 = 30_000;
const FETCH_RETRY_MS: u64 = 5_000;
const FETCHES_MAX: u32 = 3;
/// Longest time of the program that builds and deploys. It limits each of these steps itself.
const DEPLOY_TIMEOUT: Duration = Duration::from_secs(7_200);
const REASON_BYTES_MAX: u64 = 8 << 10;

fn is_of_source(event: &Event) -> bool {
    matches!(event, Event::Record(key, ..) if key.kind == RecordKind::StackSource)
}

fn source<'a>(state: &'a State, stack: &str) -> Result<&'a StackSource, Failure> {
    Ok(state.record(stack).ok_or_else(Failure::outdated)?.content)
}

/// The polls of a source since this request. A further request starts another job at once.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Poll {
    stack: String,
    requested: u64,
    interval_ms: u64,
}

impl Rules for Poll {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let mut idle = Vec::from_iter(
            state
                .records::<StackSource>()
                .filter(|it| !it.content.is_paused && it.content.running().is_none()),
        );
        idle.sort_by_key(|it| it.content.requested == it.content.answered);
        Due::new(idle.iter().map(|it| Self {
            stack: it.name.into(),
            requested: it.content.requested,
            interval_ms: it.content.settings.interval_ms,
        }))
    }

    fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(match outcome {
            Ok(()) => self.interval_ms,
            Err(_) => self.interval_ms.min(RETRY_MS),
        })
    }

    fn has_room(&self, running: usize) -> bool {
        running < POLLS_MAX
    }
}

impl Work for Poll {
    fn matters(event: &Event, _: bool) -> bool {
        is_of_source(event)
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let source = source(&state, &self.stack)?.clone();
        drop(state);
        let head = async { Git::new(&self.stack, &source)?.head().await }.await;
        let note = |state: &State, stored: &mut StackSource, now| {
            if stored.requested == self.requested {
                plan::polled(state, &self.stack, stored, self.requested, &head, now);
            }
        };
        leader.update_record(&self.stack, note).await?;
        head.map(drop)
            .map_err(|text| Failure::new(Cause::Other, text))
    }
}

/// The run of a stack with this number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deploy(String, u64);

impl Rules for Deploy {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let running = state
            .records::<StackSource>()
            .filter_map(|it| Some((it.content.running()?, it.name)));
        let mut running = Vec::from_iter(running);
        running.sort_by_key(|(run, _)| run.at);
        Due::new(
            running
                .iter()
                .map(|(run, stack)| Self((*stack).into(), run.number)),
        )
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(FETCH_RETRY_MS)
    }

    fn has_room(&self, running: usize) -> bool {
        running < DEPLOYS_MAX
    }
}

impl Work for Deploy {
    fn matters(event: &Event, _: bool) -> bool {
        is_of_source(event)
    }

    async fn perform(&self, leader: &Leader, state: State, history: History) -> Outcome {
        let Self(stack, number) = self;
        let files = rpc::blocking(|| {
            output::collect(&leader.sources, &state);
            Run::begin(&leader.sources, stack, *number)
        });
        let files = match files {
            Ok(files) => files,
            Err(error) => {
                return self
                    .end(
                        leader,
                        Err(format!("the leader can't write the checkout: {error}")),
                    )
                    .await;
            }
        };
        let (source, me) = (source(&state, stack)?, leader.local.id);
        let git = Git::new(stack, source).map_err(|text| Failure::new(Cause::Other, text))?;
        let commit = match git.fetch(&files.checkout).await {
            Ok(commit) => commit,
            Err(text) if history.attempts + 1 < FETCHES_MAX => {
                return Err(Failure::new(Cause::Other, text));
            }
            Err(text) => return self.end(leader, Err(text)).await,
        };
        let mut run = source.running().ok_or_else(Failure::outdated)?.clone();
        (run.commit, run.author, run.subject) = (commit.id, commit.author, commit.subject);
        (run.manager, run.builder) = (Some(me), Some(plan::builder(&state, source, me, false)));
        files.write(format!("Commit {}\n", run.title()).as_bytes());
        self.update(leader, |stored| stored.clone_from(&run))
            .await?;
        let result = match git.check_out(&files.checkout).await {
            Ok(()) => deploy(leader, &state, stack, source, &run, &files).await,
            failed => failed,
        };
        if let Err(reason) = &result {
            files.write(format!("error: {}\n", reason.trim()).as_bytes());
        }
        drop(files);
        // The program fails when its daemon stops, and the commit is not to blame.
        match leader.stop.is_cancelled() {
            true => Err(Failure::outdated()),
            false => {
                self.end(
                    leader,
                    result.map_err(|it| plan::without_values(it, source)),
                )
                .await
            }
        }
    }
}

impl Deploy {
    async fn update(&self, leader: &Leader, edit: impl Fn(&mut SourceRun)) -> Outcome {
        let edit = |_: &State, source: &mut StackSource, _| {
            source
                .runs
                .iter_mut()
                .filter(|run| run.number == self.1 && run.result == RunResult::Running)
                .for_each(&edit);
        };
        Ok(leader.update_record(&self.0, edit).await?)
    }

    async fn end(&self, leader: &Leader, result: Result<(), String>) -> Outcome {
        let end = |run: &mut SourceRun| {
            (run.result, run.reason) = match &result {
                Ok(()) => (RunResult::Succeeded, String::new()),
                Err(reason) => (RunResult::Failed, api::text::printable(reason.trim())),
            };
        };
        self.update(leader, end).await
    }
}

/// Returns the `clusterctl` that belongs to this daemon.
fn client() -> PathBuf {
    let beside = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name("clusterctl"));
    beside
        .filter(|path| path.exists())
        .unwrap_or_else(|| "clusterctl".into())
}

/// Runs `clusterctl deploy` in the checkout. It prints its progress on stderr, and the reason of a failure on stdout.
async fn deploy(
    leader: &Leader,
    state: &State,
    stack: &str,
    source: &StackSource,
    run: &SourceRun,
    files: &Run,
) -> Result<(), String> {
    let (settings, root) = (&source.settings, files.checkout.join(output::FILES));
    let folder = root.join(&settings.folder);
    if !folder.is_dir() {
        return Err(format!(
            "the commit has no folder {}; correct --folder with `clusterctl stack link {stack}`",
            settings.folder
        ));
    }
    let me = leader.local.id;
    let other = |id| {
        if id == me {
            String::new()
        } else {
            format!("{id}")
        }
    };
    let order = CheckoutOrder {
        run: run.number,
        root: root.to_string_lossy().into_owned(),
        allows_power: settings.allows_power(),
        variables: Some((&source.secrets.variables).into()),
        logins: Some((&source.secrets.logins).into()),
        builder: other(run.builder.unwrap_or(me)),
        building_manager: other(plan::builder(state, source, me, true)),
        rebuilds: plan::rebuilds(state, stack, run),
        allow_command: limits::allow_command(stack, settings.allowed.iter()),
        is_closed: source.is_closed,
        given_images: (settings.allowed.iter())
            .filter_map(|it| it.strip_prefix("image:").map(Into::into))
            .collect(),
        is_released: plan::is_released(state, stack, run),
        foreign_images: limits::foreign_images(state, stack, source)
            .into_iter()
            .map(Into::into)
            .collect(),
    };
    let mut command = program::command(client(), support::child::User::Same);
    command.current_dir(folder).stdin(Stdio::piped());
    command
        .arg(format!("--host=unix://{}", leader.socket.display()))
        .args(["deploy", "--checkout"]);
    command.args(
        settings
            .files
            .iter()
            .map(|file| format!("--compose-file={file}")),
    );
    command.args(
        settings
            .profiles
            .iter()
            .map(|profile| format!("--profile={profile}")),
    );
    command
        .args((run.cause == RunCause::Schedule).then_some("--pull"))
        .args(["--", stack]);
    let mut group = program::start(&mut command)?;
    let (input, out, progress) = (
        group.0.stdin.take(),
        group.0.stdout.take(),
        group.0.stderr.take(),
    );
    let ended = tokio::time::timeout(DEPLOY_TIMEOUT, async {
        let (mut input, progress) = input.zip(progress)?;
        input.write_all(&order.encode_to_vec()).await.ok()?;
        drop(input);
        let (reason, ()) =
            tokio::join!(program::read(out, REASON_BYTES_MAX), files.follow(progress));
        Some((group.0.wait().await.ok()?, reason))
    });
    match ended.await {
        Ok(Some((status, _))) if status.success() => Ok(()),
        Ok(Some((_, reason))) if !reason.is_empty() => Err(reason),
        Ok(_) => Err("`clusterctl deploy` has ended without a reason; check that the leader's clusterctl is of the release of its clusterd".into()),
        Err(_) => Err(format!("the deploy has not ended within {} minutes", DEPLOY_TIMEOUT.as_secs() / 60)),
    }
}
