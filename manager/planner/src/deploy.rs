//! Plans a deploy: computes one transaction from the state and the Compose file. Pure.
//!
//! A stack's network is created only if a service of the file uses it. The leader's garbage collection
//! ([`crate::garbage_collection`]) removes it when no task and no rollback needs it. The same goes for each version of the
//! stack's secrets and configs: a payload never changes, so a file with other content creates another version of the
//! same name. The services then refer to that version, and their tasks are replaced as after any other change.

pub mod auto_update;
mod automatic_rollback;
pub mod backup_all;
mod changes;
pub mod cluster_at;
mod dependents;
mod hidden;
mod internal_ports;
mod kept_access;
mod order;
mod partial;
mod payloads;
mod policies;
mod ports;
mod profiles;
mod release;
mod removals;
pub mod removed_stack;
pub mod rollback;
pub mod route_ports;
mod routes;
mod scheduled_jobs;
mod stack_networks;
mod starts;
pub mod switch;
mod warnings;
mod watch;

pub use automatic_rollback::automatic_rollback;
pub use changes::between_releases;
pub use release::Author;
pub use rollback::{Rollback, rollback};
pub use route_ports::unchecked as unchecked_ports;
pub use routes::{host_port_conflict, notes as route_notes};
pub use switch::{overtaken, postponed, switch};
pub use watch::{service_to_measure, update_baseline};

use crate::refusal::{OLD_MANAGER, Refusal};
use crate::site::Measurement;
use crate::{guard, lookup, networks, size_limit, validate, volumes};
use api::model::{
    DataChange, DataChangeKind, EndpointMode, LEVEL_0_2, Leaving, Message, Network,
    NetworkAttachment, NetworkId, Payload, PayloadId, PayloadKey, PayloadRef, Protocol, Reason,
    ReleaseWatch, Service, ServiceId, ServiceSpec, Stack, StackService, StackSpec, TaskAddress,
    Timestamp, UpdateStatus,
};
use api::proto::DeployStackReply;
use api::state::{Op, State, Transaction};
use api::{message, warning};
use routes::restrictions;
use scheduler::volumes::failing_over;
use std::collections::{BTreeMap, BTreeSet};

/// Deploy in progress. Each operation is tried on a copy of the state, so that the next one sees its effect.
struct Plan {
    state: State,
    at: Timestamp,
    ops: Vec<Op>,
    problems: Vec<Message>,
    /// Settings of the file that existing objects don't take. A user gets a remark, and a commit fails.
    skipped: Vec<Message>,
    reply: DeployStackReply,
    /// The stack doesn't exist yet.
    is_new: bool,
    /// Services that an operation of the plan has taken routes or ports from.
    released: BTreeSet<ServiceId>,
    /// A paused update is tried again even if other settings of its service change.
    resumes: bool,
    /// Names of the services that fail over with a standby.
    failing_over: BTreeSet<String>,
    /// Services that run on until the release has worked.
    leaving: Vec<Leaving>,
    /// Transaction that takes the place of `ops` if the release has to prepare first.
    preparation: Option<Vec<Op>>,
    /// False if the release has to switch at once.
    may_prepare: bool,
    /// Facts of the file for the verdict on its release.
    watch: ReleaseWatch,
    /// Names of the stopped services that the plan starts.
    starts: Vec<String>,
    /// Reason in the status of each service that the plan rolls back.
    rollback_reason: Message,
}

/// Returns the transaction that makes the stack match the file, or that begins a release which does so once it has prepared. It
/// is empty if nothing has changed.
///
/// # Errors
/// All problems of the file, and all conflicts with the cluster.
pub fn plan(
    state: &State,
    spec: &StackSpec,
    author: &Author,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<(Vec<Op>, DeployStackReply), Refusal> {
    let mut plan = build(state, spec, at, &mut new_id)?;
    if !author.commit.is_empty() && !plan.skipped.is_empty() {
        return Err(Refusal::first(Message::list(plan.skipped)));
    }
    if author.commit.is_empty() {
        plan.start_deployed(spec);
    }
    if let Some(measured) = &author.site {
        plan.choose_order(state, spec, measured);
    }
    plan.record(state, &spec.name, author, Vec::new(), &mut new_id)?;
    plan.remark_on_starts();
    // The tasks of a new service give their reasons themselves.
    plan.reply
        .add_remarks(warnings::of(&plan.state, &plan.ops, false));
    Ok((plan.preparation.unwrap_or(plan.ops), plan.reply))
}

/// Returns the change that creates a service without a Compose file, or replaces the configuration of an existing one.
/// `at_revision` is the revision of the existing service that the caller has read.
///
/// # Errors
/// All problems of the configuration, and conflicts with the cluster.
pub fn single(
    state: &State,
    service: &StackService,
    at_revision: Option<u64>,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let mut problems = Vec::new();
    validate::single(service, &mut problems);
    if let Some(cluster) = state.cluster() {
        problems.extend(validate::leases([&service.spec].into_iter(), &cluster.spec));
    }
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    let name = &service.spec.name;
    let mut plan = Plan::new(state, at, false);
    if let Some(stack) = &service.spec.stack
        && !state.stacks().contains_key(stack.as_str())
    {
        // `docker stack deploy` creates a stack service by service. Those of a removed stack must not return with it.
        let empty = StackSpec {
            name: stack.clone(),
            ..StackSpec::default()
        };
        plan.stack(&empty);
        plan.removals(&empty, false);
    }
    plan.failing_over = failing_over(&plan.state, &[&service.spec], |_| false);
    let there = plan.state.service_by_name(name);
    let revision = there.map(|there| there.meta.revision);
    let is_new_or_restart =
        there.is_none_or(|there| service.spec.template.force > there.spec.template.force);
    if revision != at_revision {
        return Err(match (revision, at_revision) {
            (Some(_), None) => Refusal::taken(message!(
                "service {name} exists already";
                "change it with {command}" => service_update(&name)
            )),
            (None, _) => Refusal::not_found(format!("service {name} was removed meanwhile")),
            _ => Refusal::changed(format!("service {name} has changed meanwhile; try again")),
        });
    }
    let spec = StackSpec {
        external_networks: service.networks.keys().cloned().collect(),
        external_payloads: payloads::used_by(service).into_iter().collect(),
        services: [(name.clone(), service.clone())].into(),
        ..StackSpec::default()
    };
    let ids = Ids {
        networks: plan.networks(&spec, &mut new_id),
        payloads: plan.payloads(&spec, &mut new_id),
    };
    // The marks describe the values of a file, which this change may replace.
    let mut service = service.clone();
    service.spec.variables.0 = None;
    // A restart or a new image leaves the routes as they are.
    let stored = state
        .service_by_name(name)
        .map_or(&[][..], |there| &there.spec.routes);
    if service.spec.routes != stored {
        restrictions::inherit_by_default(state, std::iter::once(&mut service.spec));
    }
    plan.service(name, &service, &ids, &mut new_id);
    plan.finish_routes(state, [name].into_iter());
    let written = service.spec.routes.iter();
    let written = written.filter(|route| !stored.contains(route));
    plan.problems
        .extend(restrictions::problems(state, &plan.state, written));
    plan.carry_routes(state, name);
    if is_new_or_restart {
        plan.start(name);
    }
    if let Some(service) = plan.state.service_by_name(name) {
        plan.problems.extend(
            scheduled_jobs::dependency_problems(&plan.state, service)
                .into_iter()
                .map(Into::into),
        );
    }
    plan.result().map(|plan| plan.ops)
}

/// Returns the transaction of a deploy that is only shown, and its reply with the details of each change.
///
/// # Errors
/// The same as [`plan`].
pub fn dry_run(
    state: &State,
    spec: &StackSpec,
    author: &Author,
    show_values: bool,
    measured: &Measurement,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<(Vec<Op>, DeployStackReply), Refusal> {
    let mut plan = build(state, spec, at, &mut new_id)?;
    plan.start_deployed(spec);
    plan.choose_order(state, spec, measured);
    plan.record(state, &spec.name, author, Vec::new(), &mut new_id)?;
    plan.remark_on_starts();
    size_limit::check(state, &plan.ops)?;
    plan.reply
        .add_remarks(warnings::of(&plan.state, &plan.ops, true));
    if spec.services.values().any(|service| service.is_built) {
        let rebuilt = build(state, spec, at, &mut new_id)?;
        let remarks = order::after_builds(state, rebuilt, spec, measured, &plan.reply);
        plan.reply.add_remarks(remarks);
    }
    let changes = changes::changes(state, &plan.state, spec, &plan.reply, show_values);
    Ok((
        plan.preparation.unwrap_or(plan.ops),
        DeployStackReply {
            changes,
            honours_show_values: true,
            release: None,
            ..plan.reply
        },
    ))
}

fn build(
    state: &State,
    spec: &StackSpec,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<Plan, Refusal> {
    let mut problems = Vec::new();
    validate::stack(spec, &mut problems);
    if let Some(cluster) = state.cluster() {
        let services = spec.services.values();
        problems.extend(validate::leases(services.map(|s| &s.spec), &cluster.spec));
    }
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    let is_new = !state.stacks().contains_key(spec.name.as_str());
    let mut plan = Plan::new(state, at, is_new);
    plan.resumes = true;
    plan.watch = watch::of_file(spec);
    let mut completed = partial::completed(state, spec)?;
    plan.reply
        .add_remarks(internal_ports::close(state, completed.to_mut()));
    plan.keep_profiles(completed.to_mut())?;
    let services = completed.to_mut().services.values_mut();
    let specs = services.map(|service| &mut service.spec);
    restrictions::inherit_by_default(state, specs.filter(|own| spec.deploys(&own.name)));
    let spec = &*policies::for_level(state, completed);
    plan.stack(spec);
    plan.removals(spec, !is_new);
    plan.find_failing_over(spec);
    let ids = Ids {
        networks: plan.networks(spec, &mut new_id),
        payloads: plan.payloads(spec, &mut new_id),
    };
    plan.release_routes(spec);
    // A service with a chosen address comes first, so that no other one gets it.
    let mut services: Vec<_> = spec.services.iter().collect();
    services.sort_by_key(|(_, service)| service.addresses.is_empty());
    for (name, service) in services {
        if spec.deploys(name) {
            plan.service(name, service, &ids, &mut new_id);
        } else {
            plan.reply.unchanged.push(format!("service {name}"));
        }
    }
    plan.restart_dependents(state, spec);
    plan.policies(state, spec);
    plan.describe_auto_update(state, spec);
    plan.finish_routes(state, spec.services.keys());
    let written = spec.deployed_specs().flat_map(|spec| &spec.routes);
    plan.problems
        .extend(restrictions::problems(state, &plan.state, written));
    plan.reply
        .add_remarks(volumes::notes::of_deploy(state, &plan.state, spec, &[]));
    plan.result()
}

/// Ids of the objects that services may refer to.
struct Ids {
    networks: BTreeMap<String, NetworkId>,
    payloads: BTreeMap<PayloadKey, PayloadId>,
}

impl Plan {
    fn new(state: &State, at: Timestamp, is_new: bool) -> Self {
        Self {
            state: state.clone(),
            at,
            ops: Vec::new(),
            problems: Vec::new(),
            skipped: Vec::new(),
            reply: DeployStackReply::default(),
            is_new,
            released: BTreeSet::new(),
            resumes: false,
            failing_over: BTreeSet::new(),
            leaving: Vec::new(),
            preparation: None,
            may_prepare: true,
            watch: ReleaseWatch::default(),
            starts: Vec::new(),
            rollback_reason: Reason::RollbackRequested.into(),
        }
    }

    /// Returns the finished plan, or all of its problems.
    fn result(self) -> Result<Self, Refusal> {
        match self.problems.is_empty() {
            true => Ok(self),
            false => Err(Refusal::first(Message::list(self.problems.iter().cloned()))),
        }
    }

    /// Tries an operation and adds it to the transaction, or records its problem.
    fn push(&mut self, mut op: Op) -> bool {
        let revision = self.state.revision() + 1;
        match self.state.apply(
            revision,
            Transaction {
                at: self.at,
                ops: vec![op.clone()],
            },
        ) {
            Ok(_) => {
                if let Op::UpdateService { id, .. } = &op {
                    self.state.assume_updated(*id);
                }
                // The revision of the earlier update only exists in the plan's copy.
                if let Op::UpdateService {
                    id, at_revision, ..
                } = &mut op
                    && self.released.contains(id)
                {
                    *at_revision = Op::SAME_TRANSACTION;
                }
                self.ops.push(op);
                true
            }
            Err(error) => {
                self.problems.push(error.message);
                false
            }
        }
    }

    fn stack(&mut self, spec: &StackSpec) {
        let kept = guard::keep_policies(&self.state, &spec.name, Some(spec));
        let volumes: Vec<String> = spec.volumes.keys().cloned().collect();
        let old = self.state.stacks().get(spec.name.as_str());
        let is_same = old.is_some_and(|old| {
            old.volumes == volumes
                && old.policies == spec.policies
                && old.auto_update == spec.auto_update
        });
        if !is_same {
            let meta = api::model::Meta::default();
            self.push(Op::PutStack(Stack {
                name: spec.name.clone(),
                meta,
                volumes,
                policies: spec.policies.clone(),
                auto_update: spec.auto_update.clone(),
            }));
        }
        for op in kept {
            self.push(op);
        }
    }

    /// Finds the services that have to be exclusive once the stack has these services.
    fn find_failing_over(&mut self, stack: &StackSpec) {
        let wanted = Vec::from_iter(stack.services.values().map(|it| &it.spec));
        self.failing_over = failing_over(&self.state, &wanted, |spec| {
            spec.stack.as_ref() == Some(&stack.name)
        });
    }

    fn service(
        &mut self,
        name: &str,
        wanted: &StackService,
        ids: &Ids,
        new_id: &mut impl FnMut() -> u128,
    ) {
        let mut spec = wanted.spec.clone();
        spec.fit_to_schedule();
        if self.failing_over.contains(name) {
            spec.prepare_failover();
        }
        for (network, aliases) in &wanted.networks {
            // A missing network has been reported already.
            let Some(id) = ids.networks.get(network) else {
                return;
            };
            spec.template.networks.push(NetworkAttachment {
                network: *id,
                aliases: aliases.clone(),
            });
            let chosen = wanted.addresses.get(network);
            spec.addresses.extend(chosen.map(|addr| TaskAddress {
                network: *id,
                addr: *addr,
            }));
        }
        for file in &wanted.payloads {
            let Some(payload) = ids.payloads.get(&file.source).copied() else {
                return;
            };
            let file = file.clone();
            let templating = self.templating(payload, &spec);
            spec.template.payloads.push(PayloadRef {
                payload,
                file,
                templating,
            });
        }
        if let Some(feature) = spec.newest_feature()
            && feature.is_missing_at(self.state.level())
        {
            return self
                .problems
                .push(message!("service {name}: {feature}: {OLD_MANAGER}"));
        }
        self.fit_level(&mut spec);
        self.problems
            .extend(crate::open_ports::problem(&self.state, &spec).map(Into::into));
        let protocols = spec.ports.iter().map(|port| port.protocol);
        let mut protocols = protocols.chain(spec.ingress_ports.iter().map(|port| port.protocol));
        if protocols.any(|protocol| protocol == Protocol::Sctp)
            && let Some(old) = networks::old_manager(&self.state)
        {
            self.problems
                .push(message!("service {name}: SCTP ports: {old}"));
            return;
        }
        if !self.prepare_routes(&mut spec, ids, new_id) {
            return;
        }
        self.put_service(spec, ServiceId(new_id()));
    }

    /// Creates a service with this id, or updates the one that has its name.
    fn put_service(&mut self, spec: ServiceSpec, id: ServiceId) {
        let name = spec.name.clone();
        match self.state.service_by_name(&name).cloned() {
            None => self.new_service(spec, id, None),
            Some(there) if there.spec.stack != spec.stack => {
                let owner = there.spec.stack.as_ref().map_or_else(
                    || "belongs to no stack".to_owned(),
                    |stack| format!("belongs to stack {stack}"),
                );
                self.problems.push(message!("service {name} exists already and {owner}: use another name, or remove that service first"));
            }
            Some(there) => self.kept_service(&there, spec),
        }
    }

    /// Leaves out the optional settings that a manager of an earlier release would forget.
    fn fit_level(&mut self, spec: &mut ServiceSpec) {
        if self.state.level() < api::model::LEVEL_0_7 {
            spec.container_name = None;
            spec.expose.clear();
            spec.may_finish = false;
        }
        if self.state.level() < api::model::LEVEL_0_3 {
            (spec.variables.0, spec.gives_up) = (None, false);
        }
        if self.state.level() >= LEVEL_0_2 {
            return;
        }
        // Docker's clients send these two unasked.
        spec.docker_form = None;
        spec.platforms.clear();
    }

    fn new_service(&mut self, mut spec: ServiceSpec, id: ServiceId, update: Option<UpdateStatus>) {
        let name = spec.name.clone();
        // With its former id, a service that returns finds the volumes without a name that nodes haven't set aside yet.
        let mut changes = self.state.records::<DataChange>().map(|it| it.content);
        let former = changes.find(|it| {
            it.kind == DataChangeKind::SetAside && it.service_name == name && it.stack == spec.stack
        });
        let id = former.map_or(id, |it| it.service);
        drop(changes);
        if let Err(problem) = ports::choose(&self.state, &mut spec, None) {
            self.problems.push(problem.into());
            return;
        }
        match vips(&self.state, &spec, &BTreeMap::new()) {
            Ok(vips) => {
                let meta = api::model::Meta::default();
                let stop = self.stop_of_stack(&spec);
                let service = Service {
                    id,
                    meta,
                    spec,
                    template_revision: 0,
                    previous: None,
                    proven: None,
                    runs: None,
                    stop,
                    is_resuming: false,
                    update,
                    vips,
                };
                if self.push(Op::CreateService(Box::new(service))) {
                    self.reply.created.push(format!("service {name}"));
                }
            }
            Err(refusal) => self.problems.push(refusal.text),
        }
    }

    /// Leaves the binds of a service as they are while it runs on a node without project files. They would stop that task.
    fn spare_old_nodes(&mut self, there: &Service, spec: &mut ServiceSpec) {
        let has_files = |spec: &ServiceSpec| {
            spec.template
                .container
                .mounts
                .iter()
                .any(|mount| mount.options.project.is_some())
        };
        if has_files(&there.spec) || !has_files(spec) {
            return;
        }
        let tasks = self
            .state
            .tasks_of_service(there.id)
            .filter(|task| task.is_running());
        let mut nodes = tasks.filter_map(|task| self.state.nodes().get(&task.node?));
        if let Some(old) = nodes.find(|node| node.description.level < api::model::LEVEL_0_2_PRE) {
            spec.template
                .container
                .mounts
                .iter_mut()
                .for_each(|mount| mount.options.project = None);
            self.reply.add_remark(warning!(
                "no project files are copied for service {} until its node {} is upgraded",
                spec.name,
                lookup::name(old)
            ));
        }
    }

    fn kept_service(&mut self, there: &Service, mut spec: ServiceSpec) {
        self.spare_old_nodes(there, &mut spec);
        // The number of forced restarts isn't part of a file.
        spec.template.force = spec.template.force.max(there.spec.template.force);
        // The setting only concerns the tasks of a release, so it alone is no reason to update a service that works.
        if spec.template == there.spec.template && self.state.has_worked(there, self.at) {
            spec.may_finish &= there.spec.may_finish;
        }
        // A task that waits for the port of a route doesn't learn of its correction.
        let corrects_route =
            there.proven.is_some() && spec.routes_beyond(&there.spec).next().is_some();
        if spec.template != there.spec.template || corrects_route {
            // Managers of an earlier release don't know all settings. This one shows them that the tasks change.
            spec.template.force = there.spec.template.force + 1;
            keep_proven_tasks(there, &mut spec);
        }
        // After a rollback, its tasks may have copies of the project files. New ones mount the node's own files again.
        if self.resumes
            && !spec.job
            && spec.template == there.spec.template
            && !self
                .state
                .later_project_files(there, &spec.template)
                .is_empty()
        {
            spec.template.force += 1;
        }
        let is_other = |wanted: &TaskAddress| {
            there
                .vips
                .get(&wanted.network)
                .is_some_and(|vip| *vip != wanted.addr)
        };
        let note = match spec.addresses.iter().any(is_other) {
            true => {
                self.skipped.push(message!(
                    "service {} can't get another ipv4_address after its creation", spec.name;
                    "undo that change, or rename the service"
                ));
                " (keeps its address: another one applies once the stack is removed and deployed again)"
            }
            false => "",
        };
        let name = format!("{}{note}", spec.name);
        if spec.addresses != there.spec.addresses
            && there.own_addresses().next().is_some()
            && spec.template == there.spec.template
        {
            // Only a new task gets the new address.
            spec.template.force += 1;
        }
        if let Err(problem) = ports::choose(&self.state, &mut spec, Some(&there.spec)) {
            self.problems.push(problem.into());
            return;
        }
        // A service that is left of the removed stack or of a release is updated in any case, so that the scheduler doesn't
        // remove it.
        let is_paused = there.paused().is_some();
        let docker_form = std::mem::replace(&mut spec.docker_form, there.spec.docker_form.clone());
        let is_same = spec == there.spec;
        spec.docker_form = docker_form.or(spec.docker_form);
        if spec == there.spec && !self.is_new && !is_paused && self.state.leaving(there).is_none() {
            let list = match self.released.contains(&there.id) {
                true => &mut self.reply.updated,
                false => &mut self.reply.unchanged,
            };
            list.push(format!("service {name}"));
            if let Some(op) = hidden::new_marks(there, spec) {
                self.push(op);
            }
            return;
        }
        // Deploying the same again resumes an update that has failed.
        let resumed = UpdateStatus {
            started_at: self.at,
            ..UpdateStatus::default()
        };
        let is_resumed = (is_paused && (is_same || self.resumes))
            || (there.is_skipped() && (!spec.job || self.is_new));
        if is_resumed && spec.job && spec.template == there.spec.template {
            spec.template.force += 1;
        }
        let update = is_resumed.then_some(resumed);
        match vips(&self.state, &spec, &there.vips) {
            Ok(vips) => {
                let at_revision = there.meta.revision;
                let op = Op::UpdateService {
                    id: there.id,
                    spec: Box::new(spec),
                    vips,
                    at_revision,
                    update,
                };
                if self.push(op) {
                    // The service of a removed stack still exists while its last tasks end.
                    let list = match self.is_new {
                        true => &mut self.reply.created,
                        false => &mut self.reply.updated,
                    };
                    list.push(format!("service {name}"));
                }
            }
            Err(refusal) => self.problems.push(refusal.text),
        }
    }
}

/// Lets a service that returns to the settings that last worked keep the tasks that still have them.
fn keep_proven_tasks(there: &Service, spec: &mut ServiceSpec) {
    let proven = there.previous.as_deref().filter(|_| there.proven.is_some());
    if let Some(proven) = proven.filter(|it| it.template.has_same_settings(&spec.template))
        && !there.spec.template.has_same_settings(&spec.template)
    {
        spec.template.force = proven.template.force;
    }
}

fn vips(
    state: &State,
    spec: &ServiceSpec,
    old: &BTreeMap<NetworkId, std::net::Ipv4Addr>,
) -> Result<BTreeMap<NetworkId, std::net::Ipv4Addr>, Refusal> {
    match spec.endpoint_mode {
        EndpointMode::Dnsrr => Ok(BTreeMap::new()),
        EndpointMode::Vip => Ok(scheduler::allocate::vips(state, spec, old)?),
    }
}

/// Returns the networks of a stack.
pub fn networks_of_stack<'a>(
    state: &'a State,
    stack: &'a str,
) -> impl Iterator<Item = &'a Network> {
    state
        .networks()
        .values()
        .map(|network| &**network)
        .filter(move |network| network.spec.stack.as_deref() == Some(stack))
}

/// Returns the secrets and configs of a stack.
pub fn payloads_of_stack<'a>(
    state: &'a State,
    stack: &'a str,
) -> impl Iterator<Item = &'a Payload> {
    state
        .payloads()
        .values()
        .map(|payload| &**payload)
        .filter(move |payload| payload.spec.stack.as_deref() == Some(stack))
}

#[cfg(test)]
mod tests;
