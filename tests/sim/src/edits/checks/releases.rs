//! Checks of releases: a bad one removes no service needlessly, a rollback undoes the last change, and a repeated deploy does
//! nothing.

use super::source;
use crate::edits::cluster::Cluster;
use crate::edits::file::{File, MISSING_IMAGE};
use crate::edits::transcript::names;
use crate::edits::{Checked, Counts, fault};
use api::model::{ServiceSpec, StackSpec};
use api::state::Op;
use api::wire::Marked;
use planner::admit::{Caller, admit};
use planner::deploy::{Author, plan};
use std::collections::BTreeMap;

/// Checks that the services which a bad release lacks still run, unless the release needs their place.
pub fn removed_services_run(
    [before, after]: [&Cluster; 2],
    file: &File,
    counts: &mut Counts,
) -> Checked {
    for service in before.state.services_of_stack(file.stack) {
        let (name, spec) = (&service.spec.name, &service.spec);
        let mounts = |spec: &ServiceSpec, name: &str| {
            let mut mounts = spec.template.container.mounts.iter();
            mounts.any(|it| source(it) == Some(name))
        };
        let is_needed = file.services.iter().any(|(other, wanted)| {
            let there = before.state.service_by_name(other);
            let mut sources = wanted.mounts.values().filter_map(|it| it.source.as_deref());
            sources.any(|it| mounts(spec, it) && there.is_none_or(|there| !mounts(&there.spec, it)))
                || spec
                    .ingress_ports
                    .iter()
                    .any(|it| Some(it.published) == wanted.port)
                || spec
                    .ports
                    .iter()
                    .any(|it| Some(it.published) == wanted.port)
        });
        // An exclusive service must not run beside its successor.
        let may_go = is_needed || spec.template.disconnect.exclusive;
        // A service that failed before takes nobody's place.
        let failed_before = |other: &String| {
            let there = before.state.service_by_name(other);
            there.is_some_and(|it| it.spec.template.container.image == MISSING_IMAGE)
        };
        let may_go = may_go
            || file
                .services
                .iter()
                .filter(|(_, it)| it.image == MISSING_IMAGE)
                .all(|(other, _)| failed_before(other));
        if file.services.contains_key(name) || !before.runs(name) || may_go {
            continue;
        }
        if !after.runs(name) {
            return fault(
                "a bad release stops no removed service",
                format!("service {name} has stopped"),
            );
        }
        counts.add("check: a removed service outlasted a bad release");
    }
    Ok(())
}

/// Returns the settings that the steps change, for each service of a stack that stays.
pub fn settings(cluster: &Cluster, stack: &str) -> BTreeMap<String, String> {
    let services = cluster.state.services_of_stack(stack);
    let settings = services
        .filter(|it| cluster.state.stays(it))
        .map(|service| {
            let template = &service.spec.template;
            let (container, constraints) = (&template.container, &template.placement.constraints);
            let mounts = container
                .mounts
                .iter()
                .map(|it| (&it.target, (source(it), it.read_only)));
            let text = format!(
                "{} {:?} {constraints:?}",
                container.image,
                BTreeMap::from_iter(mounts)
            );
            (service.spec.name.clone(), text)
        });
    settings.collect()
}

/// The last change of a stack that ran as its release says.
pub struct Undoable {
    pub stack: String,
    pub before: Cluster,
    pub is_by_hand: bool,
    /// Lines of the change.
    pub said: Vec<String>,
    /// The change has warned that it deletes volumes without a name. A named volume may still have a copy of their data.
    pub has_deleted: bool,
}

impl Undoable {
    /// Checks that a rollback has restored the settings and the volumes without a name.
    pub fn check(&self, after: &Cluster, counts: &mut Counts) -> Checked {
        let [old, new] = [&self.before, after].map(|it| settings(it, &self.stack));
        if old != new {
            return fault(
                "a rollback returns to what ran before",
                format!("{old:?} ran, and {new:?} runs"),
            );
        }
        counts.add(match self.is_by_hand {
            true => "check: a rollback undid a change by hand",
            false => "check: a rollback undid a deploy",
        });
        for container in old.keys().flat_map(|it| self.before.containers_of(it)) {
            let (service, slot) = (&container.service, container.slot);
            let now = after.containers_of(service).find(|it| it.slot == slot);
            let mut unnamed = container.mounts.iter().filter(|it| it.source.is_none());
            // The check of deletions judges data that no longer exists.
            let is_deleted =
                |token| self.has_deleted && !after.disks.values().any(|it| it.has_unnamed(token));
            let exists = |token| {
                !is_deleted(token)
                    && after
                        .disks
                        .values()
                        .any(|it| it.tokens().any(|it| Some(it) == token))
            };
            let is_scaled = |it| after.has_converged(it) && now.is_none();
            if after
                .state
                .service_by_name(service)
                .is_some_and(|it| is_scaled(it))
            {
                continue;
            }
            // A rollback doesn't take a service away from the data that it has written on another node.
            let was_warned = self.said.iter().any(|line| {
                names(line, service) && line.contains("gets them back only on that node")
            });
            if was_warned && now.is_some_and(|it| it.node != container.node) {
                counts.add("exception: after a warning, a rollback left a service on its new node");
                continue;
            }
            unnamed.try_for_each(|mount| {
                counts.add("check: a rollback kept or restored data without a name");
                match now.is_some_and(|it| it.mounts.contains(mount)) || !exists(mount.token) {
                    true => Ok(()),
                    false => fault(
                        "a rollback brings data without a name back",
                        format!("{service}.{slot} lacks its data at {}", mount.path),
                    ),
                }
            })?;
        }
        Ok(())
    }
}

/// Checks that the file of a stack whose release works changes nothing when it is deployed again.
pub fn repetition_changes_nothing(
    cluster: &Cluster,
    spec: &StackSpec,
    counts: &mut Counts,
) -> Checked {
    const CHECK: &str = "the same file changes nothing";
    let (state, now, mut random) = (&cluster.state, cluster.now, cluster.random.clone());
    let planned = plan(state, spec, &Author::default(), now, || random.id());
    let (mut ops, reply) = planned.or_else(|refusal| fault(CHECK, refusal.text))?;
    let remarks =
        admit(state, &mut ops, Caller::ADMIN, now).or_else(|refusal| fault(CHECK, refusal.text))?;
    let changes = [
        reply.created,
        reply.updated,
        reply.removed,
        remarks.wire_text(),
    ]
    .concat();
    // The release notes which notices were printed.
    ops.retain(|op| !matches!(op, Op::PutRecord(_)));
    counts.add("check: the same file changed nothing");
    match changes.is_empty() && ops.is_empty() && reply.release.is_none() {
        true => Ok(()),
        false => fault(
            CHECK,
            format!("the second deploy has {changes:?} and {ops:?}"),
        ),
    }
}
