//! Checks a user's request for a clone.

use super::close::short;
use super::plan;
use super::plan::Draft;
use crate::lookup;
use crate::refusal::Refusal;
use api::model::{Message, Route, StackSpec, Timestamp};
use api::proto::CloneStackRequest;
use api::state::State;
use api::text::few;
use api::{convert, message, warning};
use std::collections::BTreeSet;

const LIFETIME_MS_MAX: u64 = 366 * 24 * 3_600_000;

/// Returns the copy without its data, and remarks on its differences from the source.
pub fn draft(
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
    let release =
        request.at.map(|at| {
            crate::timeline::ran_at(state, source, Timestamp(at)).map_err(|refusal| {
                Refusal::first(refusal.text.and(
                    api::advice!("choose a later time from {command}" => stack_history(source)),
                ))
            })
        });
    let ran = release.transpose()?;
    let release = ran.as_ref();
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
