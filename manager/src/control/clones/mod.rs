//! Closed copies of stacks, for users and for the rehearsals of backups.
//!
//! ```text
//! filling ─ all restores are done ─► running ─ it expires, or its rehearsal has a result ─► removing ─ no volume is left ─► gone or expired
//!    └─ a restore fails ────────────────┴─ `stack rm` ────────────────────────────────────────┘
//! ```
//!
//! - `close` makes a stack harmless, and `plan` creates its copy. `request` does that for a user, and `rehearsal` for a schedule.
//! - `job` advances the steps, `trial` judges the services of a rehearsal, and `room` asks nodes for their memory and disks.

mod close;
mod job;
mod plan;
mod rehearsal;
mod request;
mod room;
#[cfg(test)]
mod tests;
mod trial;

pub(super) use close::judge;
pub(crate) use job::Job;
pub(super) use request::create;

use super::{Control, validate};
use crate::refusal::Refusal;
use api::message;
use api::model::{
    CloneStep, ClonedVolume, CopyId, Message, RecordBody, StackClone, StackSource, StackSpec,
    Timestamp,
};
use api::proto::{CloneRow, RemoveStackRequest};
use api::state::{Op, State};
use scheduler::volumes::rehearsals::Verdict;
use std::collections::BTreeSet;

fn find<'a>(state: &'a State, name: &str) -> Option<&'a StackClone> {
    state
        .record::<StackClone>(name)
        .map(|stored| stored.content)
}

fn new(id: CopyId, source: &str, now: Timestamp, lifetime_ms: u64) -> StackClone {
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
pub(super) fn admit(
    state: &State,
    file: StackSpec,
) -> Result<(StackSpec, Option<Message>), Refusal> {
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
pub(super) fn adopt(state: &State, stack: &StackSpec) -> Result<Option<Op>, Refusal> {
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
pub(super) fn on_removal(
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

/// Returns the copies that a caller may see, with the progress of their data.
pub(super) fn rows(control: &Control, state: &State) -> Vec<CloneRow> {
    let visible = state.records::<StackClone>().filter(|stored| {
        stored.content.step != CloneStep::Expired
            && control.sees(Some(stored.name))
            && control.sees(Some(&stored.content.source))
    });
    Vec::from_iter(visible.map(|stored| {
        let restore = stored
            .content
            .volumes
            .iter()
            .find_map(|volume| state.volumes().get(volume.name.as_str())?.restoring());
        let mut progress = restore
            .map(|restore| control.restores.of(restore.id))
            .unwrap_or_default();
        if let Some(restore) = restore.filter(|_| !progress.report.activity.is_empty()) {
            progress
                .report
                .activity
                .insert_str(0, &format!("{}: ", restore.source));
        }
        CloneRow {
            name: stored.name.into(),
            content: Some(stored.content.into()),
            progress: Some(progress.report),
            trouble: job::obstacle(state, stored.content).unwrap_or(progress.trouble),
        }
    }))
}
