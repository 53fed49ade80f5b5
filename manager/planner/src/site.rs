//! Measures a stack as its visitors see it: chooses the probes, and reads their replies.

use crate::dispatch::routes::trial;
use api::convert::id_bytes;
use api::model::{
    AnswerKind, IngressPort, LEVEL_0_6, LEVEL_0_7, NodeId, PageReport, Protocol, Route, Service,
    ServicePorts, ServiceSpec, SiteAnswer, SiteCheck, Task, Traffic,
};
use api::proto::{ProbeTaskReply, ProbeTaskRequest, RouteBackend};
use api::state::State;
use api::text::printable_within;
use std::collections::BTreeSet;
use std::path::Path;

/// Longest wait for a page whose answer can't fail a release. The fix of a site that hangs is delayed by this time.
pub const SHORT_TIMEOUT_MS: u64 = 5_000;
/// Longest wait for a page that worked before the release.
pub const LONG_TIMEOUT_MS: u64 = 15_000;
/// Longest wait for the response of a published port. A program that doesn't speak HTTP may delay each deploy by this time.
const PORT_TIMEOUT_MS: u64 = 1_000;
/// Path of the request to a published port. No program has such a page, so the request has no effect.
const PORT_PATH: &str = "/clusterd-probe";
/// Largest number of ports that a release stores in one list.
const PORTS_MAX: usize = 32;
/// Longest path of a redirect's target that is stored.
const PATH_CHARS_MAX: usize = 100;

/// A request to the node of a task.
pub struct Probe<'a> {
    pub spec: &'a ServiceSpec,
    /// Absent for the list of the task's ports, and for a request to a published port.
    pub route: Option<&'a Route>,
    /// Published port whose program has to send an HTTP response.
    pub port: Option<IngressPort>,
    pub node: NodeId,
    pub request: ProbeTaskRequest,
    /// The leader fills this in, unless the node gives no reply.
    pub reply: Option<ProbeTaskReply>,
}

/// The result of one round of probes.
#[derive(Debug, Clone, Default)]
pub struct Measurement {
    /// Routes and published ports that were tried, without their times.
    pub pages: Vec<PageReport>,
    pub ports: Vec<ServicePorts>,
    /// Results of the HTTP requests to published ports.
    pub responses: Vec<PortResponse>,
    /// The tasks whose nodes have reported their memory.
    pub memory: Vec<MemoryUse>,
    /// Services that listen on a Unix socket in a volume or folder. A second task would take that socket from the first.
    pub with_shared_socket: BTreeSet<String>,
    /// A node has given no reply.
    pub is_incomplete: bool,
}

/// The result of an HTTP request to a published port.
#[derive(Debug, Clone, Copy)]
pub struct PortResponse {
    pub published: u16,
    pub answer: SiteAnswer,
}

/// The memory of one task of a service, and of its node.
#[derive(Debug, Clone)]
pub struct MemoryUse {
    pub service: String,
    pub node: NodeId,
    pub task_bytes: u64,
    pub available_bytes: u64,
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

fn tcp_ports(spec: &ServiceSpec) -> impl Iterator<Item = IngressPort> {
    spec.published()
        .map(|(port, _)| port)
        .filter(|port| port.protocol == Protocol::Tcp)
}

/// The probes that one service gets.
pub struct Scope<'a> {
    pub has_pages: bool,
    pub has_ports: bool,
    /// Routes that get the long timeout, if they worked before.
    pub patient: &'a [SiteCheck],
}

/// Returns the probes that measure a service before an update. A plan needs only the ports, and so requests no page.
#[must_use]
pub fn baseline_probes<'a>(
    state: &'a State,
    service: &'a Service,
    has_pages: bool,
) -> Vec<Probe<'a>> {
    let scope = Scope {
        has_pages,
        has_ports: true,
        patient: &[],
    };
    // The earlier tasks serve while an update waits for an image or a node, and during a trial.
    for spec in service.specs().chain(released_specs(state, service)) {
        let serving = ready_tasks(state, service, spec).filter(|task| !task.traffic.is_aside());
        if let Some(oldest) = serving.min_by_key(|task| task.meta.created_at) {
            let mut probes = probes_of_task(state, spec, oldest, &scope);
            if has_pages && is_built(state, spec) {
                probes.extend(
                    tcp_ports(spec).filter_map(|port| port_probe(state, spec, port, oldest)),
                );
            }
            return probes;
        }
    }
    Vec::new()
}

/// Returns the configurations of a service in its stack's releases. A service itself forgets one that was replaced during its watch.
fn released_specs<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a ServiceSpec> {
    let stack = service.spec.stack.iter();
    stack
        .flat_map(|stack| state.applied_releases(stack))
        .filter_map(|release| release.service(&service.spec.name))
}

fn is_built(state: &State, spec: &ServiceSpec) -> bool {
    let stack = spec.stack.as_deref();
    let release = stack.and_then(|stack| state.applied_releases(stack).next());
    release.is_some_and(|release| release.watch.built.contains(&spec.name))
}

/// Returns a request for each published port of a service's candidates that spoke HTTP before the release.
///
/// An open port proves too little for a promotion: gunicorn and others listen before they load the application.
#[must_use]
pub fn port_probes<'a>(
    state: &'a State,
    service: &'a Service,
    baseline: &[SiteCheck],
) -> Vec<Probe<'a>> {
    let spec = &service.spec;
    let mut probes = Vec::new();
    for task in ready_tasks(state, service, spec).filter(|task| task.traffic == Traffic::Candidate)
    {
        let http_ports = tcp_ports(spec).filter(|port| {
            let mut checks = baseline.iter();
            checks.any(|check| {
                check.port == port.published && check.before == SiteAnswer::SPEAKS_HTTP
            })
        });
        probes.extend(http_ports.filter_map(|port| port_probe(state, spec, port, task)));
    }
    probes
}

fn port_probe<'a>(
    state: &State,
    spec: &'a ServiceSpec,
    port: IngressPort,
    task: &Task,
) -> Option<Probe<'a>> {
    let route = Route {
        host: "localhost".into(),
        port: port.target,
        health_path: Some(PORT_PATH.into()),
        ..Route::default()
    };
    let timeout_ms = if task.traffic == Traffic::Candidate {
        SHORT_TIMEOUT_MS
    } else {
        PORT_TIMEOUT_MS
    };
    Some(Probe {
        spec,
        route: None,
        port: Some(port),
        node: task.node?,
        request: ProbeTaskRequest {
            task: id_bytes(task.id.0),
            request: Some(trial(state, &route, task)?),
            timeout_ms,
            ..ProbeTaskRequest::default()
        },
        reply: None,
    })
}

/// Returns the probes for the ready tasks of a service that have this configuration. There are none without such a task.
///
/// All candidates are probed, because they get the traffic together. Otherwise one task stands for the others: a held one, because
/// its update waits for it, or else the one that has had the most time to start.
#[must_use]
pub fn probes<'a>(
    state: &'a State,
    service: &Service,
    spec: &'a ServiceSpec,
    scope: &Scope<'_>,
) -> Vec<Probe<'a>> {
    let mut tasks: Vec<&Task> = ready_tasks(state, service, spec)
        .filter(|task| task.traffic == Traffic::Candidate)
        .collect();
    if tasks.is_empty() {
        let ready = ready_tasks(state, service, spec);
        tasks
            .extend(ready.min_by_key(|task| (task.traffic != Traffic::Held, task.meta.created_at)));
    }
    tasks
        .into_iter()
        .flat_map(|task| probes_of_task(state, spec, task, scope))
        .collect()
}

fn probes_of_task<'a>(
    state: &State,
    spec: &'a ServiceSpec,
    task: &Task,
    scope: &Scope<'_>,
) -> Vec<Probe<'a>> {
    let mut probes = Vec::new();
    let Some(node) = task.node.filter(|_| !spec.job) else {
        return probes;
    };
    if scope.has_pages {
        for route in spec.served_routes() {
            let url = route.url();
            let mut patient = scope.patient.iter();
            let has_worked = patient.any(|check| check.url == url && check.before.works());
            probes.push(Probe {
                spec,
                route: Some(route),
                port: None,
                node,
                request: page_probe(state, route, task, has_worked),
                reply: None,
            });
        }
    }
    if scope.has_ports && spec.template.network_mode.is_default() {
        let request = ProbeTaskRequest {
            task: id_bytes(task.id.0),
            ..ProbeTaskRequest::default()
        };
        probes.push(Probe {
            spec,
            route: None,
            port: None,
            node,
            request,
            reply: None,
        });
    }
    probes
}

/// Returns the probe of a page that worked before the release. `None` if the task's node can't send it.
#[must_use]
pub fn patient_probe<'a>(
    state: &State,
    spec: &'a ServiceSpec,
    route: &'a Route,
    task: &Task,
) -> Option<Probe<'a>> {
    let node = task.node?;
    can_probe(state, task).then(|| Probe {
        spec,
        route: Some(route),
        port: None,
        node,
        request: page_probe(state, route, task, true),
        reply: None,
    })
}

fn page_probe(state: &State, route: &Route, task: &Task, has_worked: bool) -> ProbeTaskRequest {
    let other_paths = state
        .routes()
        .map(|(other, _)| other)
        .filter(|other| other.host == route.host && other.path.len() > route.path.len())
        .map(|other| other.path.clone());
    ProbeTaskRequest {
        task: id_bytes(task.id.0),
        request: page_request(state, route, task),
        timeout_ms: if has_worked {
            LONG_TIMEOUT_MS
        } else {
            SHORT_TIMEOUT_MS
        },
        route_path: route.path.clone(),
        strips_path: route.strip_path,
        other_paths: other_paths.collect(),
        follows_redirects: state.level() >= LEVEL_0_7,
    }
}

/// Returns the ready tasks of a service that have a configuration, and that their nodes can probe.
fn ready_tasks<'a>(
    state: &'a State,
    service: &Service,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Task> + use<'a> {
    let tasks = state.tasks_of_service(service.id).map(AsRef::as_ref);
    tasks.filter(|task| {
        state.is_ready(task)
            && can_probe(state, task)
            && state
                .template(task)
                .is_some_and(|template| **template == spec.template)
    })
}

fn can_probe(state: &State, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    node.is_some_and(|node| node.description.feature_level() >= LEVEL_0_6)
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
    /// Reads the replies. Of several tasks of a service, the worst answer counts.
    #[must_use]
    pub fn of(probes: Vec<Probe<'_>>) -> Self {
        let mut measured = Self::default();
        for probe in probes {
            match (probe.reply, probe.route) {
                (None, _) => measured.is_incomplete = true,
                (Some(reply), None) if probe.port.is_some() => {
                    measured
                        .responses
                        .extend(probe.port.map(|port| PortResponse {
                            published: port.published,
                            answer: answer_of(&reply),
                        }));
                }
                (Some(reply), None) => {
                    measured.add_ports(probe.spec, &reply);
                    measured.add_memory(probe.spec, probe.node, &reply);
                    if has_shared_socket(probe.spec, &reply) {
                        measured.with_shared_socket.insert(probe.spec.name.clone());
                    }
                }
                (Some(reply), Some(route)) => measured.add_page(probe.spec, route, reply),
            }
        }
        measured
    }

    /// Returns the answer of a page as a baseline stores it. A published port that has sent any HTTP response is marked.
    #[must_use]
    pub fn baseline_answer(&self, page: &PageReport) -> SiteAnswer {
        let mut responses = self.responses.iter();
        if responses
            .any(|response| response.published == page.port && response.answer.is_response())
        {
            return SiteAnswer::SPEAKS_HTTP;
        }
        page.answer
    }

    /// Returns the pages after a change. A published port counts as open only if each HTTP request to it has had a response.
    #[must_use]
    pub fn pages_after_change(&self) -> Vec<PageReport> {
        let mut pages = self.pages.clone();
        for response in self
            .responses
            .iter()
            .filter(|response| !response.answer.is_response())
        {
            for page in pages
                .iter_mut()
                .filter(|page| page.port == response.published)
            {
                page.answer = response.answer;
            }
        }
        pages
    }

    fn add_page(&mut self, spec: &ServiceSpec, route: &Route, reply: ProbeTaskReply) {
        self.keep_worse_page(PageReport {
            service: spec.name.clone(),
            url: route.url(),
            target_port: route.port,
            answer: answer_of(&reply),
            redirected_to: printable_within(&reply.redirected_to, PATH_CHARS_MAX),
            ..PageReport::default()
        });
    }

    fn add_memory(&mut self, spec: &ServiceSpec, node: NodeId, reply: &ProbeTaskReply) {
        if reply.node_available_bytes > 0 {
            self.memory.push(MemoryUse {
                service: spec.name.clone(),
                node,
                task_bytes: reply.memory_bytes,
                available_bytes: reply.node_available_bytes,
            });
        }
    }

    fn add_ports(&mut self, spec: &ServiceSpec, reply: &ProbeTaskReply) {
        for port in tcp_ports(spec) {
            let kind = if reply.open_ports.contains(&port.target.into()) {
                AnswerKind::Listens
            } else {
                AnswerKind::Closed
            };
            self.keep_worse_page(PageReport {
                service: spec.name.clone(),
                port: port.published,
                target_port: port.target,
                answer: kind.into(),
                ..PageReport::default()
            });
        }
        let ports = ServicePorts {
            service: spec.name.clone(),
            open: first_ports(&reply.open_ports),
            loopback: first_ports(&reply.loopback_ports),
        };
        match self
            .ports
            .iter_mut()
            .find(|known| known.service == spec.name)
        {
            Some(known) if ports.open.len() < known.open.len() => *known = ports,
            Some(_) => {}
            None => self.ports.push(ports),
        }
    }

    fn keep_worse_page(&mut self, page: PageReport) {
        let known = self.pages.iter_mut().find(|known| {
            known.service == page.service && known.url == page.url && known.port == page.port
        });
        match known {
            Some(known) if !known.answer.fails() => *known = page,
            Some(_) => {}
            None => self.pages.push(page),
        }
    }
}

fn answer_of(reply: &ProbeTaskReply) -> SiteAnswer {
    let answer = reply.answer.and_then(|answer| answer.try_into().ok());
    answer.unwrap_or_default()
}

fn first_ports(ports: &[u32]) -> BTreeSet<u32> {
    ports.iter().copied().take(PORTS_MAX).collect()
}

fn has_shared_socket(spec: &ServiceSpec, reply: &ProbeTaskReply) -> bool {
    let mounts = spec.template.container.mounts.iter();
    let mut shared = mounts.filter(|mount| mount.is_writable_data());
    shared.any(|mount| {
        let mut sockets = reply.socket_paths.iter();
        sockets.any(|socket| without_link(socket).starts_with(without_link(&mount.target)))
    })
}

/// Returns a path in a container, with `/run` for `/var/run`, which is a link to it in most images.
fn without_link(path: &str) -> &Path {
    let rest = path.strip_prefix("/var");
    Path::new(rest.filter(|rest| rest.starts_with("/run")).unwrap_or(path))
}
