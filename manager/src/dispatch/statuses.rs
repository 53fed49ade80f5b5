//! Batcher that commits the statuses of all sessions in few transactions. Statuses that arrive while one is open go
//! into the next.

use super::burst::Burst;
use api::model::{NodeId, TaskId, TaskStatus};
use api::proto::ManagerMessage;
use api::proto::manager_message::Message as ToAgent;
use api::state::{Op, Transaction};
use planner::dispatch::statuses::news;
use raft_store::{Handle, ProposeError};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Time for which statuses are collected.
const GATHER: Duration = Duration::from_millis(5);
/// Maximum number of statuses in one transaction.
const MOST: usize = 1_000;
/// Number of one node's reports that ends a batch. Its session's queue must hold their acknowledgements.
const NODE_REPORTS_MAX: usize = 32;
/// Pause before a transaction that found no quorum is retried.
const RETRY: Duration = Duration::from_millis(200);

/// Destination of the acknowledgement once the statuses are committed.
#[derive(Debug)]
pub struct Ack {
    pub sequence: u64,
    pub out: mpsc::Sender<Result<ManagerMessage, Status>>,
    pub over: CancellationToken,
}

impl Ack {
    fn say(self) {
        let message = ManagerMessage {
            message: Some(ToAgent::StatusesCommitted(self.sequence)),
        };
        if self.out.try_send(Ok(message)).is_err() {
            // An agent that doesn't read reconnects and sends the statuses again.
            self.over.cancel();
        }
    }
}

/// Statuses of one message of a session.
#[derive(Debug)]
pub struct Report {
    pub node: NodeId,
    pub statuses: Vec<(TaskId, TaskStatus)>,
    pub ack: Ack,
}

/// Runs until it is stopped or all sessions have ended.
pub async fn run(handle: Handle, mut reports: mpsc::Receiver<Report>, stop: CancellationToken) {
    let mut burst = Burst::default();
    loop {
        let first = tokio::select! {
            first = reports.recv() => first,
            () = stop.cancelled() => return,
        };
        let Some(mut report) = first else { return };
        let (start, mut count, mut gathered) = (Instant::now(), 0, Vec::new());
        handle.read(|state| burst.begin_batch(state));
        loop {
            handle.read(|state| burst.add(state, report.node, &report.statuses));
            count += report.statuses.len();
            let is_flood = gathered
                .iter()
                .filter(|other: &&Report| other.node == report.node)
                .count()
                >= NODE_REPORTS_MAX;
            gathered.push(report);
            if count >= MOST || is_flood {
                break;
            }
            let next = timeout_at(start + GATHER + burst.delay(), reports.recv());
            let Some(Ok(Some(next))) = stop.run_until_cancelled(next).await else {
                break;
            };
            report = next;
        }
        let ops = handle.read(|state| {
            let reports = gathered
                .iter()
                .map(|report| (report.node, report.statuses.as_slice()));
            news(state, reports)
        });
        tokio::select! {
            () = commit(&handle, ops) => gathered.into_iter().for_each(|report| report.ack.say()),
            () = stop.cancelled() => return,
        }
    }
}

/// Commits all changes, with retries.
async fn commit(handle: &Handle, ops: Vec<Op>) {
    let mut left: Vec<Vec<Op>> = ops.chunks(MOST).rev().map(<[Op]>::to_vec).collect();
    while let Some(chunk) = left.pop() {
        let transaction = Transaction {
            at: rpc::now(),
            ops: chunk.clone(),
        };
        match handle.propose(transaction).await {
            Ok(_) => {}
            // The caller stops this task when the manager loses the lead. The agents send the statuses again to the
            // next leader.
            Err(error @ (ProposeError::NotLeader { .. } | ProposeError::Unavailable(_))) => {
                tracing::debug!("statuses wait: {error}");
                left.push(chunk);
                sleep(RETRY).await;
            }
            Err(ProposeError::TooLarge { .. }) if chunk.len() > 1 => {
                let (first, second) = chunk.split_at(chunk.len() / 2);
                left.push(second.to_vec());
                left.push(first.to_vec());
            }
            // Never expected. Sending the status again wouldn't help.
            Err(error) => tracing::error!("statuses were dropped: {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, running, state_of};
    use api::model::TaskState;

    #[test]
    fn only_changes_of_the_nodes_own_tasks_are_proposed() {
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(testing::node(1, "node1"))),
            Op::CreateNode(Box::new(testing::node(2, "node2"))),
            Op::CreateService(Box::new(testing::service(1, "web"))),
        ]);
        running(&mut state, 1, 1, 1, 1);
        running(&mut state, 2, 1, 2, 2);
        let status = |state| TaskStatus {
            state,
            ..TaskStatus::default()
        };
        let failed = status(TaskState::Failed);
        let first = [
            (TaskId(1), status(TaskState::Preparing)),
            (TaskId(2), failed.clone()),
        ];
        let second = [(TaskId(99), failed.clone()), (TaskId(1), failed.clone())];
        assert_eq!(
            news(
                &state,
                [
                    (NodeId(1), first.as_slice()),
                    (NodeId(1), second.as_slice())
                ]
            ),
            [Op::SetTaskStatus {
                id: TaskId(1),
                status: failed
            }]
        );
    }
}
