//! Watches the real requests of a service during its update, and fails the update if pages fail that worked before.

use super::Work;
use crate::leader::Leader;
use crate::leader::proxies::{agent, in_time};
use api::model::NodeState;
use api::proto::ProxyLogRequest;
use api::state::{Event, State};
use futures_util::future::join_all;
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::jobs::route_watch::{Job, REQUESTS_MAX, Seen, is_watched};
use planner::proxies::serving_nodes;
use std::collections::BTreeMap;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Service(_, old, new) if old.iter().chain(new).any(|it| is_watched(it)))
    }

    async fn perform(&self, leader: &Leader, _: State, _: History) -> Outcome {
        let (mut positions, mut seen) = (BTreeMap::new(), Seen::default());
        let reason = loop {
            let state = leader.local.handle.read(State::clone);
            let Some(service) = state.services().get(&self.0) else {
                return Ok(());
            };
            let mut nodes = serving_nodes(&state);
            nodes.retain(|it| it.status.state == NodeState::Ready);
            let logs = join_all(nodes.iter().map(|node| {
                let (target, after) = (service.spec.name.clone(), positions.get(&node.id).copied());
                let request = ProxyLogRequest {
                    target,
                    after,
                    tail: Some(REQUESTS_MAX as u32),
                    filter: None,
                };
                async move { in_time(agent(leader, node).read_proxy_log(request)).await }
            }));
            let mut requests = Vec::new();
            for (node, log) in nodes.iter().zip(logs.await) {
                if let Ok(log) = log {
                    positions.insert(node.id, log.position);
                    requests.extend(log.requests);
                }
            }
            seen.add(&state, service, requests);
            if let Some(reason) = seen.verdict() {
                break reason;
            }
            drop(state);
            tokio::time::sleep(INTERVAL).await;
        };
        let fail = |state: &State, now| {
            let service = state
                .services()
                .get(&self.0)
                .filter(|it| it.template_revision == self.1);
            Vec::from_iter(service.and_then(|it| scheduler::fail_update(state, it, &reason, now)))
        };
        Ok(leader.commit(fail).await?)
    }
}
