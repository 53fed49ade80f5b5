//! The event loop: takes commands, views and job results, and reconciles after each.

use super::{
    command::Command,
    companion::PREFIX,
    state::{JobResult, PendingReply, State},
};
use crate::{
    Config, DashboardSocket, Error, LocalNetworks, Report, Result, View,
    linux::{Deletions, blocking, delete_link, restore_firewalls},
    plan::{GATEWAY_BRIDGE, NodeState, successor},
};
use futures_util::future::join_all;
use std::{collections::VecDeque, fs, io, path::Path, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    task::JoinError,
    time::{Instant, sleep_until},
};

/// Maximum number of jobs at once. Above it, commands wait.
const JOBS_MAX: usize = 64;
/// Time that resolvers get for the questions they have received, when the actor stops.
const HANDOVER: Duration = Duration::from_secs(1);

pub(super) struct Actor {
    state: State,
    deletions: Deletions,
    commands: mpsc::Receiver<Command>,
    views: watch::Receiver<Arc<View>>,
    /// The last view that was received.
    received: Arc<View>,
    /// Revision of the last view that is in effect.
    applied: watch::Sender<u64>,
}

impl Actor {
    pub async fn start(
        config: Config,
        local: Option<Arc<LocalNetworks>>,
        commands: mpsc::Receiver<Command>,
        views: watch::Receiver<Arc<View>>,
        applied: watch::Sender<u64>,
        report: watch::Sender<Report>,
    ) -> Result<Self> {
        let state = State::start(config, local, report).await?;
        let received = views.borrow().clone();
        Ok(Self {
            deletions: Deletions::watch(&state.context.host)?,
            state,
            commands,
            received,
            views,
            applied,
        })
    }

    /// Runs until shutdown or purge. Every branch of the `select!` is cancel-safe: no event is lost.
    pub async fn run(mut self) {
        let mut guests = self
            .state
            .local
            .as_ref()
            .map(|local| local.registry.guests.subscribe());
        let mut resync = VecDeque::new();
        loop {
            let state = &mut self.state;
            let has_room = state.jobs.len() < JOBS_MAX;
            tokio::select! {
                Some(done) = state.jobs.join_next(), if !state.jobs.is_empty() => {
                    state.on_job_result(done);
                }
                Some(Ok(status)) = state.routes.finishing.join_next() => {
                    state.on_proxy_status(status);
                    self.confirm();
                    continue;
                }
                changed = self.views.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    self.take_view();
                }
                command = self.commands.recv(), if has_room => match command {
                    None | Some(Command::Shutdown) => break,
                    Some(Command::Purge(reply)) => {
                        let purged = state.purge().await;
                        let _ = reply.send(purged);
                        break;
                    }
                    Some(command) => self.on_command(command).await,
                },
                Some(()) = async { guests.as_mut()?.changed().await.ok() } => {}
                deleted = self.deletions.next() => {
                    if !state.resync_deleted(&deleted).await {
                        continue;
                    }
                }
                () = sleep_until(state.vip_pause_end), if state.are_vips_behind => {}
                () = sleep_until(state.next_resync), if resync.is_empty() => {
                    resync = state.begin_resync();
                    continue;
                }
                Some(step) = async { resync.pop_front() } => {
                    state.resync_step(step).await;
                    if !resync.is_empty() && matches!(self.views.has_changed(), Ok(false)) {
                        continue;
                    }
                    self.take_view();
                }
            }
            // One reconciliation covers all jobs that have ended meanwhile.
            while let Some(done) = self.state.jobs.try_join_next() {
                self.state.on_job_result(done);
            }
            self.state.reconcile().await;
            self.confirm();
        }
        // The tasks go on without a daemon.
        if self.state.are_vips_behind {
            self.state.vip_pause_end = Instant::now();
            self.state.reconcile().await;
        }
        self.state.saved_names.finish().await;
        self.state.stop_tasks().await;
    }

    /// Publishes the view's revision, unless tasks that have left the routes still answer requests.
    fn confirm(&self) {
        if self.state.routes.finishing.is_empty() {
            let revision = self.state.view.revision;
            self.applied.send_if_modified(|applied| {
                let is_new = *applied != revision;
                *applied = revision;
                is_new
            });
        }
    }

    /// Subscribes to the socket of the dashboard's route.
    pub fn watch_dashboard(&self) -> watch::Receiver<Option<DashboardSocket>> {
        self.state.routes.dashboard.subscribe()
    }

    async fn on_command(&mut self, command: Command) {
        // A view set before a call must apply to the call.
        self.take_view();
        let state = &mut self.state;
        match command {
            Command::Attach {
                task,
                adopted,
                reply,
            } => state.attach(task, adopted, reply).await,
            Command::Detach(id, reply) => state.detach(id, reply).await,
            Command::FinishAdoption(reply) => {
                state.adoption_finished = true;
                state.unclaimed_addrs.clear();
                state.inherited = NodeState::default();
                state.resync().await;
                state.pending.push(PendingReply::Done(reply));
            }
            Command::Resync(reply) => {
                state.resync().await;
                state.pending.push(PendingReply::Done(reply));
            }
            Command::TakenPorts(ports, reply) => {
                let _ = reply.send(Ok(state.taken_route_ports(ports).await));
            }
            Command::Netns(task, reply) => drop(reply.send(Ok(state.trial_target(&task)))),
            Command::Purge(_) | Command::Shutdown => {}
        }
    }

    /// Takes the latest view, unless it is known already.
    fn take_view(&mut self) {
        let latest = self.views.borrow_and_update().clone();
        if Arc::ptr_eq(&latest, &self.received) {
            return;
        }
        let state = &mut self.state;
        let used = state.locals().flat_map(|local| &local.net.networks);
        let used = used.map(|attachment| &attachment.network).collect();
        let view = successor(&state.view, &latest, &used);
        state.view = Arc::new(view);
        self.received = latest;
    }
}

impl State {
    fn on_job_result(&mut self, done: Result<JobResult, JoinError>) {
        match done {
            Ok(JobResult::Attached(id, built)) => self.on_attached(id, *built),
            Ok(JobResult::Detached(id, result)) => self.on_detached(&id, result),
            Err(e) => tracing::error!(error = %e, "a network job panicked"),
        }
    }

    /// Waits for all jobs and leaves all resolvers to the companion. Leaves the kernel's state as it is.
    async fn stop_tasks(&mut self) {
        while let Some(done) = self.jobs.join_next().await {
            self.on_job_result(done);
        }
        for pending in std::mem::take(&mut self.pending) {
            pending.refuse();
        }
        self.companion.release(PREFIX);
        self.companion.settle().await;
        let servers = std::mem::take(&mut self.tasks)
            .into_values()
            .filter_map(|entry| entry.server);
        join_all(servers.map(|server| server.finish(HANDOVER))).await;
    }

    /// Removes all of the overlay's state from the node. Continues past errors and returns all of them.
    async fn purge(&mut self) -> Result<()> {
        self.stop_tasks().await;
        self.companion.retain(|key| !key.starts_with(PREFIX));
        self.companion.settle().await;
        self.saved_names.set(&View::default());
        self.saved_names.finish().await;
        self.adoption_finished = true;
        self.inherited = NodeState::default();
        self.resync().await;
        let mut desired = self.actual.clone();
        desired.tasks.clear();
        desired.networks.clear();
        desired.host.veths.clear();
        let mut errors = self.apply_diff(&desired).await;
        errors.extend(self.remove_proxy().await.err());
        if let Err(e) = delete_link(&self.context.rtnl, GATEWAY_BRIDGE).await {
            errors.push(e);
        }
        if let Err(e) = self.with_table(|table| table.remove()).await {
            errors.push(e);
        }
        if let Err(e) = self.remove_ingress().await {
            errors.push(e);
        }
        errors.extend(self.remove_guards().await.err());
        if let Err(e) = self.close_tunnel().await {
            errors.push(e);
        }
        if let Some(running) = self.firewalls.take() {
            let _ = running.await;
        }
        let context = self.context.clone();
        let restore = move || {
            let errors = [
                restore_firewalls(&context.host),
                context.forwarding.restore(),
            ];
            Error::all(errors.into_iter().filter_map(Result::err).collect())
        };
        match self.dismiss_guests().await {
            // The node's own containers need the same rules.
            Ok(true) => {}
            Ok(false) => errors.extend(blocking(restore).await.err()),
            Err(e) => errors.push(e),
        }
        if let Err(e) = remove_dir(&self.context.netns_dir) {
            errors.push(e);
        }
        self.actual = NodeState::default();
        Error::all(errors)
    }
}

/// Removes an empty folder. A missing one is no error.
fn remove_dir(path: &Path) -> Result<()> {
    match fs::remove_dir(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => {
            Err(Error::io(format!("removing {}", path.display()))(e))
        }
        _ => Ok(()),
    }
}
