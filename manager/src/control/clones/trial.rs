//! Judges the services of a rehearsal: they keep running, serve the ports of the source's routes, and pass each `check`.

use crate::leader::route_trials::try_all;
use crate::leader::{Leader, address};
use api::message;
use api::model::{
    BackupOptions, BackupProof, FailureCause, Message, ReleaseResult, ServiceStage, StackClone,
    Task, data_title,
};
use api::proto::agent_client::AgentClient;
use api::proto::exec_input::Input;
use api::proto::exec_output::Output;
use api::proto::{ExecInput, ExecStart};
use api::state::State;
use api::text::{end_of, few, inert};
use futures_util::{StreamExt, stream};
use planner::clone::close::{data_names, short};
use planner::lookup;
use scheduler::releases::progress;
use scheduler::volumes::SlotRef;
use scheduler::volumes::rehearsals::{Verdict, backup_options, writer};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Time for which all tasks have to run. Without a health check, a database is ready before it has read its files.
const STABLE_MS: u64 = 10_000;
/// Time for which a failed check is repeated, for the same reason.
const CHECK_PATIENCE: Duration = Duration::from_secs(20);
/// Number of restarts after which a service has failed, although it runs in between.
const RESTARTS_MAX: u32 = 3;
const POLL: Duration = Duration::from_secs(1);

/// Returns the result of each rehearsed volume. The caller limits the time.
pub async fn run(leader: &Leader, name: &str, clone: &StackClone) -> Vec<(String, Verdict)> {
    let mut restarts = None;
    let state = loop {
        let state = leader.read_own(State::clone);
        match services(leader, &state, (name, clone), &mut restarts).await {
            Ok(true) => break state,
            Ok(false) => sleep(POLL).await,
            Err(verdict) => return planner::clone::job::for_all(clone, &verdict),
        }
    };
    let node = clone
        .node
        .and_then(|id| state.nodes().get(&id))
        .map(|node| lookup::name(node))
        .unwrap_or_default();
    let mut verdicts = Vec::new();
    for source in &clone.rehearsed {
        let options = backup_options(&state, source);
        let (start, mut result) = (Instant::now(), Ok(()));
        while let Some(options) =
            options.filter(|options| !options.check.is_empty() && start.elapsed() < CHECK_PATIENCE)
        {
            result = match runner(&state, (name, clone), source, options) {
                Some(task) => check(leader, &state, task, options).await,
                None => Err(Verdict::Skipped(
                    message!("the service of its check doesn't run in the copy"; "name another service in x-backup"),
                )),
            };
            if result.is_ok() {
                break;
            }
            sleep(2 * POLL).await;
        }
        let proof = BackupProof {
            at: rpc::now(),
            restore_ms: clone.restore_ms.unwrap_or(0),
            node: node.clone(),
        };
        verdicts.push((
            source.clone(),
            result.err().unwrap_or(Verdict::Proven(proof)),
        ));
    }
    verdicts
}

/// Returns true once the services work. `baseline` is the number of restarts before their release had succeeded.
async fn services(
    leader: &Leader,
    state: &State,
    (name, clone): (&str, &StackClone),
    baseline: &mut Option<u32>,
) -> Result<bool, Verdict> {
    let (now, Some(release)) = (rpc::now(), state.applied_releases(name).next()) else {
        return Ok(false);
    };
    let tasks = || {
        state
            .services_of_stack(name)
            .flat_map(|service| state.tasks_of_service(service.id))
    };
    let worst = state
        .services_of_stack(name)
        .map(|service| progress(state, service, now))
        .max_by_key(|progress| progress.stage)
        .unwrap_or_default();
    let restarts = tasks().map(|task| task.restarts).max().unwrap_or(0);
    match release.result {
        ReleaseResult::Deploying => return Ok(false),
        ReleaseResult::Failed => return Err(failure(clone, release.cause, &release.reason)),
        _ if worst.stage == ServiceStage::Failed
            || restarts > *baseline.get_or_insert(restarts) + RESTARTS_MAX
                && !worst.cause.is_none() =>
        {
            return Err(failure(clone, worst.cause, &worst.text));
        }
        _ if worst.stage != ServiceStage::Works
            || tasks().any(|task| {
                task.is_running() && now.0.abs_diff(task.meta.updated_at.0) < STABLE_MS
            }) =>
        {
            return Ok(false);
        }
        _ => {}
    }
    let ran = planner::timeline::ran_at(state, &clone.source, clone.data_at);
    let originals = ran.iter().flat_map(|release| &release.services);
    let pairs = originals.filter_map(|spec| {
        Some((
            state.service_by_name(&format!("{name}_{}", short(&clone.source, &spec.name)))?,
            spec,
        ))
    });
    let routes = Vec::from_iter(pairs.flat_map(|(own, spec)| {
        spec.served_routes()
            .map(|route| (own.as_ref(), &own.spec.template, route))
    }));
    for (trial, (_, template, route)) in try_all(leader, state, &routes).await.iter().zip(&routes) {
        match &trial.closed {
            Some(closed) if trial.ready_ms >= template.start_time_ms() => {
                return Err(failure(
                    clone,
                    FailureCause::Route,
                    &message!(
                        "route {} wouldn't answer: task {} {}",
                        route.url(),
                        trial.task,
                        closed.text()
                    ),
                ));
            }
            None if trial.untried.is_empty() => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// Returns the result of a service's failure, with the parts of the source that the copy lacks.
fn failure(clone: &StackClone, cause: FailureCause, reason: &Message) -> Verdict {
    // The cures concern the copy, which is gone when a user reads them.
    let reason = reason.cause();
    if matches!(
        cause,
        FailureCause::NoNode | FailureCause::Image | FailureCause::Rejected
    ) {
        return Verdict::Skipped(reason.into());
    }
    let empty = clone
        .volumes
        .iter()
        .filter(|volume| volume.copy.is_none())
        .map(|volume| format!("a backup of {}", data_title(&volume.source)));
    let lacking =
        Vec::from_iter(empty.chain(clone.without.iter().map(|name| format!("service {name}"))));
    let lacks = if lacking.is_empty() {
        String::new()
    } else {
        format!(
            ". The copy lacked {}",
            few(lacking.iter().map(String::as_str))
        )
    };
    Verdict::Failed(message!(
        "a service doesn't work on the restored data, in a copy that can't reach the internet: {reason}{lacks}"
    ))
}

/// Returns the task that runs the check of one of the source's volumes.
fn runner<'a>(
    state: &'a State,
    (name, clone): (&'a str, &StackClone),
    source: &str,
    options: &BackupOptions,
) -> Option<&'a Task> {
    let volume = &clone
        .volumes
        .iter()
        .find(|volume| volume.source == source)?
        .name;
    let specs = || state.services_of_stack(name).map(|service| &service.spec);
    let service = match options.service.as_str() {
        "" => writer(specs(), volume, "")
            .map(|(spec, ..)| spec)
            .or_else(|| specs().find(|spec| data_names(spec).any(|own| own == *volume)))?
            .name
            .clone(),
        named => format!("{name}_{}", short(&clone.source, named)),
    };
    let ready = state
        .tasks_of_service(state.service_by_name(&service)?.id)
        .map(AsRef::as_ref)
        .filter(|task| state.is_ready(task));
    ready.max_by_key(|task| {
        SlotRef::of_task(state, task)
            .is_some_and(|slot| slot.data().any(|data| data.name == *volume))
    })
}

async fn check(
    leader: &Leader,
    state: &State,
    task: &Task,
    options: &BackupOptions,
) -> Result<(), Verdict> {
    let run = async {
        let node = task
            .node
            .and_then(|id| state.nodes().get(&id))
            .ok_or_else(|| tonic::Status::aborted("its node was removed"))?;
        let start = ExecStart {
            target: task.id.to_string(),
            args: options.check.clone(),
            ..ExecStart::default()
        };
        let input = [Input::Start(start), Input::StdinEnd(true)]
            .map(|input| ExecInput { input: Some(input) });
        let mut client = AgentClient::new(leader.local.dialer.unshared(&address(node), node.id));
        let (mut output, mut text) = (
            client
                .exec(stream::iter(input).chain(stream::pending()))
                .await?
                .into_inner(),
            String::new(),
        );
        loop {
            match output.message().await?.and_then(|message| message.output) {
                Some(Output::Stdout(bytes) | Output::Stderr(bytes)) => {
                    text = end_of(&(text + &String::from_utf8_lossy(&bytes)), 300)
                }
                Some(Output::ExitCode(code)) => {
                    return Ok((code, inert(text.replace(char::is_control, " ").trim())));
                }
                None => return Err(tonic::Status::aborted("its task has ended")),
            }
        }
    };
    Err(match timeout(options.command_time(), run).await {
        Ok(Ok((0, _))) => return Ok(()),
        Ok(Ok((code, text))) => Verdict::Failed(message!(
            "its check has ended with exit code {code}{}{text}",
            if text.is_empty() { "" } else { ": " }
        )),
        Ok(Err(status)) => {
            Verdict::Skipped(message!("its check can't run: {}", inert(status.message())))
        }
        Err(_) => Verdict::Failed(
            message!("its check has not ended within {:?}", options.command_time(); "raise timeout in x-backup"),
        ),
    })
}
