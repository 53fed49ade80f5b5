//! Writes the task statuses of all sessions in few transactions, as the product does: statuses that arrive during one
//! transaction go into the next. The agents get an acknowledgement once theirs are committed.

use super::GATHER_MS;
use crate::event::{Timer, ToAgent};
use crate::manager::{ProposalError, Waiter};
use crate::raft::Origin;
use crate::world::World;
use api::model::{NodeId, TaskId, TaskStatus};
use api::state::{Op, Transaction};
use planner::dispatch::statuses::news;

const RETRY_MS: u64 = 200;

/// A batch of statuses from one agent.
#[derive(Debug)]
pub(super) struct Report {
    pub node: NodeId,
    pub session: u64,
    pub sequence: u64,
    pub statuses: Vec<(TaskId, TaskStatus)>,
}

impl World {
    pub(crate) fn write_statuses(&mut self, host: usize, term: u64) {
        let at = self.clock(host);
        if self.lead_term(host) != term {
            return;
        }
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let state = manager.state.clone();
        let Some(dispatcher) = manager.dispatcher() else {
            return;
        };
        let mut ops = std::mem::take(&mut dispatcher.retry);
        if ops.is_empty() {
            let reports = std::mem::take(&mut dispatcher.reports);
            let all = reports.iter();
            dispatcher.writing = all.map(|r| (r.session, r.sequence)).collect();
            let all = reports.iter();
            ops = news(&state, all.map(|r| (r.node, r.statuses.as_slice())));
        }
        if ops.is_empty() {
            dispatcher.gathering = false;
            self.acknowledge_statuses(host);
            return;
        }
        let change = Transaction {
            at,
            ops: ops.clone(),
        };
        self.propose(host, Origin::Statuses, change, Waiter::Statuses(ops));
    }

    pub(crate) fn statuses_written(
        &mut self,
        host: usize,
        ops: Vec<Op>,
        outcome: &Result<(u64, u64), ProposalError>,
    ) {
        let term = self.lead_term(host);
        let Some(dispatcher) = self.dispatcher(host) else {
            return;
        };
        let wait = match outcome {
            Err(ProposalError::NotLeader | ProposalError::Unknown) => {
                dispatcher.retry = ops;
                RETRY_MS
            }
            _ => {
                self.acknowledge_statuses(host);
                let Some(dispatcher) = self.dispatcher(host) else {
                    return;
                };
                if dispatcher.reports.is_empty() {
                    dispatcher.gathering = false;
                    return;
                }
                GATHER_MS
            }
        };
        self.later(host, wait, Timer::WriteStatuses { term });
    }

    fn acknowledge_statuses(&mut self, host: usize) {
        let written = self
            .dispatcher(host)
            .map(|dispatcher| std::mem::take(&mut dispatcher.writing));
        for (session, sequence) in written.unwrap_or_default() {
            self.send_to_agent(session, ToAgent::StatusesCommitted(sequence));
        }
    }
}
