//! Row `guard`: the share of a deploy and of a `service create` that the guard of data takes, beside 1,000 other services.
//!
//! A manager can't run without its guard. So a lab gives the duration of each request, and this process gives that of the
//! guard, for the same changes of the same services.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{path::Path, time::Instant};

use anyhow::{Context, Result, anyhow};
use api::model::{
    Cluster, ClusterCa, ClusterId, JoinSecrets, LEVEL, Node, NodeDescription, NodeId, NodeState,
    NodeStatus, StackService, StackSpec, Timestamp,
};
use api::proto::{DeployStackRequest, PutServiceRequest};
use api::state::{Op, State, Transaction};
use planner::deploy::Author;
use planner::refusal::Refusal;
use prost::Message;
use serde_json::json;

use super::checks::checked_objects;
use super::figure::{Figure, median};
use super::load::{self, Call};
use super::{COMMAND, IMAGE, releases, writes};

/// Names of this module's measurements.
pub const ROWS: [&str; 1] = ["guard"];

const OTHER_STACKS: usize = 100;
const SERVICES_PER_STACK: usize = 10;
const RUNS: usize = 200;
const NOW: Timestamp = Timestamp(1_000);

/// Returns a stack in which each service has a volume.
fn stack(name: &str, services: usize, replicas: u32, release: usize) -> Result<StackSpec> {
    let service = |number| {
        let service = json!({
            "image": IMAGE, "command": COMMAND, "volumes": [format!("v{number}:/data")],
            "deploy": {"replicas": replicas, "labels": {"release": release.to_string()}},
        });
        (format!("s{number}"), service)
    };
    let volumes = (0..services).map(|number| (format!("v{number}"), json!({})));
    let file = json!({
        "services": serde_json::Map::from_iter((0..services).map(service)),
        "volumes": serde_json::Map::from_iter(volumes),
    });
    writes::read(name, &file)
}

/// Returns a service that mounts the volume of a stack's first service.
fn single(name: String, stack_name: &str) -> Result<StackService> {
    let services = stack(stack_name, 1, 0, 0)?.services;
    let mut service = services.into_values().next().context("no service")?;
    service.spec.name = name;
    service.spec.stack = None;
    Ok(service)
}

fn new_id() -> u128 {
    static LAST: AtomicU64 = AtomicU64::new(1);
    LAST.fetch_add(1, Ordering::Relaxed).into()
}

/// State of a cluster of one node, with the planner and the scheduler.
struct Model(State);

impl Model {
    fn new() -> Result<Self> {
        let cluster = Cluster {
            id: ClusterId(1),
            meta: Default::default(),
            spec: Default::default(),
            ca: ClusterCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            retiring: None,
            revoked: Default::default(),
            lock: Default::default(),
            encrypted: false,
            tokens: JoinSecrets {
                worker: "w".into(),
                manager: "m".into(),
            },
            recovery: Default::default(),
        };
        let node = Node {
            id: NodeId(1),
            meta: Default::default(),
            spec: Default::default(),
            description: NodeDescription {
                level: LEVEL,
                ..NodeDescription::default()
            },
            status: NodeStatus {
                state: NodeState::Ready,
                ..NodeStatus::default()
            },
            addr: [192, 0, 2, 1].into(),
            port: 2377,
            cert: Default::default(),
        };
        let mut model = Self(State::new());
        model.commit(vec![
            Op::CreateCluster(Box::new(cluster)),
            Op::CreateNode(Box::new(node)),
            Op::RaiseLevel(LEVEL),
        ])?;
        Ok(model)
    }

    fn commit(&mut self, ops: Vec<Op>) -> Result<()> {
        let revision = self.0.revision() + 1;
        self.0.apply(revision, Transaction { at: NOW, ops })?;
        Ok(())
    }

    /// Makes a change. Returns the duration of its guard in milliseconds.
    fn change(&mut self, planned: Result<Vec<Op>, Refusal>) -> Result<f64> {
        let mut ops = planned.map_err(|it| anyhow!("{it:?}"))?;
        let began = Instant::now();
        planner::guard::judge(&self.0, &mut ops, NOW).map_err(|it| anyhow!("{it:?}"))?;
        let ms = began.elapsed().as_secs_f64() * 1000.0;
        self.commit(ops)?;
        Ok(ms)
    }

    fn deploy(&mut self, stack: &StackSpec) -> Result<f64> {
        let planned = planner::deploy::plan(&self.0, stack, &Author::default(), NOW, new_id);
        self.change(planned.map(|(ops, _)| ops))
    }

    fn create(&mut self, service: &StackService) -> Result<f64> {
        self.change(planner::deploy::single(&self.0, service, None, NOW, new_id))
    }

    fn schedule(&mut self) -> Result<()> {
        let decided = scheduler::schedule(&self.0, NOW, &mut new_id).transactions;
        decided.into_iter().try_for_each(|it| self.commit(it.ops))
    }
}

/// Changes a stack of three running services with volumes, and creates services: with a new volume, with that of
/// another service, and all with the same.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let (lab, mut model) = (releases::up(bin_dir, 1)?, Model::new()?);
    let socket = lab.node(1).socket()?;
    let deploy = |stacks: &[StackSpec]| {
        let request = |stack: &StackSpec| DeployStackRequest {
            spec: Some(stack.into()),
            ..DeployStackRequest::default()
        };
        let bodies = stacks
            .iter()
            .map(|it| load::framed(&request(it).encode_to_vec()));
        load::run(&socket, Call::Grpc(writes::DEPLOY), 1, bodies.collect())
    };

    let others = (0..OTHER_STACKS).map(|it| stack(&format!("other{it}"), SERVICES_PER_STACK, 0, 0));
    let stacks: Vec<_> = others
        .chain([stack("shop", 3, 1, 0)])
        .collect::<Result<_>>()?;
    deploy(&stacks)?;
    stacks
        .iter()
        .try_for_each(|it| model.deploy(it).map(drop))?;
    model.schedule()?;
    releases::shell(
        &lab,
        "until clusterctl exec shop_s2 true; do sleep 0.2; done",
    )?
    .checked()?;
    let expected = stacks.iter().map(|stack| stack.services.len()).sum();
    let service_count = checked_objects(lab.node(1), "service", expected)?;

    let stacks: Vec<_> = (1..=RUNS)
        .map(|it| stack("shop", 3, 1, it))
        .collect::<Result<_>>()?;
    let deploys = deploy(&stacks)?;
    let guards: Vec<_> = stacks
        .iter()
        .map(|it| model.deploy(it))
        .collect::<Result<_>>()?;
    let mut figures = Vec::from(shares("deploy", &deploys.latencies_ms, &guards)?);
    figures.push(Figure::of(
        "guard-services",
        "ours",
        "services",
        &[service_count],
    ));

    let owners: [(_, fn(_) -> _); 3] = [
        ("create", |it| format!("new{it}")),
        ("share", |it| format!("other{}", it % OTHER_STACKS)),
        ("crowd", |_| "shop".into()),
    ];
    for (change, owner) in owners {
        let services = (0..RUNS).map(|it| single(format!("{change}{it}"), &owner(it)));
        let services: Vec<_> = services.collect::<Result<_>>()?;
        let request = |service: &StackService| PutServiceRequest {
            service: Some(service.into()),
            ..PutServiceRequest::default()
        };
        let bodies = services
            .iter()
            .map(|it| load::framed(&request(it).encode_to_vec()));
        let call = Call::Grpc("/clusterd.v1.Control/PutService");
        let creations = load::run(&socket, call, 1, bodies.collect())?;
        let guards: Vec<_> = services
            .iter()
            .map(|it| model.create(it))
            .collect::<Result<_>>()?;
        figures.extend(shares(change, &creations.latencies_ms, &guards)?);
    }
    Ok(figures.into_iter().flatten().collect())
}

fn shares(change: &str, requests: &[f64], guards: &[f64]) -> Result<[Option<Figure>; 4]> {
    let (request, guard) = median(requests).zip(median(guards)).context("no runs")?;
    let figure =
        |name, unit, value| Figure::of(&format!("guard-{change}-{name}"), "ours", unit, &[value]);
    Ok([
        figure("request", "ms", request),
        figure("succeeded", "requests", requests.len() as f64),
        figure("alone", "ms", guard),
        figure("share", "%", 100.0 * guard / request),
    ])
}
