//! A simulated node that runs nothing and checks the messages from the managers. It runs on the machine, outside of the
//! partitions, so that it always has a session.
//!
//! The checks: revisions and desired states never go back, neither within a session nor from one leader to the next;
//! only known objects are removed; and at the end, the sum of all messages is the cluster's state.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use api::{
    model::{JoinToken, TaskState, TaskStatus},
    proto::{
        AgentMessage, Assignments, Heartbeat, Hello, SetTaskStatus, StatusBatch,
        agent_message::Message as ToManager, dispatch_client::DispatchClient,
        manager_message::Message as FromManager,
    },
};
use bytes::Bytes;
use rpc::{dialer::Dialer, tls::Tls};
use tokio::{
    sync::mpsc,
    time::{interval, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use crate::agents;

/// Hostname of the watcher.
pub const NAME: &str = "watcher";
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause before a new session.
const PAUSE: Duration = Duration::from_millis(100);

/// The sum of all messages.
#[derive(Debug, Default)]
pub struct View {
    /// Revision of the cluster's state in the last message.
    revision: u64,
    /// The watcher's tasks with their desired states.
    tasks: BTreeMap<Bytes, i32>,
    /// Tasks that were removed.
    removed: BTreeSet<Bytes>,
    networks: BTreeSet<Bytes>,
    /// Readiness of each task, by network and task.
    endpoints: BTreeMap<(Bytes, Bytes), bool>,
    /// Number of sessions so far.
    pub sessions: usize,
    /// Number of messages so far.
    pub messages: usize,
}

impl View {
    /// Applies a message from a manager.
    ///
    /// # Errors
    /// If a revision or a desired state goes back, or an unknown object is removed.
    pub fn apply(&mut self, message: &Assignments) -> Result<(), String> {
        self.messages += 1;
        if message.revision < self.revision {
            return Err(format!(
                "received revision {} after {}",
                message.revision, self.revision
            ));
        }
        self.revision = message.revision;
        let before = message.full.then(|| std::mem::take(&mut self.tasks));
        if message.full {
            self.networks.clear();
            self.endpoints.clear();
        }
        for id in &message.tasks_removed {
            self.tasks
                .remove(id)
                .ok_or_else(|| format!("unknown task {id:x} was removed"))?;
            self.removed.insert(id.clone());
        }
        for id in &message.networks_removed {
            if !self.networks.remove(id) {
                return Err(format!("unknown network {id:x} was removed"));
            }
            self.endpoints.retain(|(network, _), _| network != id);
        }
        for gone in &message.endpoints_removed {
            let key = (gone.network.clone(), gone.task.clone());
            if self.endpoints.remove(&key).is_none() {
                return Err(format!("unknown endpoint {:x} was removed", gone.task));
            }
        }
        self.networks
            .extend(message.networks.iter().map(|network| network.id.clone()));
        for endpoint in &message.endpoints {
            let key = (endpoint.network.clone(), endpoint.task.clone());
            self.endpoints.insert(key, endpoint.ready);
        }
        for task in message
            .tasks
            .iter()
            .filter_map(|assigned| assigned.task.as_ref())
        {
            let old = before.as_ref().unwrap_or(&self.tasks).get(&task.id);
            if old.is_some_and(|old| *old > task.desired) {
                return Err(format!(
                    "the desired state of task {:x} went back from {old:?} to {}",
                    task.id, task.desired
                ));
            }
            if self.removed.contains(&task.id) {
                return Err(format!("removed task {:x} was assigned again", task.id));
            }
            self.tasks.insert(task.id.clone(), task.desired);
        }
        Ok(())
    }

    /// Returns the tasks that are ready on the watcher's networks.
    #[must_use]
    pub fn ready(&self) -> BTreeSet<Bytes> {
        let ready = self.endpoints.iter().filter(|(_, ready)| **ready);
        ready.map(|((_, task), _)| task.clone()).collect()
    }
}

/// The watcher, with its identity in the cluster.
pub struct Watcher {
    hello: Hello,
    dialer: Dialer,
    managers: Vec<String>,
    view: Mutex<View>,
}

impl Watcher {
    /// Joins the cluster as a worker with this address.
    ///
    /// # Errors
    /// If the cluster refuses the join.
    pub async fn join(token: &JoinToken, managers: Vec<String>, at: Ipv4Addr) -> Result<Arc<Self>> {
        let first = managers.first().context("no manager given")?;
        let (ca, root) = agents::ca_of(first, token).await?;
        let (hello, material) = agents::join(ca, token, root, NAME.into(), at).await?;
        Ok(Arc::new(Self {
            hello,
            dialer: Dialer::new(Tls::new(&material)?),
            managers,
            view: Mutex::default(),
        }))
    }

    /// Returns the sum of all messages so far.
    pub fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches until `stop` is cancelled.
    ///
    /// # Errors
    /// If a check fails.
    pub async fn run(&self, stop: CancellationToken) -> Result<()> {
        let mut next = 0;
        let mut leader: Option<String> = None;
        loop {
            next += 1;
            let addr = match leader.take() {
                Some(leader) => leader,
                None => self.managers[next % self.managers.len()].clone(),
            };
            let end = tokio::select! {
                end = self.session(&addr) => end?,
                () = stop.cancelled() => return Ok(()),
            };
            leader = end;
            sleep(PAUSE).await;
        }
    }

    /// Runs a session until it ends. Returns the leader's address if the manager sent it.
    async fn session(&self, addr: &str) -> Result<Option<String>> {
        let (tx, rx) = mpsc::channel(64);
        let wrap = |message| AgentMessage {
            message: Some(message),
        };
        // The channel is new, so it has room.
        let _ = tx.try_send(wrap(ToManager::Hello(self.hello.clone())));
        let mut client = DispatchClient::new(self.dialer.manager(addr));
        let opened = timeout(OPEN_TIMEOUT, client.session(ReceiverStream::new(rx))).await;
        let mut messages = match opened {
            Ok(Ok(opened)) => opened.into_inner(),
            Ok(Err(status)) => {
                let leader = status.metadata().get("leader");
                return Ok(leader
                    .and_then(|value| value.to_str().ok())
                    .map(str::to_owned));
            }
            Err(_) => return Ok(None),
        };
        let mut beats = interval(Duration::from_millis(500));
        let (mut sequence, mut batch, mut begun) = (0, 0, false);
        let mut reported: BTreeMap<Bytes, TaskState> = BTreeMap::new();
        loop {
            let message = tokio::select! {
                message = messages.message() => match message {
                    Ok(Some(message)) => message.message,
                    _ => return Ok(None),
                },
                _ = beats.tick() => {
                    sequence += 1;
                    if tx.send(wrap(ToManager::Heartbeat(Heartbeat { sequence, at: 0 }))).await.is_err() {
                        return Ok(None);
                    }
                    continue;
                }
            };
            let Some(FromManager::Assignments(message)) = message else {
                continue;
            };
            ensure!(
                message.full || begun,
                "the watcher's session with {addr}: the first message is not a full one"
            );
            begun = true;
            let statuses = {
                let mut view = self.view();
                view.sessions += usize::from(message.full);
                view.apply(&message)
                    .map_err(|why| anyhow!("the watcher's session with {addr}: {why}"))?;
                statuses(&view, &mut reported)
            };
            if !statuses.is_empty() {
                batch += 1;
                let statuses = StatusBatch {
                    sequence: batch,
                    statuses,
                };
                if tx.send(wrap(ToManager::Statuses(statuses))).await.is_err() {
                    return Ok(None);
                }
            }
        }
    }
}

/// Reports that each task has its desired state.
fn statuses(view: &View, reported: &mut BTreeMap<Bytes, TaskState>) -> Vec<SetTaskStatus> {
    let running = api::proto::TaskState::from(TaskState::Running) as i32;
    let mut all = Vec::new();
    for (id, desired) in &view.tasks {
        let state = match *desired > running {
            true => TaskState::Shutdown,
            false => TaskState::Running,
        };
        if reported.insert(id.clone(), state) != Some(state) {
            let status = TaskStatus {
                state,
                at: rpc::now(),
                ..TaskStatus::default()
            };
            all.push(SetTaskStatus {
                id: id.clone(),
                status: Some((&status).into()),
            });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::proto::{AssignedTask, Endpoint, EndpointKey, Task};

    fn id(byte: u8) -> Bytes {
        Bytes::from(vec![byte])
    }

    fn message(revision: u64, full: bool) -> Assignments {
        Assignments {
            revision,
            full,
            ..Assignments::default()
        }
    }

    fn task(number: u8, desired: TaskState) -> AssignedTask {
        AssignedTask {
            task: Some(Task {
                id: id(number),
                desired: api::proto::TaskState::from(desired) as i32,
                ..Task::default()
            }),
            ..AssignedTask::default()
        }
    }

    fn endpoint(number: u8, ready: bool) -> Endpoint {
        Endpoint {
            network: id(0),
            task: id(number),
            ready,
            ..Endpoint::default()
        }
    }

    #[test]
    fn messages_are_applied_in_order() {
        let mut view = View::default();
        let mut first = message(5, true);
        first.tasks.push(task(1, TaskState::Running));
        first.endpoints = vec![endpoint(1, true), endpoint(2, false)];
        view.apply(&first).unwrap();
        let mut second = message(7, false);
        second.endpoints.push(endpoint(2, true));
        second.endpoints_removed.push(EndpointKey {
            network: id(0),
            task: id(1),
        });
        second.tasks_removed.push(id(1));
        view.apply(&second).unwrap();
        assert_eq!(view.ready(), BTreeSet::from([id(2)]));
        // A full message replaces everything.
        view.apply(&message(7, true)).unwrap();
        assert!(view.ready().is_empty());
    }

    #[test]
    fn going_back_is_detected() {
        let view = || {
            let mut view = View::default();
            let mut first = message(5, true);
            first.tasks = vec![task(1, TaskState::Shutdown), task(2, TaskState::Running)];
            view.apply(&first).unwrap();
            view
        };
        for full in [true, false] {
            assert!(
                view()
                    .apply(&message(4, full))
                    .unwrap_err()
                    .contains("revision 4 after 5")
            );
            let mut back = message(6, full);
            back.tasks.push(task(1, TaskState::Running));
            assert!(view().apply(&back).unwrap_err().contains("went back"));
        }
        let mut gone = message(6, false);
        gone.tasks_removed.push(id(2));
        let mut view = view();
        view.apply(&gone).unwrap();
        let mut again = message(7, true);
        again.tasks.push(task(2, TaskState::Running));
        assert!(view.apply(&again).unwrap_err().contains("assigned again"));
    }

    #[test]
    fn the_removal_of_an_unknown_object_is_detected() {
        let mut view = View::default();
        view.apply(&message(5, true)).unwrap();
        let mut removal = message(6, false);
        removal.endpoints_removed.push(EndpointKey {
            network: id(0),
            task: id(1),
        });
        assert!(view.apply(&removal).unwrap_err().contains("unknown"));
        let mut removal = message(7, false);
        removal.tasks_removed.push(id(1));
        assert!(view.apply(&removal).unwrap_err().contains("unknown"));
    }
}
