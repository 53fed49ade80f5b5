//! The task of one alert: passes observations to the trackers, sends their messages, and records the results. It waits
//! for no other alert.

use super::Now;
use super::backoff::Backoff;
use super::formats::{self, Sender};
use super::marks::Marks;
use super::message::{Message, Phase};
use super::observer::Observation;
use super::quorum::QuorumTracker;
use super::target::Target;
use super::tracker::Tracker;
use super::webhook::{self, Failure};
use crate::leader::{Change, Leader};
use api::model::{
    Alert, AlertDelivery, AlertType, Finding, FindingKind, ReportedFinding, Timestamp,
};
use api::state::State;
use planner::findings::alerts::FAILURES;
use rpc::auth::Principal;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

/// Time between two writes of a ping's unchanged result, milliseconds.
const PING_NOTE_MS: u64 = 50_000;

/// Error of an attempt, if it has failed, and its time.
type Attempt = (Option<String>, Timestamp);

pub struct Receiver {
    leader: Arc<Leader>,
    target: Target,
    marks: Arc<Marks>,
    started: Instant,
    backoff: Backoff,
    quorum: QuorumTracker,
    /// The term that this manager leads, and its findings.
    tracker: Option<(u64, Tracker)>,
    next_ping: u64,
    /// Earliest time at which a ping's unchanged result is written.
    next_note: u64,
    /// The last attempt of this leader, until the record has it.
    unsaved: Option<Attempt>,
}

impl Receiver {
    pub fn new(leader: Arc<Leader>, target: Target, marks: Arc<Marks>) -> Self {
        Self {
            quorum: QuorumTracker::new(target.settings, marks.get(&target.id())),
            leader,
            target,
            marks,
            started: Instant::now(),
            backoff: Backoff::default(),
            tracker: None,
            next_ping: 0,
            next_note: 0,
            unsaved: None,
        }
    }

    pub async fn run(mut self, mut observations: watch::Receiver<Observation>) {
        let is_ping = self.target.settings.kind == AlertType::Ping;
        while observations.changed().await.is_ok() {
            let observation = observations.borrow_and_update().clone();
            if !is_ping {
                self.report_quorum(&observation).await;
            }
            match observation {
                Observation::Leading { term, findings } => {
                    match is_ping {
                        true => self.ping().await,
                        false => self.report_findings(term, &findings).await,
                    }
                    self.save().await;
                }
                _ if self.leader.local.handle.leadership().borrow().own => {}
                _ => (self.tracker, self.unsaved) = (None, None),
            }
        }
    }

    fn now(&self) -> Now {
        Now {
            ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or_default(),
            wall: rpc::now(),
        }
    }

    /// Sends a message, unless a backoff forbids it. Returns whether the receiver has accepted it.
    async fn send(&mut self, message: &Message) -> bool {
        if !self.backoff.allows(self.now().ms) {
            return false;
        }
        let result = deliver(&self.leader, &self.target, message).await;
        let now = self.now();
        match &result {
            Ok(()) => self.backoff = Backoff::default(),
            Err(failure) => {
                if self.backoff.failures() == 0 {
                    let (alert, error) = (&self.target.name, &failure.text);
                    tracing::warn!(%alert, %error, "an alert can't be delivered; trying again");
                }
                let every_ms = Some(self.target.settings.every_ms).filter(|ms| *ms > 0);
                self.backoff.fail(now.ms, failure.retry_after_ms, every_ms);
            }
        }
        let error = result.err().map(|failure| failure.text);
        let is_delivered = error.is_none();
        self.unsaved = Some((error, now.wall));
        is_delivered
    }

    async fn report_quorum(&mut self, observation: &Observation) {
        let loss = match observation {
            Observation::Unknown => return,
            Observation::Lost(loss) => Some(&**loss),
            Observation::Leading { .. } | Observation::Following => None,
        };
        let now = self.now();
        if let Some(message) = self.quorum.observe(loss, now)
            && self.send(&message).await
        {
            self.quorum.delivered(&message);
            self.marks.set(self.target.id(), self.quorum.reported);
        }
    }

    async fn report_findings(&mut self, term: u64, findings: &[Finding]) {
        let now = self.now();
        let mut tracker = match self.tracker.take() {
            Some((own, tracker)) if own == term => tracker,
            _ => {
                let state = self.leader.local.handle.read(State::clone);
                let reported = stored(&state, &self.target).map(|alert| &alert.reported[..]);
                Tracker::new(self.target.settings, reported.unwrap_or_default(), now)
            }
        };
        // A receiver that works again needn't learn that it has failed.
        let others = findings.iter().filter(|finding| {
            finding.kind != FindingKind::Alert || finding.object.name != self.target.name
        });
        tracker.observe(others, now);
        if let Some(message) = tracker.next(now)
            && self.send(&message).await
        {
            tracker.delivered(&message, self.now());
        }
        self.tracker = Some((term, tracker));
    }

    async fn ping(&mut self) {
        let now = self.now().ms;
        if now < self.next_ping {
            return;
        }
        let failures = self.backoff.failures();
        if self.send(&Message::new(Phase::Test, Vec::new())).await {
            // Keeps the rhythm, but makes up for no missed ping.
            let every_ms = self.target.settings.every_ms;
            self.next_ping = (self.next_ping + every_ms).max(now + every_ms / 2);
        }
        // Frequent pings with the same result must not fill the log.
        let is_unchanged = failures.min(FAILURES) == self.backoff.failures().min(FAILURES);
        if is_unchanged && now < self.next_note {
            self.unsaved = None;
        } else if self.unsaved.is_some() {
            self.next_note = now + PING_NOTE_MS;
        }
    }

    /// Writes the last attempt and the reported findings to the record. After a failure, the next call does it.
    async fn save(&mut self) {
        let Some(attempt) = &self.unsaved else {
            return;
        };
        let reported = self.tracker.as_ref().map(|(_, tracker)| tracker.reported());
        let saved = record(&self.leader, None, &self.target, attempt, reported).await;
        match saved {
            Ok(()) => self.unsaved = None,
            Err(status) => tracing::debug!("a delivery is not recorded: {}", status.message()),
        }
    }
}

/// Sends a test message and records the result. The inner error is the reason why the message wasn't delivered.
pub(crate) async fn send_test(
    leader: &Leader,
    user: &Principal,
    target: &Target,
) -> Result<Result<(), String>, Status> {
    let result = deliver(leader, target, &Message::new(Phase::Test, Vec::new())).await;
    let result = result.map_err(|failure| failure.text);
    record(
        leader,
        Some(user),
        target,
        &(result.clone().err(), rpc::now()),
        None,
    )
    .await?;
    Ok(result)
}

async fn deliver(leader: &Leader, target: &Target, message: &Message) -> Result<(), Failure> {
    let sender = leader.local.handle.read(|state| {
        let cluster = state.cluster().map(|cluster| cluster.id.to_string());
        let node = state.nodes().get(&leader.local.id);
        let manager = node.map(|node| node.description.hostname.clone());
        Sender {
            cluster: cluster.unwrap_or_default(),
            name: state
                .cluster()
                .map(|it| it.spec.name.clone())
                .unwrap_or_default(),
            manager: manager.unwrap_or_default(),
            alert: target.name.clone(),
            at: rpc::now(),
        }
    });
    let request = formats::request(target.settings.kind, message, &sender);
    webhook::send(&target.url, request).await
}

/// Returns the content of the target's record, unless it was removed.
fn stored<'a>(state: &'a State, target: &Target) -> Option<&'a Alert> {
    let alert = state.record::<Alert>(&target.name)?;
    (alert.meta.created_at == target.created_at).then_some(alert.content)
}

async fn record(
    leader: &Leader,
    user: Option<&Principal>,
    target: &Target,
    (error, at): &Attempt,
    reported: Option<Vec<ReportedFinding>>,
) -> Result<(), Status> {
    let change = leader.change_by(user, |state, _| {
        let op = stored(state, target).cloned().map(|mut alert| {
            note(&mut alert.delivery, error.as_deref(), *at);
            if let Some(reported) = &reported {
                alert.reported.clone_from(reported);
            }
            state.put_record(&target.name, alert)
        });
        Ok(Change {
            ops: Vec::from_iter(op),
            answer: (),
        })
    });
    change.await
}

/// Enters the result of an attempt.
pub(super) fn note(delivery: &mut AlertDelivery, error: Option<&str>, at: Timestamp) {
    match error {
        None => {
            *delivery = AlertDelivery {
                delivered_at: Some(at),
                ..AlertDelivery::default()
            };
        }
        Some(error) => {
            delivery.failing_since.get_or_insert(at);
            delivery.failures = delivery.failures.saturating_add(1);
            error.clone_into(&mut delivery.error);
        }
    }
}
