//! The parts of a deploy that concern `x-auto-update`, and the release of an automatic update.

use super::switch::as_file;
use super::{Author, Plan};
use crate::refusal::{OLD_MANAGER, Refusal};
use crate::site::Measurement;
use api::model::{
    AutoUpdate, Feature, Message, PinnedImage, Release, ReleaseWatch, ServiceId, ServiceSpec,
    StackSpec, Timestamp,
};
use api::state::{Op, State};
use api::text::{few, format_timestamp};
use api::{advice, message, warning};
use scheduler::releases::steps::is_failed_return;
use scheduler::releases::{coverage, gate};
use std::collections::{BTreeMap, BTreeSet};

/// Kind of object under which the reply lists the key.
pub(super) const KIND: &str = "auto-update";

/// An automatic update that is due.
pub struct Update<'a> {
    pub stack: &'a str,
    /// The new images, by the names of their services.
    pub images: &'a BTreeMap<String, PinnedImage>,
    /// Description for the history.
    pub message: String,
    /// Answers of the stack just before the update.
    pub site: &'a Measurement,
}

/// Returns the transaction that begins a release of a stack's present services with new images, and the number of that release.
///
/// # Errors
/// If the release couldn't return to what runs now.
pub fn plan(
    state: &State,
    update: &Update<'_>,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<(Vec<Op>, u32), Refusal> {
    let stack = update.stack;
    let running = state
        .applied_releases(stack)
        .next()
        .cloned()
        .unwrap_or_default();
    let present: Vec<&ServiceSpec> = state
        .services_of_stack(stack)
        .filter(|service| state.stays(service) && service.spec.template.one_off.is_none())
        .map(|service| &service.spec)
        .collect();
    let mut plan = Plan::new(state, at, false);
    // Nobody is there to look at a paused update, so each service may return.
    plan.watch = ReleaseWatch {
        built: running.watch.built.clone(),
        may_roll_back: present.iter().map(|spec| spec.name.clone()).collect(),
        ..ReleaseWatch::default()
    };

    let mut specs: Vec<ServiceSpec> = present.iter().copied().cloned().collect();
    for spec in &mut specs {
        if let Some(image) = update.images.get(&spec.name) {
            spec.template.container.pinned_image = Some(image.clone());
            plan.put_service(spec.clone(), ServiceId(new_id()));
        }
    }
    let named = Release {
        stack: stack.to_owned(),
        ..Release::default()
    };
    plan.restart_dependents(state, &as_file(state, &named, specs));

    let author = Author {
        user: String::new(),
        message: update.message.clone(),
        notices: running.notices.iter().copied().collect(),
        commit: running.commit.clone(),
        folder: running.folder.clone(),
        inputs: None,
        site: Some(update.site.clone()),
        is_automatic: true,
    };
    let mut plan = plan.result()?;
    plan.record(state, stack, &author, Vec::new(), &mut new_id)?;
    let plan = plan.result()?;

    let planned = plan.state.applied_releases(stack).next();
    let target = planned.and_then(|planned| plan.state.automatic_rollback_target(planned));
    let can_return = target.is_some_and(|target| {
        let served = plan.state.as_served(target);
        present
            .iter()
            .all(|spec| served.has(&spec.name, &spec.template))
    });
    match plan.reply.release.filter(|_| can_return) {
        Some(number) => Ok((plan.preparation.unwrap_or(plan.ops), number)),
        None => Err(Refusal::first(message!(
            "the stack doesn't run a release that has worked";
            "deploy a fix, or see {command}" => stack_history(stack)
        ))),
    }
}

/// Refuses a change while an automatic update keeps visitors out. The change would let them in untested.
///
/// # Errors
/// Until the update has passed, or its data has returned. A rollback is always possible.
pub fn refuse_change(state: &State, stack: &str) -> Result<(), Refusal> {
    let Some(update) = gate::closed(state, stack) else {
        return Ok(());
    };
    let mut newest = state.releases(stack).take(1);
    if newest.any(|stored| is_failed_return(stored.content)) {
        return Ok(());
    }
    Err(Refusal::first(message!(
        "stack {stack} is being updated automatically, in release {}", update.number;
        "try again when {command} shows the result" => stack_history(stack)
    )))
}

impl Plan {
    /// Checks the key, and describes its change. The plan has the stack's services and policies.
    pub(super) fn describe_auto_update(&mut self, before: &State, file: &StackSpec) {
        let stack = before.stacks().get(file.name.as_str());
        let old = stack.and_then(|stack| stack.auto_update.as_ref());
        let entry = format!("{KIND} {}", file.name);
        let Some(policy) = &file.auto_update else {
            if old.is_some() {
                self.reply.removed.push(entry);
                self.reply.add_remark(warning!(
                    "stack {} is no longer updated automatically, because the files lack x-auto-update",
                    file.name
                ));
            }
            return;
        };
        if Feature::AUTO_UPDATE.is_missing_at(before.level()) {
            return self
                .problems
                .push(message!("{}: {OLD_MANAGER}", Feature::AUTO_UPDATE));
        }
        if let Err(error) = policy.schedule.check() {
            return self.problems.push(message!("x-auto-update: {error}"));
        }
        if old != Some(policy) {
            let list = match old {
                None => &mut self.reply.created,
                Some(_) => &mut self.reply.updated,
            };
            list.push(entry);
            self.reply.add_remarks(next_time(policy, self.at));
            if !policy.only_reports {
                self.reply
                    .add_remarks(untested_pages(&self.state, &file.name));
            }
        }
        self.warn_about_updates(&file.name, policy);
    }

    fn warn_about_updates(&mut self, stack: &str, policy: &AutoUpdate) {
        if policy.only_reports {
            return;
        }
        let unsaved = coverage::unprotected(&self.state, stack);
        if !unsaved.is_empty() && !policy.allows_unsaved_data {
            self.reply.add_remark(
                warning!(
                    "newer images of stack {stack} are only reported, because no backup has {}",
                    few(unsaved.iter().map(String::as_str))
                )
                .and(unsaved_advice(&self.state, stack, &unsaved)),
            );
        } else if let Some(obstacle) = gate::expected_obstacle(&self.state, stack) {
            self.reply.add_remark(warning!(
                "if an update of stack {stack} fails, its data won't return by itself, because {obstacle}. The report of the \
                 failure will have the command for that"
            ));
        }
    }
}

/// Returns the fixes for data that keeps a stack from being updated.
pub(crate) fn unsaved_advice(state: &State, stack: &str, unsaved: &BTreeSet<String>) -> Message {
    if unsaved
        .iter()
        .all(|name| coverage::is_left_out(state, name))
    {
        advice!(
            "if an update may change that without a way back, set without_backup: true in x-auto-update"
        )
    } else if coverage::unnamed(state, stack).is_empty() {
        advice!("add x-backup-all, or set without_backup: true in x-auto-update")
    } else {
        advice!(
            "mount a named volume at that path and add x-backup-all, or set without_backup: true in x-auto-update"
        )
    }
}

/// Returns a remark if only published ports can show whether an update of a stack works.
fn untested_pages(state: &State, stack: &str) -> Option<Message> {
    let specs = || state.services_of_stack(stack).map(|service| &service.spec);
    let has_route = specs().any(|spec| !spec.routes.is_empty());
    let has_port = specs().any(|spec| !spec.ingress_ports.is_empty() || !spec.ports.is_empty());
    (has_port && !has_route).then(|| {
        message!(
            "stack {stack} has no route, so an update passes once its ports accept connections and its health checks pass";
            "with x-routes, its pages have to work too"
        )
    })
}

fn next_time(policy: &AutoUpdate, now: Timestamp) -> Option<String> {
    let at = format_timestamp(policy.schedule.next_after(now)?.0);
    let verb = if policy.only_reports {
        "reported"
    } else {
        "deployed"
    };
    Some(format!(
        "newer images are {verb} automatically, next at {at}"
    ))
}
