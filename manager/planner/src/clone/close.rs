//! Makes a stack harmless, and refuses each change that would open a copy again. Pure.

use crate::isolate::{Purpose, isolate};
use crate::refusal::Refusal;
use api::message;
use api::model::{
    CLONE_LABEL, CloneStep, Labels, Mount, MountOptions, MountSource, NetworkMode, NetworkSpec,
    PayloadSpec, ProjectKind, Route, ServiceId, ServiceMode, ServiceSpec, StackClone, StackService,
    StackSpec, Timestamp, VolumePolicy,
};
use api::state::{Op, State, Transaction};
use api::template::{depends_on_node, is_template};
use scheduler::volumes::{Data, SlotRef, plugin_of};
use std::collections::BTreeMap;

/// Begins the short name of the volume that stands for a data folder.
pub const FOLDER_PREFIX: &str = "folder-";
/// Files of a node that a copy may read.
const TIME_ZONES: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"];

/// Returns a name without that of its stack.
pub fn short<'n>(stack: &str, name: &'n str) -> &'n str {
    name.strip_prefix(stack)
        .and_then(|rest| rest.strip_prefix('_'))
        .unwrap_or(name)
}

/// Returns the volumes and folders of a slot.
pub fn data(spec: &ServiceSpec, slot: u32) -> impl Iterator<Item = Data<'_>> {
    SlotRef::of_spec(ServiceId(0), spec, slot).data()
}

/// Returns the numbers of a service's slots. One stands for a service without tasks.
pub fn slots(spec: &ServiceSpec) -> std::ops::RangeInclusive<u32> {
    1..=spec.mode.replicas().unwrap_or(1).max(1)
}

/// Returns the names of the volumes and folders of all slots.
pub fn data_names(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    slots(spec)
        .flat_map(|slot| data(spec, slot))
        .map(|data| data.name)
}

/// Returns true for a bind that only brings settings.
fn is_setting(mount: &Mount) -> bool {
    mount.bind_root().is_some_and(|path| {
        TIME_ZONES.contains(&path) || mount.project_kind() == ProjectKind::Copied
    })
}

/// Returns the first setting through which a service reaches beyond its stack, as the predicate of a sentence.
fn outreach(spec: &ServiceSpec) -> Option<String> {
    let mut rest = spec.clone();
    let mounts = &mut rest.template.container.mounts;
    mounts.retain(|mount| !(mount.read_only && is_setting(mount)));
    let of_mount = mounts.iter().find_map(|mount| match &mount.source {
        MountSource::Bind(path) => Some(format!("mounts {path} of its node")),
        MountSource::Volume(name)
            if is_template(name) && (depends_on_node(name) || name.contains(".ID")) =>
        {
            Some(format!(
                "mounts a volume at {} whose name depends on a node or an id",
                mount.target
            ))
        }
        _ => None,
    });
    of_mount.or_else(|| rest.outreach().map(Into::into))
}

/// A stack as its copy gets it.
#[derive(Default)]
pub struct Closed {
    pub stack: StackSpec,
    /// Services that can't be made harmless, by their short names, each with a predicate. `stack` lacks them.
    pub refused: BTreeMap<String, String>,
}

/// The copy, and the stack or the file that it is made from.
pub struct Closer<'a> {
    pub state: &'a State,
    pub name: &'a str,
    pub clone: &'a StackClone,
    pub file: &'a StackSpec,
}

impl Closer<'_> {
    /// Returns the name that an object has in the copy.
    pub fn own(&self, name: &str) -> String {
        let rest = Some(short(&self.file.name, name)).filter(|rest| *rest != name);
        format!(
            "{}_{}",
            self.name,
            rest.unwrap_or_else(|| short(&self.clone.source, name))
        )
    }

    pub fn close(&self) -> Closed {
        let mut closed = Closed::default();
        closed.stack.name = self.name.into();
        closed.stack.inactive = self
            .file
            .inactive
            .iter()
            .map(|name| self.own(name))
            .collect();
        let is_kept = |service: &&StackService| {
            service.spec.schedule.is_none()
                && !self
                    .clone
                    .without
                    .iter()
                    .any(|name| name == short(&self.file.name, &service.spec.name))
        };
        let kept = Vec::from_iter(self.file.services.values().filter(is_kept));
        let mut routes = self.routes(&kept);
        for old in kept {
            let mut service = self.service(old);
            service.spec.routes = routes.remove(old.spec.name.as_str()).unwrap_or_default();
            let is_remote = |name: &String| {
                plugin_of(self.state, name).is_some()
                    || self
                        .state
                        .nodes()
                        .values()
                        .any(|node| node.description.shares.contains(name))
            };
            let remote = data_names(&old.spec)
                .find(is_remote)
                .map(|name| format!("mounts volume {name}, which is a share or a plugin's"));
            match remote.or_else(|| outreach(&service.spec)) {
                Some(reason) => drop(
                    closed
                        .refused
                        .insert(short(self.name, &service.spec.name).into(), reason),
                ),
                None => self.add(&mut closed.stack, old, service),
            }
        }
        let names = Vec::from_iter(closed.stack.services.keys().cloned());
        for service in closed.stack.services.values_mut() {
            service
                .spec
                .depends_on
                .retain(|on| names.contains(&on.service));
        }
        closed.stack.payloads.sort_by_key(PayloadSpec::key);
        closed.stack.payloads.dedup();
        closed.stack.external_payloads.extend(
            self.clone
                .route
                .iter()
                .flat_map(Route::secrets)
                .map(|secret| secret.key()),
        );
        closed.stack.external_payloads.sort();
        closed.stack.external_payloads.dedup();
        closed
    }

    /// Returns a service without its routes, networks, secrets and configs.
    fn service(&self, old: &StackService) -> StackService {
        // All fields are named, so that a new one doesn't compile without a decision.
        #[rustfmt::skip]
        let ServiceSpec {
            name, mode, endpoint_mode, mut template, registry_auth, mut depends_on, update, rollback, job, gives_up, may_finish, max_concurrent,
            platforms, variables, expose,
            container_name: _, stack: _, labels: _, ports: _, ingress_ports: _, port_access: _, routes: _, schedule: _, addresses: _, docker_form: _,
        } = old.spec.clone();
        isolate(&mut template, Purpose::Clone);
        for mount in &mut template.container.mounts {
            self.mount(mount);
        }
        depends_on
            .iter_mut()
            .for_each(|on| on.service = self.own(&on.service));
        // A further replica could start on another node, without the data.
        let is_single = (self.clone.is_rehearsal() || data(&old.spec, 1).next().is_some())
            && !data(&old.spec, 1).any(|data| data.is_template);
        let mode = if is_single {
            ServiceMode::Replicated {
                replicas: mode.replicas().unwrap_or(1).min(1),
            }
        } else {
            mode
        };
        #[rustfmt::skip]
        let spec = ServiceSpec {
            name: self.own(&name), stack: Some(self.name.into()),
            mode, endpoint_mode, template, registry_auth, depends_on, update, rollback, job, gives_up, may_finish, max_concurrent, platforms, variables,
            expose,
            ..ServiceSpec::default()
        };
        StackService {
            spec,
            ..StackService::default()
        }
    }

    fn mount(&self, mount: &mut Mount) {
        mount.read_only |= is_setting(mount);
        if let Some(folder) = mount
            .options
            .project
            .take_if(|path| path.kind.is_data() && path.root.is_none())
        {
            let name = folder
                .written
                .trim_start_matches("./")
                .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
            (mount.source, mount.options) = (
                MountSource::Volume(format!("{FOLDER_PREFIX}{name}")),
                MountOptions {
                    no_copy: true,
                    ..MountOptions::default()
                },
            );
        }
        if let MountSource::Volume(name) = &mut mount.source {
            *name = self.own(name);
            mount.options.labels = [(CLONE_LABEL.into(), self.clone.id.to_string())].into();
        }
    }

    /// Adds a service with its own networks, volumes, secrets and configs.
    fn add(&self, stack: &mut StackSpec, old: &StackService, mut service: StackService) {
        let (owner, own) = (
            Some(self.name.to_owned()),
            short(self.name, &service.spec.name),
        );
        let mut networks = old.networks.clone();
        // A task without a network has a way out.
        if networks.is_empty() && service.spec.template.network_mode != NetworkMode::None {
            networks.insert("default".into(), vec![own.into()]);
        }
        for (network, mut aliases) in networks {
            let known = self
                .state
                .network_by_name(&self.own(&network))
                .or(self.state.network_by_name(&network));
            let like = known
                .map(|known| &known.spec)
                .or(self.file.networks.get(&network))
                .cloned()
                .unwrap_or_default();
            let name = self.own(&network);
            aliases.push(format!("{}_{own}", self.clone.source));
            aliases.sort();
            aliases.dedup();
            service.networks.insert(name.clone(), aliases);
            let spec = NetworkSpec {
                name,
                stack: owner.clone(),
                internal: true,
                encrypted: like.encrypted,
                ipv6: like.ipv6,
                mtu: like.mtu,
                ..NetworkSpec::default()
            };
            stack.networks.insert(spec.name.clone(), spec);
        }
        for mut file in old.payloads.iter().cloned() {
            let stored = self
                .state
                .payloads_named(&file.source)
                .next_back()
                .map(|payload| &payload.spec);
            match self
                .file
                .payloads
                .iter()
                .find(|payload| payload.key() == file.source)
                .or(stored)
                .cloned()
            {
                Some(payload) => {
                    file.source.name = self.own(&payload.name);
                    stack.payloads.push(PayloadSpec {
                        name: file.source.name.clone(),
                        stack: owner.clone(),
                        labels: Labels::new(),
                        ..payload
                    });
                }
                // The plan reports it as missing.
                None => stack.external_payloads.push(file.source.clone()),
            }
            service.payloads.push(file);
        }
        for mount in &service.spec.template.container.mounts {
            if let MountSource::Volume(name) = &mount.source {
                stack
                    .volumes
                    .insert(name.clone(), mount.options.labels.clone());
                stack.policies.insert(
                    name.clone(),
                    VolumePolicy {
                        skips_backup: true,
                        ..VolumePolicy::default()
                    },
                );
            }
        }
        stack.services.insert(service.spec.name.clone(), service);
    }

    /// Returns the routes of the stack's main host, at the copy's host and with its limits, by their services.
    fn routes<'s>(&self, services: &[&'s StackService]) -> BTreeMap<&'s str, Vec<Route>> {
        let Some(guard) = &self.clone.route else {
            return BTreeMap::new();
        };
        let all = services
            .iter()
            .flat_map(|service| service.spec.served_routes());
        let Some(main) = all.min_by_key(|route| {
            (
                route.host != guard.host,
                route.path.len(),
                route.host.len(),
                &route.host,
            )
        }) else {
            let ports = services.iter().flat_map(|service| {
                service
                    .spec
                    .published()
                    .map(|(port, _)| (service.spec.name.as_str(), port))
            });
            let best = ports.min_by_key(|(_, port)| {
                ![80, 8080, 8000, 3000]
                    .iter()
                    .any(|web| [port.published, port.target].contains(web))
            });
            return BTreeMap::from_iter(best.map(|(name, port)| {
                (
                    name,
                    vec![Route {
                        port: port.target,
                        ..guard.clone()
                    }],
                )
            }));
        };
        let moved = |route: &Route| Route {
            host: guard.host.clone(),
            allow: guard.allow.clone(),
            basic_auth: guard.basic_auth.clone(),
            certificate: None,
            key: None,
            forward_auth: None,
            error_page: None,
            ..route.clone()
        };
        let of_service = |spec: &'s ServiceSpec| {
            (
                spec.name.as_str(),
                spec.served_routes()
                    .filter(|route| route.host == main.host)
                    .map(moved)
                    .collect(),
            )
        };
        services
            .iter()
            .map(|service| of_service(&service.spec))
            .collect()
    }
}

/// Returns the predicate of a sentence about a setting that a copy's service must not have.
fn opening(
    state: &State,
    (name, clone): (&str, &StackClone),
    spec: &ServiceSpec,
) -> Option<String> {
    let template = &spec.template;
    let limits = |route: &Route| {
        (
            route.host.clone(),
            route.allow.clone(),
            route.basic_auth.as_ref().map(|secret| secret.key()),
            route.forward_auth.clone(),
        )
    };
    let is_closed = |id| {
        state.networks().get(id).is_some_and(|network| {
            network.spec.internal && network.spec.stack.as_deref() == Some(name)
        })
    };
    let has_way_out = template.network_mode != NetworkMode::None
        && (template.networks.is_empty()
            || !template.networks.iter().all(|on| is_closed(&on.network)));
    let settings = [
        (spec.published().next().is_some(), "publishes a port"),
        (spec.schedule.is_some(), "has a schedule"),
        (
            spec.routes
                .iter()
                .any(|route| Some(limits(route)) != clone.route.as_ref().map(limits)),
            "has a route without the copy's host and limits",
        ),
        (has_way_out, "can connect to the outside"),
    ];
    let setting = settings
        .into_iter()
        .find_map(|(is_set, text)| is_set.then(|| text.into()));
    let foreign = || {
        data_names(spec)
            .find(|volume| !clone.has_volume(volume))
            .map(|volume| format!("mounts volume {volume}, which isn't the copy's"))
    };
    setting.or_else(|| outreach(spec)).or_else(foreign)
}

/// Refuses a transaction that opens a copy, or gives another service a part of one.
pub fn judge(before: &State, ops: &[Op], at: Timestamp) -> Result<(), Refusal> {
    let specs = Vec::from_iter(ops.iter().filter_map(|op| match op {
        Op::CreateService(service) => Some(&service.spec),
        Op::UpdateService { spec, .. } => Some(&**spec),
        _ => None,
    }));
    if specs.is_empty() || before.records::<StackClone>().next().is_none() {
        return Ok(());
    }
    let mut after = before.clone();
    after.apply(
        before.revision() + 1,
        Transaction {
            at,
            ops: ops.to_vec(),
        },
    )?;
    for (spec, stored) in specs
        .into_iter()
        .flat_map(|spec| std::iter::repeat(spec).zip(after.records::<StackClone>()))
    {
        let (service, name, clone) = (&spec.name, stored.name, stored.content);
        let stack = spec
            .template
            .one_off
            .as_ref()
            .map_or(&spec.stack, |command| &command.stack);
        if stack.as_deref() != Some(name) {
            let networks = spec
                .template
                .networks
                .iter()
                .filter_map(|on| Some(&after.networks().get(&on.network)?.spec));
            let networks = networks
                .filter(|network| network.stack.as_deref() == Some(name))
                .map(|network| network.name.clone());
            if let Some(part) = data_names(spec)
                .filter(|volume| clone.has_volume(volume))
                .chain(networks)
                .next()
            {
                return Err(Refusal::first(
                    message!("service {service} can't use {part}, which belongs to the temporary copy {name}"; "use another name"),
                ));
            }
        } else if clone.step == CloneStep::Expired
            || clone.step == CloneStep::Removing && after.stacks().contains_key(name)
        {
            return Err(super::busy(before, name, clone));
        } else if let Some(reason) = opening(&after, (name, clone), spec) {
            let cause = message!(
                "stack {name} is a closed copy of {}, and with this change, service {service} {reason}",
                clone.source
            );
            return Err(Refusal::first(cause.and(match spec.published().next() {
                Some(_) => api::advice!("to reach a port such as 80 from your machine: {command}" => port_forward(service)),
                None => api::advice!("change the copy with a deploy, which keeps it closed"),
            })));
        }
    }
    Ok(())
}
