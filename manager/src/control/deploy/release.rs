//! Records a deploy or a rollback as a release of its stack, and removes old releases. Pure.

use super::Plan;
use api::model::{
    LEVEL_0_3, Leaving, RELEASES_KEPT, Release, ReleaseResult, Service, ServiceSpec, UpdateOrder,
    notice_digest, release_text,
};
use api::state::{Op, State};
use scheduler::releases::{closed, works};
use scheduler::volumes::release_data;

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
}

fn specs(state: &State, stack: &str, leaving: &[Leaving]) -> Vec<ServiceSpec> {
    let services = state
        .services_of_stack(stack)
        .filter(|it| leaving.iter().all(|gone| gone.service != it.id));
    let mut specs: Vec<_> = services.map(|service| service.spec.clone()).collect();
    specs.sort_by(|a, b| a.name.cmp(&b.name));
    specs
}

impl Plan {
    /// Adds a release if the plan changes the stack. `before` is the state without the plan.
    pub(super) fn record(&mut self, before: &State, stack: &str, author: &Author) {
        self.reply
            .notes
            .extend(virtual_addresses(&self.state, stack));
        if before.level() < LEVEL_0_3 {
            return;
        }
        let own = self.reply.notes.iter().map(|note| notice_digest(note));
        let notices = own.chain(author.notices.iter().copied());
        let notices = notices.take(NOTICES_MAX).collect();
        let last = before.releases(stack).next().map(|last| last.content);
        let reply = &self.reply;
        let lists = [&reply.created, &reply.updated, &reply.removed];
        // Without a release, the next rollback would have the same target.
        let moves_back = (reply.restores.zip(last))
            .is_some_and(|(to, last)| last.number != to && last.restores != Some(to));
        // The file has caught up with changes by hand, and a later rollback should return to it.
        let adopts = reply.restores.is_none() && last.is_some_and(|last| before.has_left(last));
        if lists.iter().all(|list| list.is_empty()) && !moves_back && !adopts {
            let last = last.filter(|last| last.notices != notices).cloned();
            let noted = last.map(|last| put(before, Release { notices, ..last }));
            return self.ops.extend(noted);
        }
        let found = Release {
            stack: stack.to_owned(),
            number: last.map_or(0, |last| last.number) + 1,
            message: "the stack as other commands had left it".into(),
            services: specs(before, stack, last.map_or(&[], |last| &last.leaving)),
            ..Release::default()
        };
        // Such as Docker's client, `service update`, or an earlier version of clusterd.
        let is_unrecorded = last.is_none_or(|last| {
            let is_known = |spec: &ServiceSpec| last.has(&spec.name, &spec.template);
            last.result == ReleaseResult::Succeeded && !found.services.iter().all(is_known)
        });
        let earlier = if is_unrecorded { Some(&found) } else { last };
        let earlier = earlier.filter(|_| !self.is_new);
        let earlier = earlier.and_then(|earlier| closed(before, earlier, self.at));
        let number = earlier.as_ref().or(last).map_or(0, |it| it.number) + 1;
        // Its result decides which configuration of a job a rollback restores.
        if let Some(earlier) = earlier
            && self.push(put(before, earlier))
        {
            self.ops.rotate_right(1);
        }
        let mut release = Release {
            stack: stack.to_owned(),
            number,
            user: author.user.clone(),
            message: release_text(&author.message),
            restores: self.reply.restores,
            commit: author.commit.clone(),
            services: specs(&self.state, stack, &self.leaving),
            leaving: std::mem::take(&mut self.leaving),
            data: match self.reply.restores {
                Some(_) => self
                    .reply
                    .data
                    .iter()
                    .cloned()
                    .flat_map(TryInto::try_into)
                    .collect(),
                None => release_data::of_deploy(&self.state, stack),
            },
            notices,
            ..Release::default()
        };
        if works(&self.state, &release, self.at) {
            release.result = ReleaseResult::Succeeded;
            for gone in std::mem::take(&mut release.leaving) {
                self.push(Op::RemoveService(gone.service));
            }
        }
        let leaving = release
            .leaving
            .iter()
            .filter_map(|it| before.services().get(&it.service));
        self.reply.notes.extend(leaving.map(|it| {
            format!(
                "service {} runs until this release has worked",
                it.spec.name
            )
        }));

        if release.restores.is_none() && !release.data.is_empty() {
            let names = api::text::few(release.data.iter().map(|it| it.volume.as_str()));
            self.reply
                .notes
                .push(format!("a backup of {names} comes first"));
        }
        self.push(put(before, release));
        self.reply.release = Some(number);
        self.ops.extend(surplus(&self.state, stack));
    }
}

/// Returns a warning for each `ipv4_address` that is not the address of a service's only container.
fn virtual_addresses(state: &State, stack: &str) -> Vec<String> {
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
                "leads to its container, which has another address, as in earlier releases. That changes once the stack is removed and deployed again"
            }
            _ => {
                "leads to its containers, which have other addresses. Only a single replica with the order stop-first has that address itself"
            }
        };
        Some(format!(
            "Warning: service {}: ipv4_address {} {effect}",
            spec.name, chosen.addr
        ))
    };
    state
        .services_of_stack(stack)
        .filter_map(|it| of_service(it))
        .collect()
}

fn put(state: &State, release: Release) -> Op {
    state.put_record(&release.record_name(), release)
}

/// Returns the removals of a stack's old releases, except that of the last one that worked.
fn surplus(state: &State, stack: &str) -> Vec<Op> {
    let mut earlier = state.releases(stack).skip(1).map(|stored| stored.content);
    let worked = earlier.find(|release| release.result == ReleaseResult::Succeeded);
    let old = state.releases(stack).skip(RELEASES_KEPT);
    old.filter(|old| worked.is_none_or(|worked| worked.number != old.content.number))
        .map(|old| Op::remove_record::<Release>(old.name))
        .collect()
}

#[cfg(test)]
mod tests;
