//! Records a deploy or a rollback as a release of its stack, and removes old releases. Pure.

use super::{Plan, watch};
use crate::refusal::{OLD_MANAGER, Refusal};
use crate::site::Measurement;
use api::model::{
    DeployInputs, LEVEL_0_3, LEVEL_0_5, LEVEL_0_6, LEVEL_0_7, Leaving, Message, RELEASES_KEPT,
    Release, ReleaseData, ReleaseResult, Route, Service, ServiceSpec, Timestamp, UpdateOrder,
    notice_digest, release_text,
};
use api::state::{Op, State};
use api::{message, warning};
use scheduler::judge::Verdict;
use scheduler::releases::{
    Event, closed, failed_images, is_switching_data, restore_point, transition, works,
};
use std::collections::BTreeSet;

/// Maximum number of notices that a release remembers.
const NOTICES_MAX: usize = 500;

/// Origin of a release.
#[derive(Debug, Default)]
pub struct Author {
    /// User, as in events.
    pub user: String,
    /// Description by the user.
    pub message: String,
    /// Digests of the notices that the client has printed itself.
    pub notices: Vec<u64>,
    /// Commit of the stack's source; empty for a user.
    pub commit: String,
    /// Folder of the Compose files on the user's machine; empty if there is none.
    pub folder: String,
    /// Files that the client has read in that folder, or in a commit.
    pub inputs: Option<DeployInputs>,
    /// Answers of the stack just before the request. Without them, the release sends no probes.
    pub site: Option<Measurement>,
    /// The cluster itself begins the release.
    pub is_automatic: bool,
}

fn specs(state: &State, stack: &str, leaving: &[Leaving]) -> Vec<ServiceSpec> {
    let services = state
        .services_of_stack(stack)
        .filter(|it| leaving.iter().all(|gone| gone.service != it.id));
    let mut specs: Vec<_> = services.map(|service| service.spec.clone()).collect();
    specs.sort_by(|a, b| a.name.cmp(&b.name));
    specs
}

/// Returns the files that the next deploy is compared with.
fn next_inputs(author: &Author, newest: Option<&Release>) -> Option<DeployInputs> {
    let earlier = newest.and_then(|release| release.inputs.as_ref());
    let Some(mut inputs) = author.inputs.clone() else {
        return earlier.cloned();
    };
    // The environment has supplied all variables this time, which doesn't make their file needless.
    if let Some(earlier) = earlier
        && inputs.env_files.is_empty()
        && !inputs.has_unset_variables
    {
        inputs.env_files.clone_from(&earlier.env_files);
    }
    Some(inputs)
}

impl Plan {
    /// Adds a release if the plan changes the stack. `before` is the state without the plan, and `data` has the backups that a
    /// rollback restores.
    pub(super) fn record(
        &mut self,
        before: &State,
        stack: &str,
        author: &Author,
        data: Vec<ReleaseData>,
        ids: &mut dyn FnMut() -> u128,
    ) -> Result<(), Refusal> {
        self.reply
            .add_remarks(virtual_addresses(&self.state, stack));
        if before.level() < LEVEL_0_3 {
            return Ok(());
        }
        // Each deploy repeats the warnings.
        let notes = self
            .reply
            .remarks()
            .into_iter()
            .filter(|note| !note.is_warning());
        let own = notes.map(|note| notice_digest(note.lasting_text()));
        let notices = own.chain(author.notices.iter().copied());
        let notices = notices.take(NOTICES_MAX).collect();
        let newest = before.releases(stack).next().map(|it| it.content);
        if let Some(busy) = newest.filter(|it| is_switching_data(before, it)) {
            return Err(Refusal::first(message!(
                "release {} of stack {stack} is switching its volumes", busy.number;
                "try again in a moment,";
                "or see {command}" => status()
            )));
        }
        if self.reply.restores.is_none() {
            super::auto_update::refuse_change(before, stack)?;
        }
        let inputs = next_inputs(author, newest);
        if data.is_empty() && !self.is_release(before, newest) {
            if let Some(newest) = newest {
                self.repeat(before, newest, notices, inputs);
            }
            return Ok(());
        }
        let earlier = self.earlier_records(before, stack);
        let numbers = earlier.iter().chain(newest).map(|it| it.number);
        let mut release = Release {
            stack: stack.to_owned(),
            number: numbers.max().unwrap_or(0) + 1,
            user: author.user.clone(),
            message: release_text(&author.message).to_string(),
            restores: self.reply.restores,
            commit: author.commit.clone(),
            services: specs(&self.state, stack, &self.leaving),
            notices,
            inputs,
            data,
            is_automatic: author.is_automatic,
            failed_images: failed_images::of_stack(before, stack),
            ..Release::default()
        };
        if before.level() >= LEVEL_0_6 {
            release.watch = std::mem::take(&mut self.watch);
            if let Some(measured) = &author.site {
                watch::add_site(before, &self.state, &mut release, measured);
            }
            self.reply
                .add_remarks(watch::remarks(before, &self.state, &release));
        }
        if before.level() >= LEVEL_0_7 {
            release.folder = release_text(&author.folder).to_string();
        }
        self.reply.release = Some(release.number);
        if self.may_prepare
            && let Some(preparing) = self.preparing(before, &release)
        {
            if before.level() >= LEVEL_0_5 {
                self.prepare(before, &earlier, preparing, ids)?;
            } else if !preparing.data.is_empty() && !preparing.saves_data {
                return Err(Refusal::first(format!("before_release: {OLD_MANAGER}")));
            }
            release.data.clear();
        }
        // For a release that prepares, only `self.preparation` is proposed. The rest then describes its switch for the reply.
        for record in earlier {
            self.push_first(put(&self.state, record));
        }
        self.apply(before, release);
        Ok(())
    }

    /// Updates the newest release after a deploy that changes nothing. That lets a failed release try again.
    fn repeat(
        &mut self,
        before: &State,
        newest: &Release,
        notices: BTreeSet<u64>,
        inputs: Option<DeployInputs>,
    ) {
        let mut next = newest.clone();
        next.inputs = inputs;
        next.notices = notices;
        let mut names = newest.services.iter().map(|spec| &spec.name);
        let has_stopped_service = names.any(|name| self.state.is_stopped(name));
        if newest.result == ReleaseResult::Failed && !has_stopped_service {
            next = transition(&next, Event::Retried, self.at);
        }
        if next != *newest {
            self.ops.push(put(before, next));
        }
    }

    /// Returns true if the plan needs a release of its own.
    fn is_release(&self, before: &State, newest: Option<&Release>) -> bool {
        let reply = &self.reply;
        let lists = [&reply.created, &reply.updated, &reply.removed];
        lists.iter().any(|list| !list.is_empty())
            || newest.is_some_and(|last| match reply.restores {
                _ if !last.is_applied() || last.rollback.is_some() => true,
                // Without a release, the next rollback would have the same target.
                Some(to) => last.number != to && last.restores != Some(to),
                // The file has caught up with changes by hand, and a later rollback should return to it.
                None => before.has_left(last),
            })
    }

    /// Returns the end of a release that is still preparing, and a release for changes by other commands.
    pub(super) fn earlier_records(&self, before: &State, stack: &str) -> Vec<Release> {
        let newest = before.releases(stack).next().map(|it| it.content);
        let preparing = newest.filter(|release| !release.is_applied());
        let given_up = preparing.map(|release| {
            let closed = closed(before, release, self.at);
            transition(closed.as_ref().unwrap_or(release), Event::GivenUp, self.at)
        });
        let last = before.applied_releases(stack).next();
        let mut found = Release {
            stack: stack.to_owned(),
            number: newest.map_or(0, |it| it.number) + 1,
            message: "the stack as other commands had left it".into(),
            services: specs(before, stack, last.map_or(&[], |last| &last.leaving)),
            ..Release::default()
        };
        watch::add_services(before, before, &mut found, self.at);
        // Such as Docker's client, `service update`, or an earlier version of clusterd.
        let is_unrecorded = last.is_none_or(|last| {
            (last.result == ReleaseResult::Succeeded && before.has_left(last))
                || before.is_mended(last)
        });
        let is_needed = is_unrecorded && !self.is_new && !found.services.is_empty();
        let found = is_needed.then(|| closed(before, &found, self.at)).flatten();
        given_up.into_iter().chain(found).collect()
    }

    /// Gives the last working release the routes that a command changes by hand while a later one has not worked. Those routes
    /// then hold for the old tasks at once, and after a rollback.
    pub(super) fn carry_routes(&mut self, before: &State, name: &str) {
        let (Some(old), Some(new)) = (
            before.service_by_name(name),
            self.state.service_by_name(name),
        ) else {
            return;
        };
        let is_of_routes =
            old.spec.routes != new.spec.routes && old.spec.template == new.spec.template;
        let Some(mut worked) = before.worked_release(old).filter(|_| is_of_routes).cloned() else {
            return;
        };
        for spec in worked.services.iter_mut().filter(|it| it.name == name) {
            carry(&old.spec.routes, &new.spec.routes, &mut spec.routes);
        }
        self.push(self.state.put_record(&worked.record_name(), worked));
    }

    /// Adds an operation before all others. A release's result decides which configuration of a job a rollback restores.
    fn push_first(&mut self, op: Op) {
        if self.push(op) {
            self.ops.rotate_right(1);
        }
    }

    /// Stores a release whose configurations the plan has given to the services. It takes the place of the last such release.
    pub(super) fn apply(&mut self, before: &State, release: Release) {
        let stack = release.stack.clone();
        let last = before.applied_releases(&stack).next();
        if let Some(last) = last.and_then(|last| closed(before, last, self.at)) {
            self.push_first(put(before, last));
        }
        let mut release = transition(&release, Event::Switched, self.at);
        release.services = specs(&self.state, &stack, &self.leaving);
        release.leaving = std::mem::take(&mut self.leaving);
        watch::add_services(before, &self.state, &mut release, self.at);
        // A rollback keeps a number of replicas that was set by hand, but that is no part of a release.
        let mut earlier = before.releases(&stack).map(|it| it.content);
        let target = earlier.find(|it| Some(it.number) == release.restores);
        for spec in &mut release.services {
            let own = target.and_then(|it| it.service(&spec.name));
            spec.mode = own.map_or(spec.mode, |it| it.mode);
        }
        if works(&self.state, &release, self.at) {
            let passed = Event::Judged {
                verdict: Verdict::Passed,
                rollback: None,
            };
            release = transition(&release, passed, self.at);
            for gone in std::mem::take(&mut release.leaving) {
                self.push(Op::RemoveService(gone.service));
            }
        }
        let leaving = release.leaving.iter();
        let leaving = leaving.filter_map(|it| before.services().get(&it.service));
        let note = |name| format!("service {name} runs until this release has worked");
        self.reply
            .add_remarks(leaving.map(|it| note(&it.spec.name)));
        self.store(before, release);
    }

    /// Stores a release, and removes the old ones.
    pub(super) fn store(&mut self, before: &State, release: Release) {
        let stack = release.stack.clone();
        self.push(put(before, release));
        self.ops.extend(surplus(&self.state, &stack, self.at));
    }
}

/// Repeats the change from the routes `old` to `new` in those of an earlier version.
fn carry(old: &[Route], new: &[Route], earlier: &mut Vec<Route>) {
    let at = |routes: &[Route], route: &Route| routes.iter().position(|it| it.is_at(route));
    earlier.retain(|route| at(old, route).is_none() || at(new, route).is_some());
    let program = |it: &Route| {
        (
            it.port,
            it.strip_path,
            it.task_https,
            it.health_path.clone(),
        )
    };
    for mut route in new.iter().filter(|it| !old.contains(it)).cloned() {
        let own = at(earlier, &route).map(|place| earlier.remove(place));
        // The earlier program may need other settings, unless the change is about them.
        let is_kept = at(old, &route).is_some_and(|place| program(&old[place]) == program(&route));
        if let Some(own) = own.filter(|_| is_kept) {
            (
                route.port,
                route.strip_path,
                route.task_https,
                route.health_path,
            ) = program(&own);
        }
        earlier.push(route);
    }
}

/// Returns a warning for each `ipv4_address` that is not the address of a service's only container.
fn virtual_addresses(state: &State, stack: &str) -> Vec<Message> {
    let of_service = |service: &Service| {
        let (spec, chosen) = (&service.spec, service.spec.addresses.first()?);
        let is_virtual = spec
            .addresses
            .iter()
            .any(|it| service.vips.contains_key(&it.network));
        let effect = match spec.mode.replicas() {
            Some(..=1) if !is_virtual => return None,
            _ if !is_virtual => "belongs to only one of its containers",
            Some(..=1) if spec.update.order == UpdateOrder::StopFirst => {
                "leads to its container, which has another address, as in earlier versions. That changes once the stack is removed \
                 and deployed again"
            }
            _ => {
                "leads to its containers, which have other addresses. Only a single replica with the order stop-first has that address itself"
            }
        };
        Some(warning!(
            "service {}: ipv4_address {} {effect}",
            spec.name,
            chosen.addr
        ))
    };
    state
        .services_of_stack(stack)
        .filter_map(|it| of_service(it))
        .collect()
}

pub(super) fn put(state: &State, mut release: Release) -> Op {
    if state.level() < LEVEL_0_7 {
        release.drop_fields_of_0_7();
    }
    state.put_record(&release.record_name(), release)
}

/// Returns the removals of a stack's old releases, except the pinned ones and those to whose time the data can return.
fn surplus(state: &State, stack: &str, now: Timestamp) -> Vec<Op> {
    let pinned = pinned_releases(state, stack);
    let needed = crate::timeline::retention::needed_releases(state, stack, now);
    state
        .releases(stack)
        .skip(RELEASES_KEPT)
        .filter(|old| !needed.contains(&old.content.number))
        .filter(|old| !pinned.contains(&old.content.number))
        .map(|old| Op::remove_record::<Release>(old.name))
        .collect()
}

/// Returns the numbers of the releases that a rollback may need, however old they are.
fn pinned_releases(state: &State, stack: &str) -> BTreeSet<u32> {
    let mut pinned = BTreeSet::new();
    if let Some(running) = state.applied_releases(stack).next() {
        pinned.insert(running.number);
        if let Some(served) = state.served_before(running) {
            pinned.insert(served.number);
            pinned.extend(served.returned().map(|rollback| rollback.to));
        }
    }

    let succeeded: Vec<&Release> = state
        .releases(stack)
        .skip(1)
        .map(|stored| stored.content)
        .filter(|release| release.result == ReleaseResult::Succeeded)
        .collect();
    // A release succeeds although its site is down, if that was down before it. Only an earlier one may have undamaged data.
    let with_working_site = succeeded
        .iter()
        .find(|release| !release.watch.checks.iter().any(|check| check.after.fails()));
    for release in succeeded.first().into_iter().chain(with_working_site) {
        pinned.insert(release.number);
        pinned.extend(restore_point::after(state, release).map(|point| point.number));
    }
    pinned
}

#[cfg(test)]
mod obstacle_tests;
#[cfg(test)]
mod tests;
