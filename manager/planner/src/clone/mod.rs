//! Isolated clones of stacks, for users and for restore tests. `close` makes a stack harmless, and `plan` creates its clone.

pub mod close;
pub mod job;
pub mod plan;
pub mod request;
#[cfg(test)]
mod tests;

use crate::refusal::Refusal;
use crate::validate;
use api::message;
use api::model::{
    CloneStep, ClonedVolume, CopyId, Message, RecordBody, StackClone, StackSource, StackSpec,
    Timestamp,
};
use api::proto::RemoveStackRequest;
use api::state::{Op, State};
use scheduler::volumes::rehearsals::Verdict;
use std::collections::BTreeSet;

pub fn find<'a>(state: &'a State, name: &str) -> Option<&'a StackClone> {
    state
        .record::<StackClone>(name)
        .map(|stored| stored.content)
}

pub fn new(id: CopyId, source: &str, now: Timestamp, lifetime_ms: u64) -> StackClone {
    StackClone {
        id,
        source: source.into(),
        step: CloneStep::Filling,
        data_at: now,
        expires_at: now.plus_ms(lifetime_ms),
        without: Vec::new(),
        route: None,
        volumes: Vec::new(),
        rehearsed: Vec::new(),
        node: None,
        restore_ms: None,
        is_used: false,
        failure: Message::default(),
    }
}

/// Returns the reason why a copy takes no deploy, and why its name is not free.
fn busy(state: &State, name: &str, clone: &StackClone) -> Refusal {
    Refusal::first(match (clone.step, job::obstacle(state, clone)) {
        (CloneStep::Removing, Some(reason)) => {
            message!("the former copy {name} can't be removed yet, because {reason}"; "use another name")
        }
        (CloneStep::Removing, None) => {
            message!("the former copy {name} is being removed"; "try again once no container uses its volumes")
        }
        (CloneStep::Expired, _) => message!(
            "the copy {name} has expired, and this would make an open stack in its place";
            "make a new copy with {command}," => stack_clone(&clone.source, name);
            "or free the name with {command}" => stack_rm(name)
        ),
        _ if clone.is_rehearsal() => {
            message!("stack {name} is a rehearsal, which the cluster runs by itself"; "use another name")
        }
        (CloneStep::Filling, _) => {
            message!("the copy {name} is still getting its data"; "try again later")
        }
        (CloneStep::Running, _) => {
            message!("stack {name} is a copy of {} already", clone.source; "for fresh data, first run {command}" => stack_rm(name))
        }
    })
}

fn check_name(state: &State, name: &str) -> Result<(), Refusal> {
    let mut problems = Vec::new();
    validate::stack_name(name, &mut problems);
    match find(state, name).filter(|clone| clone.step != CloneStep::Expired) {
        _ if !problems.is_empty() => Err(Refusal::invalid(problems.join("\n"))),
        Some(clone) => Err(busy(state, name, clone)),
        None if state.stacks().contains_key(name)
            || state.record::<StackSource>(name).is_some()
            || state.services_of_stack(name).next().is_some() =>
        {
            Err(Refusal::taken(
                message!("stack {name} exists already"; "give the copy another name"),
            ))
        }
        None => Ok(()),
    }
}

/// Returns the file of a deploy as its stack gets it, and a remark if that is a copy.
pub fn admit(state: &State, file: StackSpec) -> Result<(StackSpec, Option<Message>), Refusal> {
    let Some(clone) = find(state, &file.name) else {
        return Ok((file, None));
    };
    let (name, source) = (file.name.as_str(), &clone.source);
    if clone.step != CloneStep::Running || clone.is_rehearsal() {
        return Err(busy(state, name, clone));
    }
    let closed = close::Closer {
        state,
        name,
        clone,
        file: &file,
    }
    .close();
    if let Some((service, reason)) = closed.refused.first_key_value() {
        return Err(Refusal::first(
            message!("stack {name} is a closed copy of {source}, and service {service} {reason}"; "deploy a file without that"),
        ));
    }
    let end = api::text::format_timestamp(clone.expires_at.0);
    let remark = message!(
        "Stack {name} is a closed copy of {source} until {end}. It can't connect to the outside, and gets no ports, schedules, backups or other host names."
    );
    let mut volumes = closed.stack.volumes.keys();
    let new_folder = volumes.find(|volume| {
        close::short(name, volume).starts_with(close::FOLDER_PREFIX) && !clone.has_volume(volume)
    });
    let remark = remark.and(
        new_folder
            .map(|volume| {
                message!("In a copy, a new data folder starts empty, as volume {volume}.")
            })
            .unwrap_or_default(),
    );
    Ok((closed.stack, Some(remark)))
}

/// Returns the change that gives a copy the new volumes of a deploy.
pub fn adopt(state: &State, stack: &StackSpec) -> Result<Option<Op>, Refusal> {
    let Some(mut clone) = find(state, &stack.name).cloned() else {
        return Ok(None);
    };
    let names = BTreeSet::from_iter(
        stack
            .services
            .values()
            .flat_map(|service| close::data_names(&service.spec)),
    );
    let added = Vec::from_iter(
        names
            .into_iter()
            .filter(|name| !clone.has_volume(name))
            .map(|name| ClonedVolume {
                name,
                ..ClonedVolume::default()
            }),
    );
    plan::check_free(state, &stack.name, &added)?;
    clone.volumes.extend_from_slice(&added);
    Ok((!added.is_empty()).then(|| state.put_record(&stack.name, clone)))
}

/// Completes a user's removal of a stack that is a copy, and returns a remark.
pub fn on_removal(
    state: &State,
    request: &RemoveStackRequest,
    ops: &mut Vec<Op>,
    now: Timestamp,
) -> Option<Message> {
    let Op::PutRecord(record) = ops.last_mut()? else {
        return None;
    };
    let RecordBody::StackClone(clone) = &mut record.body else {
        return None;
    };
    clone.is_used &= !request.is_unused_copy;
    let (has_bin, verdicts) = (
        clone.is_used && !clone.volumes.is_empty(),
        job::for_all(
            clone,
            &Verdict::Skipped("a user has removed its copy".into()),
        ),
    );
    let results = job::results(state, clone, &verdicts, now);
    ops.extend(results);
    has_bin.then(|| message!("The volumes of the copy {} go to the bin", request.stack; "see {command}" => volume_ls_bin()))
}
