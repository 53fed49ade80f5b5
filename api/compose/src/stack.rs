//! The top level of the file.

use super::field::{Field, Report};
use super::keys::{self, SERVICE, TOP};
use super::networks::{self, Networks};
use super::payloads::{self, Payloads};
use super::service::{self, Peers, Scope, build::Build, depends_on, deploy};
use super::volumes::{self, Volumes};
use super::{Input, marks};
use api::model::{DependencyCondition, NetworkSpec, PayloadKind, StackSpec};
use api::yaml::Node;
use std::collections::{BTreeMap, BTreeSet};

/// Reads all sections. Networks, volumes, secrets and configs come first, since services refer to them.
pub(super) fn read(
    input: &Input<'_>,
    root: &Node,
    builds: &mut Vec<Build>,
    report: &mut Report<'_>,
) -> StackSpec {
    let mut spec = StackSpec {
        name: input.stack.into(),
        ..StackSpec::default()
    };
    let root = Field::root(root);
    if root.is_null() {
        report.error(
            None,
            "",
            "the file is empty".into(),
            Some("add services:".into()),
        );
        return spec;
    }
    let Some(sections) = root.fields(report, "a mapping with services") else {
        return spec;
    };

    let (mut services, mut networks, mut volumes) = (None, None, None);
    let (mut secrets, mut configs) = (None, None);
    for section in sections {
        match section.key {
            "services" => services = Some(section),
            "networks" => networks = Some(section),
            "volumes" => volumes = Some(section),
            "secrets" => secrets = Some(section),
            "configs" => configs = Some(section),
            // Ignored: files of all versions are read the same way.
            "version" => {}
            "x-auto-update" => spec.auto_update = super::auto_update::read(report, &section),
            "x-backup-all" => {
                spec.backup_all = super::backup::read_all(report, &section, input.stack)
            }
            "name" => warn_name(input, &section, report),
            _ => keys::refuse(report, &section, &TOP),
        }
    }
    let networks =
        networks.map_or_else(Networks::none, |s| networks::read(report, &s, input.stack));
    let volumes_node = volumes.as_ref().map(|section| section.node);
    let volumes = volumes.map_or_else(Volumes::none, |s| volumes::read(report, &s, input));
    let read_payloads = |section: &Option<Field<'_>>, kind, report: &mut Report<'_>| match section {
        Some(section) => payloads::read(input, section, kind, report),
        None => Payloads::none(kind),
    };
    let read_secrets = read_payloads(&secrets, PayloadKind::Secret, report);
    let read_configs = read_payloads(&configs, PayloadKind::Config, report);
    match services {
        Some(section) => {
            let peers = Peers::new(&section);
            let scope = Scope {
                input,
                networks: &networks,
                volumes: &volumes,
                secrets: &read_secrets,
                configs: &read_configs,
                services: &peers,
            };
            read_services(&scope, &section, volumes_node, report, &mut spec, builds);
        }
        None => {
            let cure = Some("add services: with at least one service".into());
            report.error(None, "services", "the section is missing".into(), cure);
        }
    }
    spec.networks.extend(networks.own);
    spec.external_networks = networks.external;
    spec.volumes = volumes.own;
    spec.policies = volumes.policies;
    super::standby::apply(report, &mut spec);
    for payloads in [read_secrets, read_configs] {
        spec.payloads.extend(payloads.own);
        spec.external_payloads.extend(payloads.external);
    }
    if let Some(section) = configs.or(secrets) {
        payloads::check_total(report, &section, &spec.payloads);
    }
    spec
}

/// Warns about a `name:` that differs from the stack's name, which comes from the command line.
fn warn_name(input: &Input<'_>, section: &Field<'_>, report: &mut Report<'_>) {
    if let Some(name) = section.text(report, "a name")
        && name != input.stack
    {
        report.warn(
            section,
            format!(
                "ignored; the command line sets the stack name to {}",
                input.stack
            ),
        );
    }
}

/// Makes jobs of the services that others wait for to complete, such as migrations: otherwise they would start again.
/// `unset` are the services without a restart setting.
fn end_awaited_services(spec: &mut StackSpec, unset: &BTreeSet<String>) {
    let services = spec.services.values();
    let dependencies = services.flat_map(|service| &service.spec.depends_on);
    let awaited = dependencies.filter(|on| on.condition == DependencyCondition::Completed);
    let names: BTreeSet<String> = awaited.map(|on| on.service.clone()).collect();
    for name in names {
        if let Some(service) = spec.services.get_mut(&name) {
            deploy::end_on_success(&mut service.spec);
            service.spec.gives_up = unset.contains(&name);
        }
    }
}

/// Lets the services without a restart setting, which are in `unset`, end with 0 during their release. A service with a route or
/// a published port is a server, so such an end remains a failure.
fn let_helpers_finish(spec: &mut StackSpec, unset: &BTreeSet<String>) {
    for (name, service) in &mut spec.services {
        let service = &mut service.spec;
        let is_server = !service.routes.is_empty() || service.published().next().is_some();
        service.may_finish = unset.contains(name) && !service.job && !is_server;
    }
}

fn read_services<'n>(
    scope: &Scope<'_, 'n>,
    section: &Field<'n>,
    volumes: Option<&Node>,
    report: &mut Report<'_>,
    spec: &mut StackSpec,
    builds: &mut Vec<Build>,
) {
    let Some(services) = section.fields(report, "a mapping of services") else {
        return;
    };
    if services.is_empty() {
        report.refuse_with(section, "the section is empty", "add at least one service");
    }
    // DNS ignores case.
    let mut seen = BTreeSet::new();
    let mut implicit_networks = BTreeSet::new();
    let mut urls = BTreeMap::new();
    let mut depends_on = BTreeMap::new();
    let mut without_restart = BTreeSet::new();
    for field in services {
        if keys::extensions::refuse_as_name(report, &field, &SERVICE) {
            continue;
        }
        if !seen.insert(field.key.to_lowercase()) {
            report.refuse_with(
                &field,
                "another service's name differs only in letter case, which DNS ignores",
                "rename one of them",
            );
        }
        let full = scope.full_name(field.key);
        let mut read = service::read(scope, &field, &full, report);
        read.service.spec.variables = marks::of_service(
            field.node,
            &read.service.spec,
            volumes,
            &report.from_variables,
        );
        for route in &read.service.spec.routes {
            let url = route.url();
            if let Some((other, key)) = urls
                .insert(url.clone(), field.key)
                .zip(read.routes.as_ref())
            {
                let problem = format!("service {other} also has the route {url}");
                report.refuse_with(key, problem, "use another host name or path");
            }
        }
        if let Some(build) = read.build {
            build.add_to(builds);
        }
        implicit_networks.extend(read.implicit_networks);
        depends_on.insert(field.key, read.depends_on);
        if !read.has_restart {
            without_restart.insert(full.clone());
        }
        if let Some(policy) = spec.auto_update.as_mut().filter(|_| !read.is_updated) {
            policy.excluded.insert(full.clone());
        }
        spec.services.insert(full, read.service);
    }
    // A worker may only name the image that another service builds.
    for service in spec.services.values_mut() {
        let image = &service.spec.template.container.image;
        service.is_built = builds.iter().any(|build| build.tags.contains(image));
    }
    depends_on::refuse_circles(&depends_on, report);
    for (key, item) in depends_on.values().flatten() {
        let other = spec.services.get(&scope.full_name(key));
        if other.is_some_and(|other| other.spec.schedule.is_some()) {
            report.refuse_with(
                item,
                format!("{key} runs only on its schedule, so no service can wait for it"),
                "remove this dependency, or depend on a copy of that service without x-schedule",
            );
        }
    }
    end_awaited_services(spec, &without_restart);
    let_helpers_finish(spec, &without_restart);
    implicit_networks.retain(|key| !scope.networks.has(key));
    for key in implicit_networks {
        let name = scope.networks.full_name(key, scope.input.stack);
        if scope.networks.is_taken(&name) {
            report.refuse_with(
                section,
                format!(
                    "services that set no networks need the default network {name}, but another network in \
                     this file has that name"
                ),
                "rename that network, or add networks: to these services",
            );
        }
        let stack = Some(scope.input.stack.into());
        spec.networks.insert(
            name.clone(),
            NetworkSpec {
                name,
                stack,
                ..NetworkSpec::default()
            },
        );
    }
}
