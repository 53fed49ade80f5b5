//! Chooses how a release replaces each service: beside its old version, after the promotion of those, or by its own `order`.
//!
//! [`scheduler::traffic`] describes what follows from the choice.

mod eligibility;
mod memory;
mod obstacle;
mod stack;
#[cfg(test)]
mod tests;

use super::Plan;
use crate::site::Measurement;
use api::message;
use api::model::{
    LEVEL_0_7, Message, ReleaseGroup, ReleaseResult, Service, ServiceSpec, StackSpec, UpdateOrder,
};
use api::proto::DeployStackReply;
use api::state::State;
use api::text::few;
use obstacle::Obstacle;
use stack::Stack;
use std::collections::{BTreeMap, BTreeSet};

/// The way in which a release replaces the tasks of one service.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Replacement {
    /// The service is a member of the group.
    Beside,
    /// The service is a member only because it depends on this member.
    BesideAsFront(String),
    /// The service waits for the promotion of the group.
    Deferred,
    /// The service follows its own `order`.
    InTurn(Obstacle),
}

/// The replacements of a release, by the names of their services.
#[derive(Default)]
struct Choice {
    replacements: BTreeMap<String, Replacement>,
    /// See [`ReleaseGroup::stopped_early`]. The values are the services outside the group that cause it.
    stopped_early: BTreeMap<String, String>,
    lacks_memory: bool,
}

impl Choice {
    fn members(&self) -> BTreeSet<&str> {
        self.replacements
            .iter()
            .filter(|(_, how)| matches!(how, Replacement::Beside | Replacement::BesideAsFront(_)))
            .map(|(name, _)| name.as_str())
            .collect()
    }

    fn group(&self) -> Option<ReleaseGroup> {
        let members = self.members();
        let deferred = self
            .replacements
            .iter()
            .filter(|(_, how)| **how == Replacement::Deferred);
        (!members.is_empty()).then(|| ReleaseGroup {
            members: members.into_iter().map(str::to_owned).collect(),
            stopped_early: self.stopped_early.keys().cloned().collect(),
            deferred: deferred.map(|(name, _)| name.clone()).collect(),
            ..ReleaseGroup::default()
        })
    }

    /// Lets all members follow their own `order`.
    fn dissolve(&mut self, obstacle: &Obstacle) {
        self.replacements
            .retain(|_, how| !matches!(how, Replacement::BesideAsFront(_)));
        for how in self.replacements.values_mut() {
            if *how == Replacement::Beside {
                *how = Replacement::InTurn(obstacle.clone());
            }
        }
    }

    /// Returns the predicate of a sentence about a service, such as `stops first: it writes to volume shop_data`.
    fn describe(&self, service: &Service, how: &Replacement) -> String {
        let starts_first = service.spec.update.order == UpdateOrder::StartFirst;
        let order = if starts_first && !self.lacks_memory {
            "starts first"
        } else {
            "stops first"
        };
        match how {
            Replacement::Beside => match self.stopped_early.get(&service.spec.name) {
                None => "starts beside its old version, and is tested first".to_owned(),
                Some(front) => format!(
                    "starts beside its old version, but its pages are tested only once it serves: {front} can't run twice"
                ),
            },
            Replacement::BesideAsFront(back_end) => {
                format!("starts beside its old version, to test the new {back_end}")
            }
            Replacement::Deferred if service.spec.job => {
                format!(
                    "runs in its new version once {} has passed",
                    self.first_member()
                )
            }
            Replacement::Deferred if service.update.is_none() => {
                format!("starts once {} has passed", self.first_member())
            }
            Replacement::Deferred => format!("{order}, once {} has passed", self.first_member()),
            Replacement::InTurn(obstacle) if starts_first && !self.lacks_memory => {
                format!("starts first, without a trial: {obstacle}")
            }
            Replacement::InTurn(obstacle) => format!("{order}: {obstacle}"),
        }
    }

    /// Returns the member that stands for the group in texts.
    fn first_member(&self) -> &str {
        let mut own = self.replacements.iter();
        own.find(|(_, how)| **how == Replacement::Beside)
            .map_or("", |(name, _)| name)
    }
}

impl Plan {
    /// Chooses the group of a deploy, restarts the web servers in front of it, and describes each replacement in the reply.
    pub(super) fn choose_order(
        &mut self,
        before: &State,
        file: &StackSpec,
        measured: &Measurement,
    ) {
        if self.is_new || before.level() < LEVEL_0_7 {
            return;
        }
        let after = self.state.clone();
        let stack = Stack::new(before, &after, file, measured);
        let has_worked = before
            .applied_releases(&file.name)
            .chain(&self.earlier_records(before, &file.name))
            .any(|release| release.result == ReleaseResult::Succeeded);
        let choice = choose(&stack, has_worked);

        for (name, how) in &choice.replacements {
            if let Replacement::BesideAsFront(_) = how {
                self.restart(name);
            }
            let Some(service) = after.service_by_name(name) else {
                continue;
            };
            if let Replacement::InTurn(obstacle) = how {
                self.reply.add_remarks(obstacle.remark(&stack, service));
            }
            self.reply
                .replacements
                .insert(name.clone(), choice.describe(service, how));
        }
        self.watch.group = choice.group();
        self.watch.lacks_memory = choice.lacks_memory;
    }

    /// Describes the replacements of a manual rollback that visitors may notice. The old side of a group needs no start.
    pub(super) fn describe_rollback(&mut self, before: &State, target: &StackSpec) {
        let measured = Measurement::default();
        let stack = Stack::new(before, &self.state, target, &measured);
        let how = Replacement::InTurn(Obstacle::Rollback);
        for service in stack.services() {
            let name = &service.spec.name;
            let was_paired = before
                .service_by_name(name)
                .is_some_and(|old| scheduler::traffic::stage(before, old).is_some());
            if stack.is_replaced(service) && stack.serves(name) && !was_paired {
                let text = Choice::default().describe(service, &how);
                self.reply.replacements.insert(name.clone(), text);
            }
        }
    }
}

/// Returns a remark for each service that would be replaced if its build gave another image. A plan builds none.
pub(super) fn after_builds(
    before: &State,
    mut plan: Plan,
    file: &StackSpec,
    measured: &Measurement,
    planned: &DeployStackReply,
) -> Vec<Message> {
    for (name, service) in &file.services {
        if service.is_built && file.deploys(name) {
            plan.restart(name);
        }
    }
    plan.choose_order(before, file, measured);
    let mut replacements: Vec<(String, String)> = plan.reply.replacements.into_iter().collect();
    replacements.retain(|(name, text)| planned.replacements.get(name) != Some(text));
    replacements.sort();
    replacements
        .iter()
        .map(|(name, text)| message!("with new code, {name} {text}"))
        .collect()
}

/// Chooses the replacements. `has_worked` is true if the stack has a release to which it can be rolled back.
fn choose(stack: &Stack<'_>, has_worked: bool) -> Choice {
    let mut choice = Choice::default();
    for service in stack
        .services()
        .filter(|service| stack.is_replaced(service))
    {
        let how =
            eligibility::obstacle(stack, service).map_or(Replacement::Beside, Replacement::InTurn);
        choice.replacements.insert(service.spec.name.clone(), how);
    }
    add_fronts(stack, &mut choice);

    if let Some(obstacle) = obstacle_of_release(stack, has_worked) {
        choice.dissolve(&obstacle);
    } else if let Some(obstacle) = memory::obstacle(stack, &choice.members()) {
        choice.dissolve(&obstacle);
        choice.lacks_memory = true;
    }
    if !choice.members().is_empty() {
        add_deferred(stack, &mut choice);
        add_stopped_early(stack, &mut choice);
    }
    choice
}

/// Adds the unchanged services that lead visitors to a member. Only a new task of such a service reaches the candidates, and it has no
/// connections to the old version.
fn add_fronts(stack: &Stack<'_>, choice: &mut Choice) {
    while let Some((front, back_end)) = next_front(stack, choice) {
        let how = Replacement::BesideAsFront(back_end.to_owned());
        choice.replacements.insert(front.to_owned(), how);
    }
}

/// Returns a further service that can join the group, and the member that it depends on.
fn next_front<'a>(stack: &Stack<'a>, choice: &Choice) -> Option<(&'a str, &'a str)> {
    let members = choice.members();
    stack.services().find_map(|service| {
        let spec = &service.spec;
        let mut needed = spec.depends_on.iter().map(|on| on.service.as_str());
        let back_end = match choice.replacements.get(&spec.name) {
            None if eligibility::obstacle(stack, service).is_none() => {
                needed.find(|name| members.contains(name))
            }
            // Its candidates belong to an unfinished release, which may promote them before this one has switched.
            Some(Replacement::Beside) if !stack.has_new_template(&spec.name) => {
                needed.find(|name| members.contains(name) && gets_own_tasks(stack, choice, name))
            }
            _ => None,
        };
        Some((spec.name.as_str(), back_end?))
    })
}

/// Returns true if a member gets tasks that no earlier release has started.
fn gets_own_tasks(stack: &Stack<'_>, choice: &Choice, member: &str) -> bool {
    let how = choice.replacements.get(member);
    stack.has_new_template(member) || matches!(how, Some(Replacement::BesideAsFront(_)))
}

fn obstacle_of_release(stack: &Stack<'_>, has_worked: bool) -> Option<Obstacle> {
    let mut nodes = stack.before.nodes().values();
    if let Some(node) = nodes.find(|node| node.description.feature_level() < LEVEL_0_7) {
        return Some(Obstacle::OldNode(crate::lookup::name(node).to_string()));
    }
    let without_rollback: Vec<&str> = stack
        .services()
        .filter(|service| stack.is_changed(service) && !stack.may_roll_back(service))
        .map(|service| service.spec.name.as_str())
        .collect();
    if !without_rollback.is_empty() {
        return Some(Obstacle::FailureAction(few(without_rollback)));
    }
    (!has_worked).then_some(Obstacle::NoEarlierRelease)
}

fn add_deferred(stack: &Stack<'_>, choice: &mut Choice) {
    let members = choice.members();
    let deferred: Vec<&Service> = stack
        .services()
        .filter(|service| {
            stack.is_changed(service) && !members.contains(service.spec.name.as_str())
        })
        .filter(|service| awaits_promotion(stack, &service.spec, &members))
        .collect();
    for service in deferred {
        choice
            .replacements
            .insert(service.spec.name.clone(), Replacement::Deferred);
    }
}

/// Returns true if a changed service outside the group gets its new tasks only after the promotion.
///
/// The candidates may need any service that listens, also without `depends_on`, so such a service is replaced at once.
fn awaits_promotion(stack: &Stack<'_>, spec: &ServiceSpec, members: &BTreeSet<&str>) -> bool {
    if spec.schedule.is_some() {
        return true;
    }
    let is_needed = members
        .iter()
        .any(|member| stack.reaches(member, &spec.name));
    // A new client must not connect to the old version.
    let is_client = members
        .iter()
        .any(|member| stack.reaches(&spec.name, member));
    if is_client && !is_needed {
        return true;
    }
    if spec.job || stack::has_visitors(spec) {
        return false;
    }
    // A member with another image, such as nginx, may reach the service through a Unix socket.
    let is_back_end = members.iter().any(|member| {
        stack.depends_directly(member, &spec.name) && !stack.has_same_image(&spec.name, member)
    });
    match stack.listens(&spec.name) {
        Some(listens) => !listens && !is_back_end,
        None => {
            let mut members = members.iter();
            !is_needed && members.any(|member| stack.has_same_image(&spec.name, member))
        }
    }
}

/// Adds the members behind a web server that is no member. Its pooled connections would keep the old version serving, so the judge
/// would never see the new one.
fn add_stopped_early(stack: &Stack<'_>, choice: &mut Choice) {
    let members = choice.members();
    let mut stopped_early = BTreeMap::new();
    for member in &members {
        let is_tested = stack.services().any(|service| {
            let name = service.spec.name.as_str();
            members.contains(name)
                && stack::has_visitors(&service.spec)
                && (name == *member || stack.reaches_within(name, member, &members))
        });
        let front = stack.services().find(|service| {
            let spec = &service.spec;
            !members.contains(spec.name.as_str())
                && stack.serves(&spec.name)
                && spec.depends_on.iter().any(|on| on.service == *member)
        });
        if let Some(front) = front.filter(|_| !is_tested) {
            stopped_early.insert((*member).to_owned(), front.spec.name.clone());
        }
    }
    choice.stopped_early = stopped_early;
}
