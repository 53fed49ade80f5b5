//! `stack clone`: chooses the release and the data of a user's copy.

use super::close::short;
use super::plan::{self, Draft, Origin};
use crate::control::repositories::point_in_time;
use crate::control::{Change, Control, actor, deploy, lookup};
use crate::leader::repositories::able_node;
use crate::refusal::Refusal;
use api::model::{
    Availability, CopyState, Message, NodeId, ReleaseData, Route, StackSpec, Timestamp, data_title,
};
use api::proto::{CloneStackRequest, DeployStackReply};
use api::state::State;
use api::text::{few, format_timestamp};
use api::{convert, message, warning};
use scheduler::releases::restore_point::running_at;
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::{observe, rehearsals::backup_options};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

const LIFETIME_MS_MAX: u64 = 366 * 24 * 3_600_000;

pub async fn create(
    control: &Control,
    request: CloneStackRequest,
) -> Result<DeployStackReply, Status> {
    let state = control.read(State::clone).await?;
    let (draft, mut notes) = draft(&state, &request, rpc::now())?;
    let specs = Vec::from_iter(
        draft
            .closed
            .stack
            .services
            .values()
            .map(|service| &service.spec),
    );
    deploy::check_route_ports(control, &specs, Some(&request.name)).await?;
    let (mut origins, mut sizes) = (Vec::new(), BTreeMap::<NodeId, u64>::new());
    for name in BTreeSet::from_iter(draft.clone.volumes.iter().map(|volume| &volume.source)) {
        let (saved, bytes) = match request.at {
            Some(at) => point_in_time::of_volume(control, &state, name, at)
                .await?
                .unzip(),
            None => (None, None),
        };
        let number_at = |at| running_at(&state, &request.source, at).map(|release| release.number);
        if let Some(number) = saved
            .as_ref()
            .and_then(|data| number_at(data.taken_at))
            .filter(|number| Some(*number) != number_at(draft.clone.data_at))
        {
            notes.push(warning!("the backup of {} is from release {number}, and a copy runs no migration", data_title(name); "deploy onto the copy to run it"));
        }
        if let Some(origin) = origin(&state, name, (request.at, saved), &mut notes)? {
            *sizes.entry(origin.node).or_default() += bytes.unwrap_or(0);
            origins.push(origin);
        }
    }
    if let Some(at) = request.at.filter(|_| {
        !origins.is_empty() && origins.iter().all(|origin| origin.data.snapshot.is_empty())
    }) {
        return Err(Refusal::first(message!(
            "no volume of stack {} has a backup from before {} that can be restored", request.source, format_timestamp(at);
            "leave --at out, or see {command}" => volume_snapshots(None)
        )).into());
    }
    // A node measures present files itself, before it copies any.
    for (node, bytes) in sizes {
        super::room::check(control, &*able_node(&state, node)?, bytes, 0).await?;
    }
    let begun = control.change_stack(&request.name, |state, at| {
        let user = actor::text(state, &control.principal).unwrap_or_default();
        let (ops, answer) = draft.begin(state, &origins, user, at, rand::random)?;
        Ok(Change { ops, answer })
    });
    let mut reply = DeployStackReply {
        urls: begun.await?,
        ..DeployStackReply::default()
    };
    reply.add_remarks(notes);
    reply.add_remarks(deploy::route_notes(
        &control.read_own(State::clone),
        &Vec::from_iter(specs.iter().flat_map(|spec| &spec.routes)),
    ));
    Ok(reply)
}

/// Returns the copy without its data, and remarks on its differences from the source.
pub(super) fn draft(
    state: &State,
    request: &CloneStackRequest,
    now: Timestamp,
) -> Result<(Draft, Vec<Message>), Refusal> {
    let (source, name) = (request.source.as_str(), request.name.as_str());
    plan::check_level(state)?;
    lookup::stack(state, source)?;
    super::check_name(state, name)?;
    if !(1..=LIFETIME_MS_MAX).contains(&request.lifetime_ms) {
        return Err(Refusal::invalid(
            message!("a copy expires within a year"; "give --expires a duration such as 12h or 30d"),
        ));
    }
    let release = request.at.map(|at| {
        running_at(state, source, Timestamp(at)).ok_or_else(|| {
            Refusal::first(message!("stack {source} keeps no release that ran at {}", format_timestamp(at); "choose a later time from {command}" => stack_history(source)))
        })
    });
    let release = release.transpose()?;
    let file = plan::as_file(state, source, release);
    let mut clone = super::new(
        convert::copy_id(&request.id)?,
        source,
        now,
        request.lifetime_ms,
    );
    clone.data_at = request.at.map_or(now, Timestamp);
    clone.route = request.route.clone().map(Route::try_from).transpose()?;
    let known = BTreeSet::from_iter(
        file.services
            .keys()
            .chain(
                state
                    .services_of_stack(source)
                    .map(|service| &service.spec.name),
            )
            .map(|name| short(source, name)),
    );
    for wanted in &request.without {
        let found = known
            .get(wanted.as_str())
            .or(known.get(short(source, wanted)));
        let unknown = || {
            Refusal::not_found(format!(
                "stack {source} has no service {wanted:?}, but {}",
                few(known.iter().copied())
            ))
        };
        clone.without.push((*found.ok_or_else(unknown)?).into());
    }
    let draft = Draft::new(state, name, clone, &file)?;
    let refused = draft.closed.refused.iter().map(|(service, reason)| {
        message!("service {source}_{service} {reason}, so its copy would not be harmless"; "leave it out with --without {service}")
    });
    if !draft.closed.refused.is_empty() {
        return Err(Refusal::first(Message::list(refused)));
    }
    if draft.closed.stack.services.is_empty() {
        return Err(Refusal::first(format!(
            "the copy of stack {source} would have no service, since jobs are left out"
        )));
    }
    check_route(state, &draft)?;
    let mut notes = Vec::from_iter(release.map(|release| {
        message!(
            "The copy runs release {} of stack {source}.",
            release.number
        )
    }));
    notes.extend(differences(state, &file, &draft));
    Ok((draft, notes))
}

fn check_route(state: &State, draft: &Draft) -> Result<(), Refusal> {
    let Some(route) = &draft.clone.route else {
        return Ok(());
    };
    let admits_all =
        route.allow.is_empty() || route.allow.iter().any(|subnet| subnet.ends_with("/0"));
    Err(Refusal::first(
        if admits_all && route.basic_auth.is_none() {
            message!("--host would show the real data to everyone"; "add --allow with your own address, or --basic-auth with a secret")
        } else if state.routes().any(|(other, _)| other.host == route.host) {
            message!("host {} has a route already", route.host; "give --host another name")
        } else if draft
            .closed
            .stack
            .services
            .values()
            .all(|service| service.spec.routes.is_empty())
        {
            message!("no copied service has a route or a published port to which --host could lead"; "leave --host out")
        } else {
            return Ok(());
        },
    ))
}

fn differences(state: &State, file: &StackSpec, draft: &Draft) -> Vec<Message> {
    let (source, copy, mut notes) = (&file.name, &draft.closed.stack, Vec::new());
    let jobs = Vec::from_iter(
        state
            .services_of_stack(source)
            .filter(|service| service.spec.job)
            .map(|service| service.spec.name.as_str()),
    );
    notes.extend((!jobs.is_empty()).then(|| message!("Jobs are left out: {}.", few(jobs))));
    for (name, old) in &file.services {
        let Some(new) = copy
            .services
            .get(&format!("{}_{}", copy.name, short(source, name)))
        else {
            continue;
        };
        let own = &new.spec.name;
        notes.extend(
            (new.spec.mode != old.spec.mode)
                .then(|| message!("Service {own} has one replica, beside its data.")),
        );
        let is_shared = |network: &&String| {
            state
                .network_by_name(network)
                .is_some_and(|network| network.spec.stack.as_ref() != Some(source))
        };
        notes.extend(old.networks.keys().filter(is_shared).map(|network| {
            message!("Service {own} can't reach the other stacks on network {network}.")
        }));
        let tasks = state
            .service_by_name(name)
            .into_iter()
            .flat_map(|service| state.tasks_of_service(service.id));
        for path in BTreeSet::from_iter(
            tasks
                .filter(|task| task.is_running())
                .flat_map(|task| &task.status.slot_data),
        ) {
            notes.push(match new.spec.template.container.mounts.iter().any(|mount| mount.target == *path && mount.read_only) {
                true => message!("Service {own} can only read {path}."),
                false => warning!("service {own} starts without the files at {path}, because {name} has them in an anonymous volume"; "give that volume a name"),
            });
        }
    }
    notes
}

/// Returns the source of a volume's files: the backup of the wanted time, or else the present ones. `None` if it has neither.
fn origin(
    state: &State,
    name: &str,
    (at, saved): (Option<i64>, Option<ReleaseData>),
    notes: &mut Vec<Message>,
) -> Result<Option<Origin>, Refusal> {
    let (observed, title) = (observe(state), data_title(name));
    let volume = observed.volumes.get(name);
    let copies = volume
        .map(|volume| current_copies(&observed, volume))
        .unwrap_or_default();
    let home = copies
        .iter()
        .min_by_key(|(name, _)| name)
        .map(|(_, copy)| *copy);
    if let Some(data) = saved {
        notes.push(message!(
            "The copy of {title} has its data of {}.",
            format_timestamp(data.taken_at.0)
        ));
        let able = state
            .nodes()
            .keys()
            .filter_map(|id| able_node(state, *id).ok());
        let suits = |node: &api::model::Node| {
            observed
                .demand
                .services(name)
                .iter()
                .all(|service| scheduler::meets_constraints(node, service))
        };
        let best = able.max_by_key(|node| {
            (
                node.spec.availability == Availability::Active,
                home.is_some_and(|home| home.node == node.id),
                suits(node),
                node.spec.role,
            )
        });
        return Ok(best.map(|node| Origin {
            data,
            node: node.id,
        }));
    }
    let Some((volume, home)) = volume.zip(home) else {
        notes.push(warning!("{title} has no data, so its copy starts empty"));
        return Ok(None);
    };
    let node = &home.hostname;
    if volume.moving().is_some() || volume.restoring().is_some() {
        return Err(Refusal::first(
            message!("{title} is being moved or restored"; "try again afterwards"),
        ));
    }
    if home.state == CopyState::Missing || able_node(state, home.node).is_err() {
        let cause = message!("the files of {title} on node {node} are out of reach");
        let has_backup = at.is_none() && volume.backups.iter().any(|record| record.last.is_some());
        return Err(Refusal::first(cause.and(match has_backup {
            true => api::advice!("copy a backup with --at and a time from {command}" => volume_snapshots(Some(name))),
            false => api::advice!("leave its services out with --without"),
        })));
    }
    if able_node(state, home.node)?.spec.availability != Availability::Active {
        return Err(Refusal::first(
            message!("{title} is on node {node}, which is paused or drained and would not run the copy"; "run {command}" => node_activate(node)),
        ));
    }
    let options = backup_options(state, name);
    if at.is_none() && options.is_some_and(|options| options.stop || !options.before.is_empty()) {
        notes.push(warning!("{title} is copied as after a power loss, without stop and before of its x-backup"; "to copy its last backup instead, add --at 1s"));
    }
    notes.extend(at.map(|_| warning!("{title} has no backup of that time that can be restored, so the copy gets its present files")));
    notes.extend((copies.len() > 1).then(|| {
        warning!(
            "{title} has other files on each of {} nodes, and the copy gets those of {node}",
            copies.len()
        )
    }));
    Ok(Some(Origin {
        data: ReleaseData {
            volume: name.into(),
            taken_at: rpc::now(),
            ..ReleaseData::default()
        },
        node: home.node,
    }))
}
