//! Runs the rounds of standbys, automatic promotions and removals, and copies images to the standbys' nodes.
//!
//! The state says which jobs are due. A job is cancelled when it no longer is, and each can be repeated, so a new leader
//! starts them again.

use super::{begin_promotion, change, pull};
use crate::control::volumes::{brings_policies, changed, spares};
use crate::control::{Change, Control};
use api::model::{CopyId, NodeId, StandbyPolicy, Timestamp};
use api::state::{Event, State};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use scheduler::volumes::standby::promote::{self, Request};
use scheduler::volumes::standby::work::{self, Removal};
use scheduler::volumes::standby::{Set, is_used, sets};
use scheduler::volumes::{image_key, observe, put};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// Delay after the first failure. It doubles with each further one.
const RETRY: Duration = Duration::from_secs(1);
/// Longest delay after failures, unless the interval of the rounds is longer.
const RETRY_MAX: Duration = Duration::from_secs(300);
/// Rest after a round that has used up its interval, so that the service isn't paused back to back.
const REST_MAX: Duration = Duration::from_secs(10);
/// Number of failures in a row from which the state has the reason.
const FAILURES_STORED: u32 = 3;
/// Milliseconds by which the stored time of an instant may lag.
const STORED_LAG_MS: u64 = 15 * 60_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Rounds(Rounds),
    /// The automatic promotion of a set, from this time on.
    Promote(String, Timestamp),
    Remove(Removal),
    /// The copy of an image, by its key, to a standby's node.
    Image(NodeId, String),
}

/// The rounds of a set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rounds {
    set: String,
    volumes: Vec<String>,
    ids: Vec<Option<CopyId>>,
    targets: Vec<NodeId>,
    policy: StandbyPolicy,
}

fn due(state: &State) -> BTreeSet<Job> {
    let mut jobs = BTreeSet::from_iter(work::removals(state).into_iter().map(Job::Remove));
    if !is_used(state) {
        return jobs;
    }
    let observed = observe(state);
    for set in sets(state, &observed) {
        let name = set.name().to_owned();
        jobs.extend(promote::due(state, &observed, &set).map(|at| Job::Promote(name.clone(), at)));
        let targets = work::targets(state, &observed, &set);
        for service in set.group.services.values() {
            let key = image_key(&service.spec.template.container);
            jobs.extend(targets.iter().map(|node| Job::Image(*node, key.to_owned())));
        }
        if let Some(policy) = set.policy.filter(|_| !targets.is_empty()) {
            jobs.insert(Job::Rounds(Rounds {
                set: name,
                volumes: set.group.volumes.iter().cloned().collect(),
                ids: set.volumes(&observed).map(|own| set.id(own)).collect(),
                targets,
                policy,
            }));
        }
    }
    jobs
}

fn matters(event: &Event, is_used: bool) -> bool {
    match event {
        Event::Volume(..) | Event::Node(..) => true,
        _ if !is_used => brings_policies(event),
        Event::Service(..) | Event::Stack(..) => true,
        Event::Task(_, _, new) => new.as_ref().is_none_or(|new| new.status.state.is_ended()),
        _ => false,
    }
}

/// Runs until it is dropped.
pub(crate) async fn run(control: &Control) {
    *control.standbys.results() = Default::default();
    let mut watcher = control.local.handle.watch();
    let (mut started, mut running) = (BTreeMap::new(), FuturesUnordered::new());
    loop {
        let state = control.local.handle.read(State::clone);
        let (due, is_used) = (due(&state), is_used(&state));
        control.standbys.prune(&state);
        drop(state);
        started.retain(|job, _| due.contains(job));
        {
            let mut results = control.standbys.results();
            let is_due = |set: &String| {
                let mut jobs = due.iter();
                jobs.any(|job| matches!(job, Job::Promote(own, _) if own == set))
            };
            results.failovers.retain(|set, _| is_due(set));
            let images = &mut results.images;
            images.retain(|(node, key), _| due.contains(&Job::Image(*node, key.clone())));
        }
        for job in due {
            started.entry(job.clone()).or_insert_with(|| {
                let cancel = CancellationToken::new();
                running.push(
                    cancel
                        .clone()
                        .run_until_cancelled_owned(perform(control, job)),
                );
                cancel.drop_guard()
            });
        }
        tokio::select! {
            is_open = changed(&mut watcher, |event| matters(event, is_used)) => {
                if !is_open {
                    return;
                }
            }
            Some(_) = running.next() => {}
        }
    }
}

fn backoff(failures: u32) -> Duration {
    RETRY.saturating_mul(1 << failures.saturating_sub(1).min(20))
}

async fn perform(control: &Control, job: Job) {
    match job {
        Job::Rounds(rounds) => rounds.run(control).await,
        Job::Promote(set, at) => {
            sleep(Duration::from_millis(at.since_ms(rpc::now()) + 1)).await;
            while let Err(status) = begin_promotion(control, &set, Request::AUTOMATIC).await {
                let reason = status.message().to_owned();
                let key = set.clone();
                let before = control
                    .standbys
                    .results()
                    .failovers
                    .insert(key, reason.clone());
                if before.as_ref() != Some(&reason) {
                    tracing::warn!(reason, "an automatic failover waits");
                }
                sleep(RETRY).await;
            }
        }
        Job::Remove(removal) => {
            for failures in 1.. {
                if let Err(status) = remove(control, &removal).await {
                    let (volume, reason) = (&removal.name, status.message());
                    tracing::warn!(volume, reason, "can't remove a copy from its place");
                }
                // The node's report ends the job.
                sleep(backoff(failures).min(RETRY_MAX / 10)).await;
            }
        }
        Job::Image(node, key) => {
            for failures in 1.. {
                let reason = match fetch_image(control, node, &key).await {
                    Ok(()) => break,
                    Err(reason) => reason.filter(|_| failures >= FAILURES_STORED),
                };
                let reason = reason.map(|reason| ((node, key.clone()), reason));
                control.standbys.results().images.extend(reason);
                sleep(backoff(failures).min(RETRY_MAX)).await;
            }
            control.standbys.results().images.remove(&(node, key));
        }
    }
}

async fn remove(control: &Control, removal: &Removal) -> Result<(), Status> {
    // A read with a quorum: a former leader removes nothing.
    let read = |state: &State| {
        let node = state.nodes().get(&removal.node).cloned();
        node.filter(|_| work::removals(state).contains(removal))
    };
    match control.read(read).await? {
        Some(node) => change(control, &node, removal.request()).await,
        None => Ok(()),
    }
}

/// Lets a node copy an image from another. Fails without a reason if a task could still pull the image.
async fn fetch_image(control: &Control, node: NodeId, key: &str) -> Result<(), Option<String>> {
    let found = control.local.handle.read(|state| {
        let services = state.services().values();
        let mut containers = services.map(|service| &service.spec.template.container);
        let container = containers.find(|container| image_key(container) == key)?;
        Some((state.nodes().get(&node)?.clone(), container.clone()))
    });
    let (node, container) = found.ok_or(None)?;
    let fetched = spares::fetch_image(control, &node, &container).await;
    fetched.map_err(|status| {
        let pinned = container.pinned_image.as_ref();
        let is_unpublished = pinned.is_some_and(|pinned| pinned.digest.is_none());
        is_unpublished.then(|| format!("image {}: {}", container.image, status.message()))
    })
}

/// Timing of one standby's rounds.
struct Target {
    node: NodeId,
    due: Instant,
    failures: u32,
}

impl Rounds {
    async fn run(&self, control: &Control) {
        let now = rpc::now();
        let target = |node: &NodeId| {
            // A round that this leader has run counts, unless the volumes have changed since.
            let tried_at = self.volumes.iter().map(|name| {
                let last = control.standbys.rounds(name, *node)?;
                last.tried_at.filter(|_| last.error.is_empty())
            });
            let tried_at = tried_at.min().flatten();
            let tried_at = tried_at.filter(|_| self.is_followed_by(control, *node));
            let every_ms = self.policy.every_ms;
            let wait_ms = tried_at.map_or(0, |at| every_ms.saturating_sub(now.since_ms(at)));
            Target {
                node: *node,
                due: Instant::now() + Duration::from_millis(wait_ms),
                failures: 0,
            }
        };
        let mut targets: Vec<Target> = self.targets.iter().map(target).collect();
        while let Some(due) = targets.iter().map(|target| target.due).min() {
            tokio::select! {
                () = sleep_until(due) => {}
                () = control.standbys.requested(&self.set) => {}
            }
            let (is_requested, start) = (control.standbys.take_request(&self.set), Instant::now());
            // Rounds that start together share one pause of the services.
            let soon = start + Duration::from_millis(self.policy.every_ms / 2);
            let chosen = targets.iter_mut().filter(|target| {
                is_requested || target.due <= if target.failures == 0 { soon } else { start }
            });
            join_all(chosen.map(|target| self.round(control, target))).await;
        }
    }

    /// Returns true if a node has instants of exactly these copies.
    fn is_followed_by(&self, control: &Control, node: NodeId) -> bool {
        control.local.handle.read(|state| {
            self.volumes.iter().zip(&self.ids).all(|(name, id)| {
                let volume = state.volumes().get(name.as_str());
                let standby = volume.and_then(|volume| volume.standby_on(node));
                standby.is_some_and(|standby| standby.source == *id)
            })
        })
    }

    /// Runs one round, records its result, and sets the time of the next.
    async fn round(&self, control: &Control, target: &mut Target) {
        let (node, start, started_at) = (target.node, Instant::now(), rpc::now());
        let progress = &control.standbys;
        progress.update(&self.volumes, node, |rounds| rounds.bytes = 0);
        let result = self.transfer(control, node).await;
        progress.update(&self.volumes, node, |rounds| {
            rounds.tried_at = Some(started_at);
            match &result {
                Ok(at) => (rounds.taken_at, rounds.error) = (Some(*at), String::new()),
                Err(status) => rounds.error = status.message().to_owned(),
            }
        });
        let every = Duration::from_millis(self.policy.every_ms);
        let error = result.err();
        let is_full = error.as_ref().map(Status::code) == Some(Code::ResourceExhausted);
        target.failures = error
            .as_ref()
            .map_or(0, |_| target.failures.saturating_add(1));
        target.due = match &error {
            None => (start + every).max(Instant::now() + REST_MAX.min(every / 2)),
            Some(_) if is_full => Instant::now() + RETRY_MAX.max(every),
            Some(_) => Instant::now() + backoff(target.failures).min(RETRY_MAX.max(every)),
        };
        let trouble = match &error {
            None => "",
            Some(status) if is_full || target.failures >= FAILURES_STORED => status.message(),
            Some(_) => return,
        };
        // The next round tries again.
        let _ = timeout(RETRY * 10, self.store(control, node, trouble, is_full)).await;
    }

    async fn transfer(&self, control: &Control, node: NodeId) -> Result<Timestamp, Status> {
        let read = |state: &State| {
            let observed = observe(state);
            let set = Set::of(state, &observed, observed.volumes.get(&self.set)?).ok()?;
            let round = work::round(state, &observed, &set, node)?;
            let is_target = work::targets(state, &observed, &set).contains(&node);
            Some((state.nodes().get(&node)?.clone(), round)).filter(|_| is_target)
        };
        let found = control.read(read).await?;
        let (to, round) = found.ok_or_else(|| Status::aborted("the standby has changed"))?;
        let report = |now: &api::proto::PullProgress| {
            let progress = &control.standbys;
            progress.update(&self.volumes, node, |rounds| {
                rounds.bytes = now.bytes;
                if now.is_done {
                    rounds.pause_ms = now.pause_ms;
                }
            });
        };
        pull(control, &to, round, report).await
    }

    /// Stores the start and the end of trouble, and now and then the time of the instant.
    async fn store(&self, control: &Control, node: NodeId, trouble: &str, is_full: bool) {
        let ops = |state: &State| -> Vec<_> {
            let changed = self.volumes.iter().filter_map(|name| {
                let mut volume = (**state.volumes().get(name.as_str())?).clone();
                let standby = volume.standby_mut(node)?;
                let taken_at = control.standbys.rounds(name, node)?.taken_at;
                let lags = taken_at.is_some_and(|at| {
                    let stored = standby.taken_at;
                    stored.is_none_or(|stored| stored > at || at.since_ms(stored) >= STORED_LAG_MS)
                });
                let is_same =
                    (standby.trouble.is_empty(), standby.is_full) == (trouble.is_empty(), is_full);
                standby.taken_at = taken_at.or(standby.taken_at);
                (standby.trouble, standby.is_full) = (trouble.to_owned(), is_full);
                (lags || !is_same).then(|| put(volume))
            });
            changed.collect()
        };
        if control.local.handle.read(|state| ops(state).is_empty()) {
            return;
        }
        if !trouble.is_empty() {
            tracing::warn!(volume = self.set, trouble, "a standby copy falls behind");
        }
        let stored = control.change(|state, _| {
            Ok(Change {
                ops: ops(state),
                answer: (),
            })
        });
        if let Err(status) = stored.await {
            tracing::debug!(reason = status.message(), "can't store a round's result");
        }
    }
}
