//! Stacks: list, deploy, remove.

use super::deploy_images::Resolved;
use super::{Change, Control, actor, clones, releases, sources};
use api::model::{
    DeployInputs, LEVEL_0_4, LEVEL_0_5, RemovedStack, SourceRun, StackSource, StackSpec,
};
use api::proto::{
    DeployStackReply, DeployStackRequest, ListStacksReply, ListStacksRequest, RemoveStackReply,
    RemoveStackRequest, StackRow,
};
use api::state::{Op, State};
use api::wire::Marked;
use planner::deploy;
use planner::refusal::Refusal;
use planner::sources::{handover, uploads};
use planner::stacks::{check_client_level, removal};
use rpc::auth::{User, Via};
use rpc::{blocking, now};
use std::collections::BTreeSet;
use tonic::Status;

/// Number of services above which planning runs as blocking work: thousands take seconds.
const SMALL: usize = 50;

pub async fn list(control: &Control, _: ListStacksRequest) -> Result<ListStacksReply, Status> {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    control
        .read(|state| {
            let rows = state.stacks().values().map(|stack| StackRow {
                stack: Some((&**stack).into()),
                services: count(state.services_of_stack(&stack.name).count()),
                networks: count(deploy::networks_of_stack(state, &stack.name).count()),
            });
            ListStacksReply {
                stacks: rows.collect(),
                clones: clones::rows(control, state),
            }
        })
        .await
}

/// Reads the stack of a deploy, closes it if it is a copy, and expands its `x-backup-all`.
fn admit(control: &Control, spec: api::proto::StackSpec) -> Result<StackSpec, Refusal> {
    let spec = StackSpec::try_from(spec)?;
    let (mut spec, remark) = control.read_own(|state| planner::clone::admit(state, spec))?;
    control.read_own(|state| deploy::backup_all::expand(state, &mut spec))?;
    control.remarks().extend(remark);
    Ok(spec)
}

pub async fn deploy(
    control: &Control,
    mut request: DeployStackRequest,
) -> Result<DeployStackReply, Status> {
    if let Some(spec) = request.dry_run.take() {
        let spec = admit(control, spec)?;
        check_ports(control, &spec).await?;
        super::external_volumes::check(control, &spec).await?;
        let images = Resolved::new(control, &spec, &request.pull, &request.built).await?;
        let site = crate::leader::site::measure_for_plan(control, &spec.name).await;
        let specs: Vec<_> = spec.deployed_specs().collect();
        let control = &control.with_other_writers(&specs).await;
        let author = deploy::Author {
            folder: request.folder.clone(),
            inputs: deploy_inputs(&request)?,
            ..deploy::Author::default()
        };
        let plan = |state: &State| {
            check_client_level(state, &spec, request.level)?;
            let pinned = images.pinned(state);
            let (mut ops, mut reply) = deploy::dry_run(
                state,
                &pinned,
                &author,
                request.show_values,
                &site,
                now(),
                rand::random,
            )?;
            ops.extend(planner::clone::adopt(state, &pinned)?);
            reply.question = control.preview(state, ops)?;
            images.annotate(state, &pinned, &mut reply);
            Ok::<_, Refusal>(reply)
        };
        let look = |state: &State| match spec.services.len() {
            ..=SMALL => plan(state),
            _ => blocking(|| plan(state)),
        };
        return Ok(for_level(
            control,
            request.level,
            control.read(look).await??,
        ));
    }
    let spec = request
        .spec
        .take()
        .ok_or_else(|| Status::invalid_argument("the request has no stack"))?;
    let spec = admit(control, spec)?;
    if request.source_run == 0 {
        return apply(control, &request, &spec, &BTreeSet::new()).await;
    }
    let specs: Vec<_> = spec
        .services
        .values()
        .map(|service| &service.spec)
        .collect();
    let with_options = sources::volumes_with_options(control, &specs).await;
    // Read before the attempt, because the other stack may give way right after the refusal.
    let awaited = control.read_own(|state| handover::awaited(state, &spec));
    let result = apply(control, &request, &spec, &with_options).await;
    if result.is_err() && !awaited.is_empty() {
        let note = |state: &State, source: &mut StackSource, _| {
            let run = source
                .runs
                .iter_mut()
                .find(|run| run.number == request.source_run);
            if let Some(run) = run.filter(|_| state.level() >= LEVEL_0_5) {
                run.awaited.clone_from(&awaited);
            }
        };
        control.update_record(&spec.name, note).await?;
    }
    result
}

/// Deploys the stack of a user or of a commit. `with_options` are the volumes that have driver options.
async fn apply(
    control: &Control,
    request: &DeployStackRequest,
    spec: &StackSpec,
    with_options: &BTreeSet<String>,
) -> Result<DeployStackReply, Status> {
    let run = |state: &State| match request.source_run {
        0 => Ok(None),
        number => planner::sources::admission::admit(state, spec, number, with_options)
            .cloned()
            .map(Some),
    };
    // Before any image is looked up.
    let admitted = control.read_own(run)?;
    // The leader's own client sends an upload's stack. The history and the events name the token instead.
    let mut principal = control.principal.clone();
    if let Some(upload) = admitted.filter(SourceRun::is_upload) {
        principal.user = User::Account(upload.author);
        principal.via = Via::Token;
    }
    check_ports(control, spec).await?;
    super::external_volumes::check(control, spec).await?;
    let images = match request.source_run {
        0 => Resolved::new(control, spec, &request.pull, &[]).await?,
        _ => Resolved::of_commit(control, spec, &request.pull).await?,
    };
    let site = crate::leader::site::measure_before(control, &spec.name).await;
    let commit_of = (request.source_run != 0).then(|| spec.name.clone());
    let inputs = &request.source_inputs;
    let digest = commit_of.as_ref().map(|stack| {
        blocking(|| {
            crate::sources::output::digest(&control.sources, stack, request.source_run, inputs)
        })
    });
    let specs: Vec<_> = spec.deployed_specs().collect();
    let mut deployer = control.with_other_writers(&specs).await;
    deployer.principal = principal.clone();
    deployer.consent.commit_of = commit_of;
    let reply = deployer
        .change_stack(&spec.name, |state, at| {
            check_client_level(state, spec, request.level)?;
            let pinned = images.pinned(state);
            let mut author = deploy::Author {
                commit: String::new(),
                folder: request.folder.clone(),
                inputs: deploy_inputs(request)?,
                user: actor::text(state, &principal).unwrap_or_default(),
                message: request.message.clone(),
                notices: request.notices.clone(),
                site: Some(site.clone()),
                is_automatic: false,
            };
            if let Some(run) = run(state)? {
                if !run.is_upload() {
                    author.user = format!("{} (Git)", run.author);
                }
                author.message = format!("{:.8} {}", run.commit, run.subject)
                    .trim_end()
                    .to_owned();
                author.commit = run.commit;
            }
            let plan = || deploy::plan(state, &pinned, &author, at, rand::random);
            let (mut ops, mut answer) = match spec.services.len() {
                ..=SMALL => plan(),
                _ => blocking(plan),
            }?;
            ops.extend(planner::clone::adopt(state, &pinned)?);
            images.annotate(state, &pinned, &mut answer);
            // From here on the run stays with its commit, whatever the branch has when a new leader takes it up.
            if let Some((number, digest)) = answer.release.zip(digest.clone()) {
                let mut source = planner::sources::admission::find(state, &spec.name)?.clone();
                if let Some(run) = source.runs.first_mut() {
                    (run.release, run.inputs, run.digest) = (number, inputs.clone(), digest);
                }
                ops.push(state.put_record(&spec.name, source));
            }
            Ok(Change { ops, answer })
        })
        .await?;
    releases::await_switch(control, request.level, &spec.name, reply.release).await?;
    Ok(for_level(control, request.level, reply))
}

fn deploy_inputs(request: &DeployStackRequest) -> Result<Option<DeployInputs>, Refusal> {
    let inputs = request.inputs.clone().map(DeployInputs::try_from);
    Ok(inputs.transpose()?)
}

/// Moves the remarks of a deploy into its reply for a client that doesn't read them elsewhere.
fn for_level(control: &Control, level: u32, mut reply: DeployStackReply) -> DeployStackReply {
    if level < LEVEL_0_4 {
        let remarks = std::mem::take(&mut *control.remarks());
        reply.notes.splice(..0, remarks.wire_text());
        reply.notes_marks.splice(..0, remarks.wire_marks());
    }
    reply
}

async fn check_ports(control: &Control, stack: &StackSpec) -> Result<(), Refusal> {
    let specs: Vec<_> = stack.deployed_specs().collect();
    super::route_ports::check_route_ports(control, &specs, Some(&stack.name)).await
}

/// Removes the stack at once. Its services stay hidden until their last task has ended, so that the containers still
/// reach each other by name while they stop. Its networks, secrets and configs follow.
pub async fn remove(
    control: &Control,
    request: RemoveStackRequest,
) -> Result<RemoveStackReply, Status> {
    control
        .change_stack(&request.stack, |state, now| {
            let (mut ops, answer) = removal(state, &request.stack)?;
            control
                .remarks()
                .extend(uploads::remaining_tokens(state, &request.stack));
            control
                .remarks()
                .extend(planner::clone::on_removal(state, &request, &mut ops, now));
            if let Some(kept) = deploy::removed_stack::keep(state, &request.stack, now) {
                ops.push(kept);
                control.remarks().extend([api::message!(
                    "The releases of stack {} are kept for two days.", request.stack;
                    "To bring it back: {command}" => stack_rollback(&request.stack)
                )]);
            } else if state.record::<RemovedStack>(&request.stack).is_some() {
                // A rollback must not bring back an earlier stack of this name.
                ops.push(Op::remove_record::<RemovedStack>(&request.stack));
            }
            Ok(Change { ops, answer })
        })
        .await
        .inspect(|_| sources::collect(control))
}
