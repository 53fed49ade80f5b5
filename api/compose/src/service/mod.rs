//! Reads `services:`. Each module reads the keys of one topic.

pub(super) mod build;
pub(super) mod build_contexts;
mod command;
pub(super) mod depends_on;
pub(super) mod deploy;
mod device_requests;
mod devices;
mod environment;
mod expose;
mod generic_resources;
mod healthcheck;
mod hosts;
mod image;
mod logging;
mod namespaces;
mod network_mode;
mod networks;
mod payloads;
mod peers;
mod ports;
mod process;
mod resources;
mod routes;
mod schedule;
mod security;
mod surprises;
mod update;
mod volumes;

use crate::field::{Field, Report};
use crate::keys::{self, SERVICE};
use crate::networks::Networks;
use crate::payloads::Payloads;
use crate::volumes::Volumes;
use crate::{Input, labels, names};
use api::model::{
    Dependency, Mount, NO_INIT_LABEL, NetworkMode, PayloadFile, PayloadKind, ServiceSpec,
    StackService,
};
use api::yaml::Node;
use api::yaml::shorten;
use depends_on::{AllTerms, Dependencies};
pub(super) use peers::Peers;

/// Everything in the file that a service may refer to.
pub(super) struct Scope<'a, 'n> {
    pub input: &'a Input<'a>,
    pub networks: &'a Networks,
    pub volumes: &'a Volumes,
    pub secrets: &'a Payloads,
    pub configs: &'a Payloads,
    pub services: &'a Peers<'n>,
}

impl Scope<'_, '_> {
    /// Returns the full name in the cluster, `STACK_KEY`, of a service in this file.
    pub fn full_name(&self, key: &str) -> String {
        format!("{}_{key}", self.input.stack)
    }
}

/// A service as written in the file.
pub(super) struct Read<'n> {
    pub service: StackService,
    /// Keys of the joined networks that need no declaration.
    pub implicit_networks: Vec<&'static str>,
    /// True if the service sets `restart` or `deploy.restart_policy`.
    pub has_restart: bool,
    /// False if the service has `x-auto-update: false`.
    pub is_updated: bool,
    pub depends_on: Dependencies<'n>,
    /// The key `x-routes`.
    pub routes: Option<Field<'n>>,
    pub build: Option<build::Build>,
}

/// Reads a service. `full` is its name in the cluster.
pub(super) fn read<'n>(
    scope: &Scope<'_, 'n>,
    field: &Field<'n>,
    full: &str,
    report: &mut Report<'_>,
) -> Read<'n> {
    if let Err(problem) = names::check_service(field.key, full) {
        report.refuse(field, problem);
    }
    let mut spec = ServiceSpec {
        name: full.into(),
        stack: Some(scope.input.stack.into()),
        ..ServiceSpec::default()
    };
    let mut files: Vec<PayloadFile> = Vec::new();
    let (mut tmpfs, mut shared): (Vec<Mount>, Vec<Mount>) = (Vec::new(), Vec::new());
    let (mut depends_on, mut terms) = (Dependencies::new(), AllTerms::new());
    let mut links = Dependencies::new();
    let mut init = None;
    let fields = field.fields(report, "a mapping with an image");
    let readable = fields.is_some();
    let mut fields = fields.unwrap_or_default();
    // Values under `deploy` replace those of other keys. A range of ports depends on the number of replicas.
    fields.sort_by_key(|key| (key.key == "ports", key.key == "deploy"));
    let mut is_updated = true;
    for key in &fields {
        if SERVICE.is_unset(key) && key.key != "image" {
            continue;
        }
        let container = &mut spec.template.container;
        match key.key {
            "image" => {
                if let Some(text) = key.text(report, "an image reference") {
                    image::check(text).unwrap_or_else(|problem| report.refuse(key, problem));
                    container.image = text.into();
                }
            }
            "platform" => container.platform = image::platform(report, key),
            "pull_policy" => container.pull_policy = image::pull_policy(report, key),
            "runtime" => image::check_runtime(report, key),
            "command" => container.command = command::read(report, key),
            "init" => init = key.flag(report),
            "entrypoint" => container.entrypoint = command::read(report, key),
            "environment" => container.env = environment::read(report, key, scope.input.env),
            "labels" => container.labels = labels::read(report, key),
            "volumes" => container.mounts = volumes::read(scope, key, report),
            "volumes_from" => {
                let (mounts, services) = volumes::read_from(scope, key, report);
                shared = mounts;
                links.extend(services);
            }
            "tmpfs" => tmpfs = volumes::read_tmpfs(key, report),
            "logging" => container.logging = logging::read(report, key),
            "healthcheck" => container.healthcheck = healthcheck::read(report, key),
            "ports" => {
                let ports = ports::read(report, key, spec.mode.replicas().unwrap_or(1));
                (spec.ports, spec.ingress_ports, spec.port_access) =
                    (ports.host, ports.ingress, ports.access);
            }
            "expose" => spec.expose = expose::read(key),
            "restart" => spec.template.restart = deploy::restart(report, key),
            "scale" => spec
                .mode
                .scale(key.number(report, 0, u32::MAX).unwrap_or(1)),
            "deploy" => deploy::read(report, key, field, &mut spec),
            "x-auto-update" => is_updated = key.flag(report).unwrap_or(true),
            "x-assets" => {
                let folders = key.strings(report, "the path of a folder");
                container.assets = folders.into_iter().map(|(_, path)| path).collect();
            }
            "x-routes" => spec.routes = routes::read(scope, key, report),
            "depends_on" => {
                (depends_on, terms) =
                    depends_on::read(&scope.services.keys, field.key, key, report);
            }
            "links" => links.extend(peers::read_links(scope.services, key, report)),
            "external_links" => peers::read_external_links(scope.services, key, report),
            "secrets" => files.extend(payloads::read(
                scope.secrets,
                key,
                PayloadKind::Secret,
                report,
            )),
            "configs" => files.extend(payloads::read(
                scope.configs,
                key,
                PayloadKind::Config,
                report,
            )),
            "container_name" => spec.container_name = network_mode::container_name(key),
            // Read together below.
            "networks" | "network_mode" | "build" => {}
            _ => {
                let known = process::read(report, key, container)
                    || hosts::read(report, key, container)
                    || security::read(scope, report, key, container)
                    || devices::read(report, key, container)
                    || resources::read(report, key, field, container);
                if !known {
                    keys::refuse(report, key, &SERVICE);
                }
            }
        }
    }
    spec.template.container.init = init == Some(true);
    if init == Some(false) {
        spec.labels.insert(NO_INIT_LABEL.into(), "true".into());
    }
    // Nodes don't receive a service's labels, so these placeholders are replaced here.
    for entry in &mut spec.template.container.env {
        *entry = api::template::expand_labels(entry, |key| match key {
            "com.docker.stack.namespace" => Some(scope.input.stack),
            key => spec.labels.get(key).map(String::as_str),
        });
    }
    if readable {
        image::check_missing(report, field, &fields);
    }
    let build = fields
        .iter()
        .find(|key| key.key == "build" && !key.is_null());
    let build =
        build.and_then(|key| build::read(scope, field, key, &mut spec.template.container, report));
    resources::check(report, field, &spec.template.container.resources);
    let mounts = &mut spec.template.container.mounts;
    volumes::add(report, field, mounts, tmpfs);
    // The service's own mounts hide those of other services.
    shared.retain(|mount| mounts.iter().all(|own| own.target != mount.target));
    volumes::add(report, field, mounts, shared);
    let joined = network_mode::read(scope, field, &fields, &mut spec, report);
    links.extend(namespaces::read(
        scope,
        field.key,
        &fields,
        &mut spec.template,
        report,
    ));
    let ports = fields.iter().find(|key| key.key == "ports");
    if let Some(ports) = ports {
        check_ports(report, ports, &mut spec);
    }
    surprises::warn(&fields, &spec, report);
    let assets = fields.iter().find(|key| key.key == "x-assets");
    if let Some((key, problem)) = assets.zip(spec.template.container.assets_problem()) {
        report.refuse(key, problem);
    }
    let routes = fields.iter().find(|key| key.key == "x-routes");
    if let Some((key, problem)) = routes.zip(spec.routes_problem()) {
        routes::refuse(report, key, problem);
    }
    for (name, item) in links.into_iter().chain(joined.shares) {
        if name != field.key && !depends_on.iter().any(|(other, _)| *other == name) {
            depends_on.push((name, item));
        }
    }
    let dependency = |(key, _): &(&str, _)| {
        let terms = terms.get(key).copied().unwrap_or_default();
        Dependency {
            service: scope.full_name(key),
            condition: terms.condition,
            restart: terms.restart,
        }
    };
    spec.depends_on = depends_on.iter().map(dependency).collect();
    spec.depends_on.sort();
    order_files(&mut files, &spec, field, report);
    let policy = field.get("deploy").and_then(|it| it.get("restart_policy"));
    let mut restarts = field
        .get("restart")
        .into_iter()
        .chain(policy.map(|it| &it.node));
    let update = field
        .get("deploy")
        .and_then(|deploy| deploy.get("update_config"))
        .map(|update| &update.node);
    let may_roll_back = lacks_key(update, "failure_action")
        || spec.update.failure_action == api::model::FailureAction::Rollback;
    Read {
        is_updated,
        has_restart: restarts.any(|node| !node.value.is_null()),
        service: StackService {
            networks: joined.names,
            addresses: joined.addresses,
            payloads: files,
            is_built: false,
            may_roll_back,
            has_default_order: lacks_key(update, "order"),
            has_default_parallelism: lacks_key(update, "parallelism"),
            spec,
        },
        implicit_networks: joined.implicit,
        depends_on,
        routes: routes.cloned(),
        build,
    }
}

/// Returns true unless a mapping exists, and has a value for a key.
fn lacks_key(mapping: Option<&Node>, key: &str) -> bool {
    let value = mapping.and_then(|mapping| mapping.get(key));
    value.is_none_or(|entry| entry.node.value.is_null())
}

/// Removes the published ports of a service without interfaces of its own, or refuses them.
fn check_ports(report: &mut Report<'_>, field: &Field<'_>, spec: &mut ServiceSpec) {
    let (host, ingress) = (&mut spec.ports, &mut spec.ingress_ports);
    if host.is_empty() && ingress.is_empty() {
        return;
    }
    match spec.template.network_mode {
        NetworkMode::Networks => return,
        NetworkMode::Host if !spec.port_access.is_empty() => report.refuse_with(
            field,
            "with the node's own network, x-allow limits nothing",
            "remove network_mode: host, or use the node's firewall",
        ),
        NetworkMode::Host => {
            let is_moved = |published: u16, target: u16| published != 0 && published != target;
            if host
                .iter()
                .any(|port| is_moved(port.published, port.target))
                || ingress
                    .iter()
                    .any(|port| is_moved(port.published, port.target))
            {
                let notice = "ignored: with the node's own network, the program's ports are open as they are";
                report.warn(field, notice);
            }
        }
        NetworkMode::None => report.refuse_with(
            field,
            "a service without a network can't publish ports",
            "remove ports, or network_mode: none",
        ),
        NetworkMode::Service(_) => report.refuse_with(
            field,
            "a service that uses another one's network can't publish ports",
            "publish them on the other service",
        ),
    }
    host.clear();
    ingress.clear();
}

/// Orders files by target, so that reordering the Compose file changes no task, and refuses a target that is used twice.
fn order_files(
    files: &mut [PayloadFile],
    spec: &ServiceSpec,
    field: &Field<'_>,
    report: &mut Report<'_>,
) {
    files.sort_by(|a, b| a.target.cmp(&b.target));
    for mount in &spec.template.container.mounts {
        if files.iter().any(|file| file.target == mount.target) {
            let shown = shorten(&mount.target);
            let problem =
                format!("a volume and a secret or a config have the same target {shown:?}");
            report.refuse_with(field, problem, "change one of the targets");
        }
    }
    for pair in files.windows(2) {
        // Duplicates among the secrets, or among the configs, were already reported.
        if let [a, b] = pair
            && a.target == b.target
            && a.source.kind != b.source.kind
        {
            let shown = shorten(&a.target);
            let problem = format!("a secret and a config have the same target {shown:?}");
            report.refuse_with(field, problem, "change one of the targets");
        }
    }
}
