//! The cluster with its data and its repository, and the passing of time during one release.

use super::file::{DATABASE, File, STACK, Version};
use super::history::Interruption;
use super::leader::Jobs;
use super::nodes::Container;
use super::order::Goal;
use super::traffic::TrafficLog;
use super::{KINDS, RARE_KINDS};
use crate::edits::cluster::Cluster;
use crate::edits::{Checked, Counts, fault};
use api::model::{
    CopyId, NodeState, NodeStatus, Release, ReleasePhase, ReleaseResult, TaskId, Timestamp,
};
use api::state::Op;
use std::collections::{BTreeMap, BTreeSet};

/// Time for which the cluster is observed after a release has its result.
const AFTERMATH_MS: u64 = 25_000;
/// Time after which a release should have a result. A download is given up after 5 minutes.
const RELEASE_MS_MAX: u64 = 600_000;
const ELECTION_MS: u64 = 4_000;
const OUTAGE_MS: u64 = 6_000;
const ROUNDS_MAX: usize = 20_000;

/// Contents of a volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Data {
    /// Version of the last migration.
    pub format: Version,
    pub is_damaged: bool,
    /// Number of the last visit that has written to it.
    pub visit: u32,
}

/// Contents of the volumes, by name.
pub type AllData = BTreeMap<String, Data>;

#[derive(Debug, Clone)]
pub struct Snapshot {
    pub id: String,
    pub data: Data,
}

#[derive(Clone)]
pub struct World {
    pub cluster: Cluster,
    /// The file in which each version of an image was new.
    pub files: BTreeMap<Version, File>,
    pub containers: BTreeMap<TaskId, Container>,
    /// Version of the last container of each service and slot.
    pub last_started: BTreeMap<(String, u32), Version>,
    pub copies: BTreeMap<CopyId, Data>,
    /// Snapshots by volume and series, the newest first.
    pub snapshots: BTreeMap<(String, String), Vec<Snapshot>>,
    /// End of the last outage of the repository.
    pub reachable_at: Timestamp,
    pub goal: Goal,
    /// Start of each phase of the present release.
    pub phases: BTreeMap<ReleasePhase, Timestamp>,
    /// Its first result, with which a waiting client exits, and the time of that.
    pub ended: Option<(ReleaseResult, Timestamp)>,
    /// Volumes that the present release has restored.
    pub restored: BTreeSet<String>,
    /// A node has restarted during the present release.
    pub has_rebooted: bool,
    pub traffic: TrafficLog,
    pub counts: Counts,
    pub story: Vec<String>,
    began_at: Timestamp,
    /// Earliest time for which something waits.
    next: Timestamp,
}

impl World {
    pub fn new(seed: u64, file: File) -> Checked<Self> {
        let mut cluster = Cluster::new(seed)?;
        if let Some(settings) = cluster.state.cluster() {
            let mut settings = Box::new(api::model::Cluster::clone(settings));
            settings.spec.side_by_side = true;
            cluster.commit(vec![Op::UpdateCluster {
                at_revision: settings.meta.revision,
                cluster: settings,
            }])?;
        }
        Ok(Self {
            files: [(file.app, file)].into(),
            containers: BTreeMap::new(),
            last_started: BTreeMap::new(),
            copies: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            reachable_at: cluster.now,
            goal: Goal {
                file,
                is_rollback: false,
                overtakes_return: false,
            },
            phases: BTreeMap::new(),
            ended: None,
            restored: BTreeSet::new(),
            has_rebooted: false,
            traffic: TrafficLog::default(),
            counts: Counts::default(),
            story: Vec::new(),
            began_at: cluster.now,
            next: cluster.now,
            cluster,
        })
    }

    pub fn now(&self) -> Timestamp {
        self.cluster.now
    }

    /// Returns true if a time has come. Otherwise there will be a round at that time.
    pub fn is_due(&mut self, at: Timestamp) -> bool {
        if at > self.now() {
            self.next = self.next.min(at);
        }
        at <= self.now()
    }

    /// Counts a kind of step or check.
    pub fn count(&mut self, kind: &str) {
        let known = KINDS
            .iter()
            .chain(RARE_KINDS.iter())
            .find(|known| *known == kind);
        self.counts.add(known.expect("`KINDS` lists each kind"));
    }

    pub fn note(&mut self, text: String) {
        let seconds = self.now().since_ms(self.began_at) as f64 / 1e3;
        self.story.push(format!("    {seconds:>6.1} s  {text}"));
    }

    pub fn newest(&self) -> Option<&Release> {
        let mut releases = self.cluster.state.releases(STACK);
        releases.next().map(|stored| stored.content)
    }

    fn copy(&self, volume: &str) -> Option<CopyId> {
        let mut disks = self.cluster.disks.values();
        disks.find_map(|disk| Some(disk.volumes.get(volume)?.id))
    }

    pub fn data(&self, volume: &str) -> Option<Data> {
        let copy = self.copy(volume)?;
        Some(self.copies.get(&copy).copied().unwrap_or_default())
    }

    /// Changes a volume, if the stack has it.
    pub fn write(&mut self, volume: &str, change: impl FnOnce(&mut Data)) {
        if let Some(copy) = self.copy(volume) {
            change(self.copies.entry(copy).or_default());
        }
    }

    pub fn is_readable(&self, file: &File) -> bool {
        let data = self.data(DATABASE);
        data.is_some_and(|data| data.format == file.format && !data.is_damaged)
    }

    /// Applies a transaction, and checks the traffic. Returns false if the transaction is empty.
    pub fn commit(&mut self, ops: Vec<Op>) -> Checked<bool> {
        let has_changed = self.cluster.commit(ops)?;
        if has_changed {
            self.check_traffic()?;
        }
        Ok(has_changed)
    }

    /// Commits a release, and runs the cluster until some time after its result, or until the user's next request interrupts it.
    pub fn release(
        &mut self,
        ops: Vec<Op>,
        mut interruption: Option<(Interruption, Timestamp)>,
    ) -> Checked {
        (self.began_at, self.ended) = (self.now(), None);
        self.phases.clear();
        self.restored.clear();
        self.has_rebooted = false;
        self.commit(ops)?;
        let (mut jobs, mut elected_at, mut result) = (Jobs::default(), None, String::new());
        // The revision of the scheduler's last pass, and the time of its next one.
        let mut pass = (0, None);
        let mut end = self.now().plus_ms(RELEASE_MS_MAX);
        for _ in 0..ROUNDS_MAX {
            self.next = end;
            self.observe(&mut result);
            self.note_stage();
            if let Some((kind, _)) = interruption.take_if(|(_, at)| self.is_due(*at)) {
                self.note(format!("{kind:?}"));
                match kind {
                    // A client only reads after its request.
                    Interruption::LostClient => {}
                    Interruption::LostLeader => {
                        (jobs, elected_at) =
                            (Jobs::default(), Some(self.now().plus_ms(ELECTION_MS)));
                        self.set_nodes(NodeState::Unknown)?;
                    }
                    Interruption::Outage => self.reachable_at = self.now().plus_ms(OUTAGE_MS),
                    Interruption::LostRepository => self.reachable_at = Timestamp(i64::MAX),
                    Interruption::SecondDeploy
                    | Interruption::SecondBadDeploy
                    | Interruption::Rollback => return Ok(()),
                    Interruption::Crash => {
                        self.traffic.lose_old_tasks();
                        self.crash_application();
                    }
                    Interruption::Reboot => {
                        self.traffic.lose_old_tasks();
                        self.reboot();
                    }
                }
            }
            if elected_at.take_if(|at| self.is_due(*at)).is_some() {
                self.set_nodes(NodeState::Ready)?;
            }
            let revision = self.cluster.state.revision();
            if pass.0 != revision || pass.1.is_some_and(|at| self.is_due(at)) {
                pass = (revision, self.schedule()?);
                self.next = self.next.min(pass.1.unwrap_or(end));
                self.observe(&mut result);
            }
            jobs.work(self)?;
            self.observe(&mut result);
            self.run_nodes()?;
            self.check_writers()?;
            // A release that has lacked a node may fail for good later, and only then return.
            if self.newest().is_some_and(Release::is_returning) {
                end = self.began_at.plus_ms(RELEASE_MS_MAX);
            } else if let Some((_, at)) = self.ended {
                end = at.plus_ms(AFTERMATH_MS);
            }
            let is_busy = self.cluster.state.revision() != revision;
            if !is_busy && self.next >= end {
                self.cluster.now = self.now().max(end);
                return self.check_traffic();
            }
            self.cluster.now = if is_busy {
                self.now().plus_ms(10)
            } else {
                self.next
            };
        }
        fault("the cluster settles", "it keeps changing")
    }

    /// Runs a pass of the scheduler, and returns the time of the next one.
    fn schedule(&mut self) -> Checked<Option<Timestamp>> {
        let cluster = &mut self.cluster;
        let decision =
            scheduler::schedule(&cluster.state, cluster.now, &mut || cluster.random.id());
        for transaction in decision.transactions {
            self.commit(transaction.ops)?;
        }
        Ok(decision.next)
    }

    /// Records the phase and the result of the newest release. `known` is the last line about them.
    fn observe(&mut self, known: &mut String) {
        let Some(release) = self.newest() else { return };
        let (number, result, phase) = (release.number, release.result, release.phase);
        let line = format!(
            "release {number}: {result:?} in {phase:?} {} {:?}",
            release.reason, release.rollback
        );
        let is_awaited = result == ReleaseResult::Deploying || release.is_returning();
        if line == *known {
            return;
        }
        match (result, self.ended) {
            (_, Some(_)) => {}
            (_, None) if is_awaited => _ = self.phases.entry(phase).or_insert(self.cluster.now),
            (_, None) => self.ended = Some((result, self.now())),
        }
        self.note(line.clone());
        *known = line;
    }

    fn set_nodes(&mut self, state: NodeState) -> Checked {
        let status = NodeStatus {
            state,
            since: self.now(),
            ..NodeStatus::default()
        };
        let ops = self.cluster.disks.keys().map(|id| Op::SetNodeStatus {
            id: *id,
            status: status.clone(),
            description: None,
            addr: None,
        });
        self.commit(ops.collect()).map(drop)
    }
}
