//! History of the use of resources and of the requests of routes, collected from the nodes that keep it.

use super::Control;
use crate::leader::{Leader, address};
use crate::statuses::reason;
use api::convert::id_bytes;
use api::model::{Node, NodeState, Service, Timestamp};
use api::proto::agent_client::AgentClient;
use api::proto::{
    AgentHistory, AgentHistoryRequest, History, HistoryPoint, HistoryRequest, HistorySeries,
    ReleaseMark, Requests, RouteStats, RouteStatsRequest, RouteTotal,
};
use api::state::State;
use futures_util::future::join_all;
use planner::lookup;
use planner::refusal::{Refusal, denied};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Timeout of a node's answer.
const ANSWER_BOUND: Duration = Duration::from_secs(2);
/// Steps of the nodes' measurements in seconds: for the last hour, and for the last week.
const FINE_STEP_S: u32 = 10;
const COARSE_STEP_S: u32 = 300;
const HOUR_S: u32 = 3_600;
const WEEK_S: u32 = 7 * 24 * HOUR_S;
const POINTS_MAX: u32 = 1_000;
/// Time after the end of a step within which all nodes have measured it. A sum would otherwise lack some of them.
const SETTLE_MS: i64 = 1_500;

pub async fn get(control: &Control, request: HistoryRequest) -> Result<History, Status> {
    if request.service.is_empty() && !control.sees(None) {
        let text = "the history of nodes includes other stacks; ask for that of a service";
        return Err(denied(text).into());
    }
    let mut asked = times(&request, rpc::now())?;
    let (service, mut nodes, releases) = control
        .read_visible(|state| {
            let service = match request.service.as_str() {
                "" => None,
                name => Some(lookup::service(state, name)?),
            };
            // Any node may have run a task of the service during the span.
            let nodes = match request.node.as_str() {
                "" => state.nodes().values().cloned().collect(),
                name => vec![lookup::node(state, name)?],
            };
            let releases = match &service {
                Some(service) => releases(state, service.spec.stack.as_deref(), &asked),
                None => releases(
                    state,
                    state.stacks().values().map(|it| it.name.as_str()),
                    &asked,
                ),
            };
            Ok::<_, Refusal>((service, nodes, releases))
        })
        .await??;
    nodes.sort_by_key(|node| lookup::name(node));
    if let Some(service) = &service {
        asked.service = id_bytes(service.id.0);
    }

    let answers = join_all(nodes.iter().map(|node| ask(control, node, &asked))).await;
    let mut history = History {
        step_s: asked.step_s,
        releases,
        ..History::default()
    };
    for (node, answer) in nodes.iter().zip(answers) {
        let name = lookup::name(node);
        match answer {
            Some(AgentHistory { points, disks, .. }) => history.series.push(HistorySeries {
                name,
                disks,
                points: sum(&asked, points),
            }),
            None => history.missing.push(name),
        }
    }
    if let Some(service) = service {
        let points = history.series.into_iter().flat_map(|series| series.points);
        history.series = vec![HistorySeries {
            name: service.spec.name.clone(),
            disks: Vec::new(),
            points: sum(&asked, points),
        }];
    }
    Ok(history)
}

/// Returns the most memory that a running task of a service has used within the last hour; 0 if that is unknown.
pub async fn task_memory(leader: &Leader, state: &State, service: &Service) -> u64 {
    let nodes = Vec::from_iter(
        state
            .tasks_of_service(service.id)
            .filter(|task| task.is_running())
            .filter_map(|task| task.node),
    );
    let Some(node) = nodes.first().and_then(|id| state.nodes().get(id)) else {
        return 0;
    };
    let asked = AgentHistoryRequest {
        service: id_bytes(service.id.0),
        ..times(&HistoryRequest::default(), rpc::now()).unwrap_or_default()
    };
    let points = ask(leader, node, &asked).await.unwrap_or_default().points;
    let most = points
        .iter()
        .map(|point| point.memory_bytes)
        .max()
        .unwrap_or(0)
        .min(node.description.memory_bytes);
    most / nodes.iter().filter(|id| **id == node.id).count() as u64
}

pub async fn route_stats(
    control: &Control,
    request: RouteStatsRequest,
) -> Result<RouteStats, Status> {
    let RouteStatsRequest {
        target,
        span_s,
        points_max,
    } = request;
    let mut asked = times(
        &HistoryRequest {
            span_s,
            points_max,
            ..HistoryRequest::default()
        },
        rpc::now(),
    )?;
    // The first point would begin after the requested time.
    if asked.first_at > asked.now - i64::from(span_s) * 1_000 {
        asked.first_at -= i64::from(asked.step_s) * 1_000;
    }
    let (mut stats, mut nodes) = control
        .read_visible(|state| {
            let target = super::routes::target(control, state, &target)?;
            let (mut routes, mut stacks) = (Vec::new(), BTreeSet::new());
            for (route, service) in state.routes() {
                let stack = service.and_then(|it| it.spec.stack.as_deref());
                let (url, service) = (
                    route.url(),
                    service.map(|it| it.spec.name.clone()).unwrap_or_default(),
                );
                if control.sees(stack)
                    && (target.is_empty() || [&url, &route.host, &service].contains(&&target))
                {
                    stacks.extend(stack);
                    routes.push(RouteTotal {
                        url,
                        service,
                        requests: None,
                    });
                }
            }
            routes.sort_by(|a, b| a.url.cmp(&b.url));
            let stats = RouteStats {
                routes,
                step_s: asked.step_s,
                releases: releases(state, stacks, &asked),
                ..RouteStats::default()
            };
            // Any node may have served routes during the span.
            let nodes = state
                .nodes()
                .values()
                .map(|node| (node.clone(), scheduler::routes::serves(state, node)));
            Ok::<_, Refusal>((stats, Vec::from_iter(nodes)))
        })
        .await??;
    asked.routes = stats.routes.iter().map(|it| it.url.clone()).collect();
    nodes.retain(|_| !asked.routes.is_empty());
    let answers = join_all(nodes.iter().map(|(node, _)| ask(control, node, &asked))).await;
    let mut points: BTreeMap<i64, Requests> = BTreeMap::new();
    for ((node, serves), answer) in nodes.iter().zip(answers) {
        let Some(own) = answer.and_then(|it| it.requests) else {
            stats.missing.extend(serves.then(|| lookup::name(node)));
            continue;
        };
        for point in own.points.iter().filter(|it| is_asked(&asked, it.at)) {
            points
                .entry(point.at)
                .or_insert_with(|| Requests {
                    at: point.at,
                    ..Requests::default()
                })
                .add(point);
        }
        for route in &mut stats.routes {
            if let Some(requests) = own.routes.get(&route.url) {
                route.requests.get_or_insert_default().add(requests);
            }
        }
    }
    stats.missing.sort();
    stats.points = points.into_values().collect();
    Ok(stats)
}

/// Returns the kept releases of some stacks from the first point on.
fn releases<'a>(
    state: &State,
    stacks: impl IntoIterator<Item = &'a str>,
    asked: &AgentHistoryRequest,
) -> Vec<ReleaseMark> {
    let all = stacks.into_iter().flat_map(|stack| state.releases(stack));
    let marks = all.map(|it| ReleaseMark {
        at: it.meta.created_at.0,
        stack: it.content.stack.clone(),
        number: it.content.number,
    });
    marks.filter(|it| it.at >= asked.first_at).collect()
}

/// Chooses the points. They begin at multiples of their step, so that a chart keeps its shape when it is read again.
fn times(request: &HistoryRequest, now: Timestamp) -> Result<AgentHistoryRequest, Refusal> {
    let span_s = match request.span_s {
        0 => HOUR_S,
        span_s @ 1..=WEEK_S => span_s,
        span_s => {
            return Err(Refusal::invalid(format!(
                "nodes keep no history of {span_s} s; ask for at most a week, {WEEK_S} s"
            )));
        }
    };
    let points_max = match request.points_max {
        points_max @ 1..=POINTS_MAX => points_max,
        _ => POINTS_MAX,
    };
    let unit_s = if span_s <= HOUR_S {
        FINE_STEP_S
    } else {
        COARSE_STEP_S
    };
    let step_s = span_s.div_ceil(points_max).next_multiple_of(unit_s);
    let (step_ms, points) = (i64::from(step_s) * 1_000, (span_s / step_s).max(1));
    let last_at = now.0 - SETTLE_MS - i64::from(FINE_STEP_S) * 1_000;
    Ok(AgentHistoryRequest {
        first_at: (last_at / step_ms - i64::from(points - 1)) * step_ms,
        last_at,
        step_s,
        now: now.0,
        ..AgentHistoryRequest::default()
    })
}

/// Returns a node's points, or `None` if it is down, doesn't answer or keeps no history.
async fn ask(control: &Leader, node: &Node, asked: &AgentHistoryRequest) -> Option<AgentHistory> {
    if node.status.state == NodeState::Down {
        return None;
    }
    let mut client = AgentClient::new(control.local.dialer.node(&address(node), node.id));
    let answer = timeout(ANSWER_BOUND, client.read_history(asked.clone())).await;
    match answer.ok()? {
        Ok(history) => Some(history.into_inner()),
        Err(status) => {
            tracing::debug!(node = %node.id, "can't read the history: {}", reason(&status));
            None
        }
    }
}

fn is_asked(asked: &AgentHistoryRequest, at: i64) -> bool {
    (asked.first_at..=asked.last_at).contains(&at) && at % (i64::from(asked.step_s) * 1_000) == 0
}

/// Adds up the points of equal times, and drops those of times that the request doesn't have.
fn sum(
    asked: &AgentHistoryRequest,
    points: impl IntoIterator<Item = HistoryPoint>,
) -> Vec<HistoryPoint> {
    let mut sums: BTreeMap<i64, HistoryPoint> = BTreeMap::new();
    for point in points.into_iter().filter(|point| is_asked(asked, point.at)) {
        let sum = sums.entry(point.at).or_default();
        *sum = HistoryPoint {
            at: point.at,
            milli_cpus: sum.milli_cpus.saturating_add(point.milli_cpus),
            memory_bytes: sum.memory_bytes.saturating_add(point.memory_bytes),
            received_bytes_per_s: sum
                .received_bytes_per_s
                .saturating_add(point.received_bytes_per_s),
            sent_bytes_per_s: sum.sent_bytes_per_s.saturating_add(point.sent_bytes_per_s),
            lacks_memory: sum.lacks_memory || point.lacks_memory,
            lacks_network: sum.lacks_network || point.lacks_network,
        };
    }
    sums.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_123_456);

    fn asked(span_s: u32, points_max: u32) -> Result<AgentHistoryRequest, Refusal> {
        let request = HistoryRequest {
            span_s,
            points_max,
            ..HistoryRequest::default()
        };
        times(&request, NOW)
    }

    #[test]
    fn steps_fit_the_measurements_and_the_number_of_points() {
        for (span_s, points_max, step_s, points) in [
            (0, 0, 10, 360),
            (1, 50, 10, 1),
            (HOUR_S, 100, 40, 90),
            (HOUR_S, 1, HOUR_S, 1),
            (2 * HOUR_S, 500, 300, 24),
            (WEEK_S, u32::MAX, 900, 672),
        ] {
            let asked = asked(span_s, points_max).unwrap();
            let step_ms = i64::from(asked.step_s) * 1_000;
            let count = (asked.last_at - asked.first_at) / step_ms + 1;
            assert_eq!((asked.step_s, count), (step_s, points));
            assert_eq!(asked.first_at % step_ms, 0);
        }
        assert!(asked(WEEK_S + 1, 0).is_err());
    }

    #[test]
    fn a_sum_has_only_the_requested_times_and_never_overflows() {
        let asked = asked(30, 0).unwrap();
        let point = |offset_ms, memory_bytes| HistoryPoint {
            at: asked.first_at + offset_ms,
            memory_bytes,
            ..HistoryPoint::default()
        };
        let good = [
            point(10_000, u64::MAX),
            point(0, 1),
            point(0, 2),
            point(10_000, 1),
        ];
        let bad = [point(-10_000, 1), point(1, 1), point(30_000, 1)];
        let sums = sum(&asked, good.into_iter().chain(bad));
        assert_eq!(sums, [point(0, 3), point(10_000, u64::MAX)]);
    }
}
