//! Decides which tasks each service needs: which are created, replaced, stopped or removed.
//!
//! Each service mode has its own orchestrator, which returns a [`Plan`]. Nodes for new tasks are chosen later, in
//! [`crate::place`].

pub(crate) mod dependencies;
mod global;
mod history;
mod jobs;
mod plan;
mod replacement;
mod replicated;
mod restart;
mod revision;
mod rollback;
mod rollout;
mod runs;
mod scheduled;
mod slot;
mod stop_order;
mod stopped;
mod successor;
mod teardown;
mod update;

use crate::releases::Verdicts;
use crate::view::{ClusterView, ServiceTasks};
use api::model::{ClusterSpec, ServiceMode, Timestamp};
pub(crate) use plan::{Outgoing, Plan, TaskRequest, shut_down};
pub use rollback::rollback;
pub(crate) use rollout::{ended_watches, waits_for_failure};
pub use runs::run_now;
pub(crate) use slot::ended_for_good;
pub(crate) use teardown::{finished_stacks, removal};
pub(crate) use update::{Placed, starts_first, update_policy};

/// Plans all services.
pub(crate) fn plans<'v, 'a>(
    view: &'v ClusterView<'a>,
    verdicts: &Verdicts<'_>,
    now: Timestamp,
) -> Vec<Plan<'v, 'a>> {
    view.services()
        .map(|service| plan(view, service, verdicts, now))
        .collect()
}

/// Plans one service.
pub(crate) fn plan<'v, 'a>(
    view: &'v ClusterView<'a>,
    service: ServiceTasks<'v, 'a>,
    verdicts: &Verdicts<'_>,
    now: Timestamp,
) -> Plan<'v, 'a> {
    if stopped::keeps_slots(service.service) {
        return stopped::plan(view.state, service);
    }
    let cluster = view.state.cluster();
    let history = cluster.map_or_else(
        || ClusterSpec::default().task_history,
        |c| c.spec.task_history,
    );
    let mut plan = match &service.service.spec.schedule {
        Some(schedule) => scheduled::plan(view, service, schedule, history, now),
        None if service.service.spec.job
            && service.service.is_halted()
            && service.service.spec.mode.replicas() != Some(0) =>
        {
            jobs::halted(view.state, service)
        }
        None => plan_mode(view, service, history, now),
    };
    rollout::advance(&mut plan, verdicts, now);
    plan
}

/// Plans the slots of a service, or of one run of a scheduled job.
fn plan_mode<'v, 'a>(
    view: &'v ClusterView<'a>,
    service: ServiceTasks<'v, 'a>,
    history: u32,
    now: Timestamp,
) -> Plan<'v, 'a> {
    match service.service.spec.mode {
        ServiceMode::Replicated { replicas } => {
            replicated::plan(view.state, service, replicas, history, now)
        }
        ServiceMode::Global => global::plan(view, service, history, now),
    }
}
