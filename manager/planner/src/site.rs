//! Measures a stack as its visitors see it: chooses the probes, and reads their replies.

use crate::dispatch::routes::trial;
use api::convert::id_bytes;
use api::model::{
    AnswerKind, LEVEL_0_6, NodeId, Protocol, Route, Service, ServicePorts, ServiceSpec, SiteAnswer,
    SiteCheck, Task,
};
use api::proto::{ProbeTaskReply, ProbeTaskRequest, RouteBackend};
use api::state::State;
use std::collections::BTreeSet;

/// Longest wait for a page whose answer can't fail a release. The fix of a site that hangs is delayed by this time.
pub const SHORT_TIMEOUT_MS: u64 = 5_000;
/// Longest wait for a page that worked before the release.
pub const LONG_TIMEOUT_MS: u64 = 15_000;
/// Largest number of ports that a release stores in one list.
const PORTS_MAX: usize = 32;

/// A request to the node of a task.
pub struct Probe<'a> {
    pub spec: &'a ServiceSpec,
    /// Absent for the list of the task's ports.
    pub route: Option<&'a Route>,
    pub node: NodeId,
    pub request: ProbeTaskRequest,
    /// The leader fills this in, unless the node gives no reply.
    pub reply: Option<ProbeTaskReply>,
}

/// The result of one round of probes.
#[derive(Debug, Clone, Default)]
pub struct Measurement {
    /// Routes and ports that were tried, each with its answer in `after`.
    pub checks: Vec<SiteCheck>,
    pub ports: Vec<ServicePorts>,
    /// A node has given no reply.
    pub is_incomplete: bool,
}

/// Returns the routes and the published TCP ports of a service.
pub fn checks_of(spec: &ServiceSpec) -> impl Iterator<Item = SiteCheck> {
    let routes = spec
        .served_routes()
        .map(|route| check(spec, route.url(), 0));
    routes.chain(tcp_ports(spec).map(|port| check(spec, String::new(), port.published)))
}

fn check(spec: &ServiceSpec, url: String, port: u16) -> SiteCheck {
    SiteCheck {
        service: spec.name.clone(),
        url,
        port,
        ..SiteCheck::default()
    }
}

fn tcp_ports(spec: &ServiceSpec) -> impl Iterator<Item = api::model::IngressPort> {
    spec.published()
        .map(|(port, _)| port)
        .filter(|port| port.protocol == Protocol::Tcp)
}

/// Returns the probes for a stack, with one task of each service. The routes that worked in `known` get more time.
#[must_use]
pub fn probes<'a>(state: &'a State, stack: &'a str, known: &[SiteCheck]) -> Vec<Probe<'a>> {
    let mut probes = Vec::new();
    if state
        .services_of_stack(stack)
        .all(|service| checks_of(&service.spec).next().is_none())
    {
        return probes;
    }
    for service in state
        .services_of_stack(stack)
        .filter(|service| !service.spec.job)
    {
        let spec = state.working_spec(service);
        let Some((task, node)) = task_to_probe(state, service, spec) else {
            continue;
        };
        let ports = ProbeTaskRequest {
            task: id_bytes(task.id.0),
            ..ProbeTaskRequest::default()
        };
        for route in spec.served_routes() {
            let has_worked = known
                .iter()
                .any(|check| check.url == route.url() && check.before.works());
            let request = ProbeTaskRequest {
                request: page_request(state, route, task),
                timeout_ms: if has_worked {
                    LONG_TIMEOUT_MS
                } else {
                    SHORT_TIMEOUT_MS
                },
                ..ports.clone()
            };
            probes.push(Probe {
                spec,
                route: Some(route),
                node,
                request,
                reply: None,
            });
        }
        if spec.template.network_mode.is_default() {
            probes.push(Probe {
                spec,
                route: None,
                node,
                request: ports,
                reply: None,
            });
        }
    }
    probes
}

/// Returns the ready task with a configuration that has had the most time to start, and its node.
fn task_to_probe<'a>(
    state: &'a State,
    service: &Service,
    spec: &ServiceSpec,
) -> Option<(&'a Task, NodeId)> {
    let tasks = state.tasks_of_service(service.id).filter(|task| {
        let node = task.node.and_then(|id| state.nodes().get(&id));
        state.is_ready(task)
            && state
                .template(task)
                .is_some_and(|template| **template == spec.template)
            && node.is_some_and(|node| node.description.feature_level() >= LEVEL_0_6)
    });
    let oldest = tasks.min_by_key(|task| task.meta.created_at)?;
    Some((oldest, oldest.node?))
}

/// Returns the request for a route's health path, or else for the path that the proxy would send.
fn page_request(state: &State, route: &Route, task: &Task) -> Option<RouteBackend> {
    let own_path = if route.strip_path || route.path.is_empty() {
        "/"
    } else {
        &route.path
    };
    let mut asked = route.clone();
    asked.health_path.get_or_insert(own_path.to_owned());
    trial(state, &asked, task)
}

impl Measurement {
    /// Reads the replies.
    #[must_use]
    pub fn of(probes: Vec<Probe<'_>>) -> Self {
        let mut measured = Self::default();
        for probe in probes {
            match (probe.reply, probe.route) {
                (None, _) => measured.is_incomplete = true,
                (Some(reply), None) => measured.add_ports(probe.spec, &reply),
                (Some(reply), Some(route)) => {
                    let after = reply
                        .answer
                        .and_then(|answer| answer.try_into().ok())
                        .unwrap_or_default();
                    measured.checks.push(SiteCheck {
                        after,
                        ..check(probe.spec, route.url(), 0)
                    });
                }
            }
        }
        measured
    }

    fn add_ports(&mut self, spec: &ServiceSpec, reply: &ProbeTaskReply) {
        for port in tcp_ports(spec) {
            let kind = if reply.open_ports.contains(&port.target.into()) {
                AnswerKind::Listens
            } else {
                AnswerKind::Closed
            };
            self.checks.push(SiteCheck {
                after: kind.into(),
                ..check(spec, String::new(), port.published)
            });
        }
        self.ports.push(ServicePorts {
            service: spec.name.clone(),
            open: first_ports(&reply.open_ports),
            loopback: first_ports(&reply.loopback_ports),
        });
    }

    /// Returns the answer at the address of a check.
    #[must_use]
    pub fn answer(&self, check: &SiteCheck) -> SiteAnswer {
        let found = self.checks.iter().find(|own| own.is_at(check));
        found.map(|own| own.after).unwrap_or_default()
    }
}

fn first_ports(ports: &[u32]) -> BTreeSet<u32> {
    ports.iter().copied().take(PORTS_MAX).collect()
}
