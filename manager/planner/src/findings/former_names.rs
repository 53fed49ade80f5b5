//! Findings about settings that depend on a host name or an address that their node no longer has. Pure.

use api::model::{
    Command, Constraint, ConstraintKey, Cure, Finding, FindingKind, MountSource, Node, Quoted,
    Service, ServiceSpec, Severity, Subject,
};
use api::state::State;
use api::text::{few, inert};
use std::net::Ipv4Addr;

/// Returns at most one finding for each service, and one for each node.
pub fn findings(state: &State) -> Vec<Finding> {
    let formers = formers(state);
    let mut found = Vec::new();
    for service in state
        .services()
        .values()
        .filter(|service| service.spec.template.one_off.is_none())
    {
        found.extend(of_service(state, service, &formers));
    }
    found.extend(formers.iter().filter_map(|former| former.of_cluster(state)));
    found
}

/// Returns the first problem of a service. A machine often gets a new name and address at once, so the text has both.
fn of_service(state: &State, service: &Service, formers: &[Former<'_>]) -> Option<Finding> {
    if let Some(finding) = of_running_tasks(state, service) {
        return Some(with_addresses(finding, service, formers));
    }
    for (position, former) in formers.iter().enumerate() {
        if let Some(finding) = former.of_service(service) {
            // The finding names all settings with this address, and the service depends on none of the earlier ones.
            return Some(with_addresses(finding, service, &formers[position + 1..]));
        }
    }
    None
}

/// Adds to a finding the settings of a service that contain one of these former addresses.
fn with_addresses(mut finding: Finding, service: &Service, formers: &[Former<'_>]) -> Finding {
    for former in formers {
        let settings = former.settings_with_address(&service.spec);
        if !settings.is_empty() {
            let title = former.title();
            let settings = few(settings.iter().map(String::as_str));
            finding
                .cause
                .push_str(&inert(&format!(". It also depends on {title}: {settings}")));
        }
    }
    finding
}

/// A host name or an address that a node has had.
struct Former<'a> {
    node: &'a Node,
    name: &'a str,
}

/// Returns the former names and addresses that no other node has taken.
fn formers(state: &State) -> Vec<Former<'_>> {
    let mut formers = Vec::new();
    for node in state.nodes().values() {
        for name in &node.description.former_names {
            let mut others = state.nodes().values().filter(|other| other.id != node.id);
            if !others.any(|other| is_called(other, name)) {
                formers.push(Former { node, name });
            }
        }
    }
    formers
}

fn is_called(node: &Node, name: &str) -> bool {
    node.description.hostname.eq_ignore_ascii_case(name)
        || node.addr.to_string() == name
        || node
            .description
            .public_addresses
            .iter()
            .any(|address| address == name)
}

fn is_about_name(constraint: &Constraint) -> bool {
    matches!(constraint.key, ConstraintKey::Hostname | ConstraintKey::Ip)
}

/// Judges a service that runs on a node which no longer meets its constraints. Needs no former name, which older nodes lack.
fn of_running_tasks(state: &State, service: &Service) -> Option<Finding> {
    let constraints = &service.spec.template.placement.constraints;
    for constraint in constraints
        .iter()
        .filter(|constraint| constraint.equal && is_about_name(constraint))
    {
        let unsuitable = state
            .tasks_of_service(service.id)
            .filter(|task| task.is_running() && state.is_current(service, task))
            .filter_map(|task| state.nodes().get(&task.node?))
            .find(|node| !scheduler::meets_constraint(node, constraint));
        if let Some(node) = unsuitable {
            let cause = format!(
                "service {} can't start again on node {} ({}), which no longer meets its constraint {constraint}",
                service.spec.name, node.description.hostname, node.addr
            );
            return Some(warning(
                &Subject::service(service),
                cause,
                replace(service, constraint, node),
            ));
        }
    }
    None
}

fn warning(subject: &Subject, cause: String, cure: Cure) -> Finding {
    subject.finding(
        Severity::Warning,
        FindingKind::FormerName,
        inert(&cause),
        cure,
    )
}

/// Returns true if a node's machine has a new host name, which the node takes when clusterd restarts.
fn awaits_new_name(node: &Node) -> bool {
    node.description
        .former_names
        .contains(&node.description.hostname)
}

/// Returns the fix that lets a constraint mean a node again.
fn replace(service: &Service, old: &Constraint, node: &Node) -> Cure {
    let (key, value) = if old.key == ConstraintKey::Ip {
        (ConstraintKey::Ip, node.addr.to_string())
    } else if awaits_new_name(node) {
        (ConstraintKey::NodeId, node.id.to_string())
    } else {
        (ConstraintKey::Hostname, node.description.hostname.clone())
    };
    let new = Constraint {
        key,
        equal: old.equal,
        value,
    };
    Cure::new(
        "change the constraint, and do the same in the Compose file",
        Command::service_constraint(
            Quoted(vec![old.to_string()]),
            Quoted(vec![new.to_string()]),
            &service.spec.name,
        ),
    )
}

impl Former<'_> {
    fn address(&self) -> Option<Ipv4Addr> {
        self.name.parse().ok()
    }

    fn title(&self) -> String {
        let name = self.name;
        let node = &self.node.description.hostname;
        if self.address().is_some() {
            format!("{name}, a former address of node {node}")
        } else if name == node {
            format!(
                "the host name {name}, which its renamed machine gives up when clusterd restarts"
            )
        } else {
            format!("{name}, a former name of node {node}")
        }
    }

    fn is_in_constraint(&self, constraint: &Constraint) -> bool {
        is_about_name(constraint) && constraint.value.eq_ignore_ascii_case(self.name)
    }

    /// Returns true if this is an address that a text contains. A host name may also be that of a service or a database.
    fn is_address_in(&self, text: &str) -> bool {
        let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.');
        self.address().is_some() && numbers.any(|number| number.trim_matches('.') == self.name)
    }

    fn of_service(&self, service: &Service) -> Option<Finding> {
        let constraints = &service.spec.template.placement.constraints;
        let constraint = constraints
            .iter()
            .find(|constraint| self.is_in_constraint(constraint));
        let mut settings = self.settings_with_address(&service.spec);
        let mount = self.mount_with_host_name(&service.spec);
        settings.extend(mount.map(|source| format!("the mount of {source}")));
        settings.extend(constraint.map(|constraint| format!("the constraint {constraint}")));
        if settings.is_empty() {
            return None;
        }
        // A restart with another constraint would get an empty volume, so the mount comes first.
        let cure = match (mount, constraint) {
            (Some(_), _) => Cure::by_hand(format!(
                "the new name gives it an empty volume. To keep its data, write {} in place of the placeholder in the Compose file, and deploy again",
                inert(self.name)
            )),
            (None, Some(constraint)) => replace(service, constraint, self.node),
            (None, None) => {
                Cure::by_hand("write the new address in the Compose file, and deploy again")
            }
        };
        let cause = format!(
            "service {} depends on {}: {}",
            service.spec.name,
            self.title(),
            few(settings.iter().map(String::as_str))
        );
        Some(warning(&Subject::service(service), cause, cure))
    }

    fn settings_with_address(&self, spec: &ServiceSpec) -> Vec<String> {
        let Some(address) = self.address() else {
            return Vec::new();
        };
        let container = &spec.template.container;
        let mut settings = Vec::new();
        for port in spec
            .ingress_ports
            .iter()
            .filter(|port| port.addr == Some(address))
        {
            settings.push(format!("the published port {}", port.published));
        }
        for route in spec
            .routes
            .iter()
            .filter(|route| self.is_address_in(&route.host))
        {
            settings.push(format!("the route {}", route.url()));
        }
        for host in container
            .extra_hosts
            .iter()
            .filter(|host| host.address == self.name)
        {
            settings.push(format!("the extra host {}", host.name));
        }
        for (variable, value) in container
            .env
            .iter()
            .filter_map(|entry| entry.split_once('='))
        {
            if self.is_address_in(value) {
                settings.push(format!("the variable {variable}"));
            }
        }
        settings
    }

    /// Returns the source of a mount that has had this host name for its placeholder.
    fn mount_with_host_name<'s>(&self, spec: &'s ServiceSpec) -> Option<&'s str> {
        let known = &self.node.description;
        let may_have_data = known.hostname == self.name
            || known
                .volumes
                .iter()
                .any(|volume| volume.contains(self.name));
        if !may_have_data {
            return None;
        }
        spec.template
            .container
            .mounts
            .iter()
            .find_map(|mount| match &mount.source {
                MountSource::Volume(source) | MountSource::Bind(source)
                    if source.contains(".Node.Hostname") =>
                {
                    Some(source.as_str())
                }
                _ => None,
            })
    }

    fn of_cluster(&self, state: &State) -> Option<Finding> {
        let hostname = &self.node.description.hostname;
        let mut constraints = state.route_settings().constraints.iter();
        let public = &self.node.spec.public_addresses;
        let (setting, command) = if let Some(constraint) =
            constraints.find(|constraint| self.is_in_constraint(constraint))
        {
            (
                format!("the route constraint {constraint}"),
                Command::set_route_constraint(),
            )
        } else if public.iter().any(|address| address == self.name) {
            let others = public
                .iter()
                .filter(|address| *address != self.name)
                .cloned()
                .collect();
            (
                "--public-addr".to_owned(),
                Command::node_public_address(others, hostname),
            )
        } else {
            let mut repositories = state.repositories().values();
            let name = &repositories
                .find(|repository| self.is_address_in(&repository.location))?
                .name;
            (
                format!("repository {name}"),
                Command::repository_relocate(name),
            )
        };
        let cause = format!("{setting} depends on {}", self.title());
        Some(warning(
            &Subject::node(self.node.id, hostname),
            cause,
            Cure::new("set the new value", command),
        ))
    }
}
