//! Finds settings with addresses that are only valid under Docker.
//!
//! A list of trusted proxies that matches no proxy makes each visitor seem to come from a private address. Many applications let
//! such clients in without a password.

use super::{Changed, Effect, Found};
use crate::lookup;
use api::model::{EffectKind, NetworkId, NetworkMode, ServiceSpec};
use api::state::{Op, State};
use api::yaml::shorten;
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Address of the machine on Docker's default bridge.
const DOCKER_GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
/// Subnet of Docker's default bridge, and that of the first network of a Compose project.
const DOCKER_SUBNETS: [Ipv4Net; 2] = [
    Ipv4Net::new_assert(Ipv4Addr::new(172, 17, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 18, 0, 0), 16),
];
/// The default pool of the cluster's networks.
const OWN_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);

/// A variable or an argument of a service.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Setting<'a> {
    /// Absent for an argument.
    name: Option<&'a str>,
    value: &'a str,
}

/// A setting that doesn't work here.
struct Problem {
    /// The predicate of a sentence about the setting.
    text: String,
    alternative: String,
}

pub(super) fn judge(state: &State, ops: &[Op], service: Changed<'_>, found: &mut Found) {
    let spec = service.new;
    if spec.template.network_mode == NetworkMode::Host {
        return;
    }
    let networks = spec.template.networks.iter();
    let subnets: Vec<Ipv4Net> = networks
        .filter_map(|attachment| subnet_of(state, ops, attachment.network))
        .collect();
    for setting in settings(spec) {
        // Such a list names all private ranges, and only chooses the way to a server.
        if setting
            .name
            .is_some_and(|name| name.eq_ignore_ascii_case("no_proxy"))
        {
            continue;
        }
        let problem = docker_address(setting.value, &subnets)
            .or_else(|| trusted_service(state, ops, spec, setting));
        let Some(problem) = problem else {
            continue;
        };
        // A renamed service and a clone repeat a setting that is in force.
        if lookup::services(state).any(|other| settings(&other.spec).any(|own| own == setting)) {
            continue;
        }
        let name = setting.name.map_or("an argument".to_owned(), shorten);
        let text = format!("{name} of service {} {}", spec.name, problem.text);
        let stack = spec.stack.as_deref();
        let effect = Effect::new(EffectKind::DockerAddress, &spec.name, stack, text);
        found
            .effects
            .push(effect.with_alternative(problem.alternative));
    }
}

fn settings(spec: &ServiceSpec) -> impl Iterator<Item = Setting<'_>> {
    let container = &spec.template.container;
    let variables = container.env.iter().filter_map(|entry| {
        let (name, value) = entry.split_once('=')?;
        Some(Setting {
            name: Some(name),
            value,
        })
    });
    let arguments = container.command.iter().flatten();
    variables.chain(arguments.map(|value| Setting { name: None, value }))
}

fn subnet_of(state: &State, ops: &[Op], id: NetworkId) -> Option<Ipv4Net> {
    if let Some(network) = state.networks().get(&id) {
        return Some(network.subnet);
    }
    ops.iter().find_map(|op| match op {
        Op::CreateNetwork(network) if network.id == id => Some(network.subnet),
        _ => None,
    })
}

/// Judges a value with an address that only Docker's networks have. `subnets` are those of the service's networks.
fn docker_address(value: &str, subnets: &[Ipv4Net]) -> Option<Problem> {
    let words: Vec<&str> = value
        .split(|c: char| !c.is_ascii_digit() && c != '.' && c != '/')
        .map(|word| word.trim_start_matches('/'))
        .collect();
    let listed: Vec<Ipv4Net> = words.iter().filter_map(|word| word.parse().ok()).collect();
    let has_containers = listed
        .iter()
        .any(|net| net.contains(&OWN_POOL) || subnets.iter().any(|subnet| net.contains(subnet)));
    if has_containers
        || subnets
            .iter()
            .any(|subnet| subnet.contains(&DOCKER_GATEWAY))
    {
        return None;
    }
    let of_docker = listed
        .iter()
        .find(|net| DOCKER_SUBNETS.iter().any(|subnet| net.contains(subnet)));
    if let Some(net) = of_docker {
        let own = subnets.iter().find(|subnet| !OWN_POOL.contains(*subnet));
        return Some(Problem {
            text: format!(
                "has {net}, the addresses of Docker's containers, which match no container or proxy here"
            ),
            alternative: format!("To match them, add {}.", own.unwrap_or(&OWN_POOL)),
        });
    }
    let gateway = DOCKER_GATEWAY.to_string();
    let has_gateway = words
        .iter()
        .any(|word| word.split('/').next() == Some(&gateway));
    has_gateway.then(|| Problem {
        text: format!(
            "has {gateway}, the machine's address under Docker, which it doesn't have here"
        ),
        alternative:
            "Use host.docker.internal, with extra_hosts: [\"host.docker.internal:host-gateway\"]."
                .into(),
    })
}

/// Judges a list of trusted proxies that names a service of the stack. Its requests don't come from the address of that name.
fn trusted_service(
    state: &State,
    ops: &[Op],
    spec: &ServiceSpec,
    setting: Setting<'_>,
) -> Option<Problem> {
    if !setting.name?.contains("TRUSTED_PROX") {
        return None;
    }
    let stack = spec.stack.as_deref()?;
    let proxy = setting.value.split([',', ' ']).find(|word| {
        let name = format!("{stack}_{word}");
        state.service_by_name(&name).is_some()
            || ops
                .iter()
                .any(|op| matches!(op, Op::CreateService(new) if new.spec.name == name))
    })?;
    Some(Problem {
        text: format!(
            "names the service {proxy}, whose requests don't come from the address of that name here"
        ),
        alternative: format!("To match them, write tasks.{proxy}."),
    })
}
