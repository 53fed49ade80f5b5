//! Takes the steps of a history as the managers' API would, and runs the checks after each.

mod bin;

use super::checks::releases::{self, Undoable, settings};
use super::checks::{data, doctor, protection};
use super::cluster::{Cluster, node_id};
use super::file::{Edit, File, MISSING_IMAGE, Setting, pin};
use super::step::{Step, hostnames, stack_of};
use super::transcript::{REFUSED, Transcript};
use super::{Checked, Counts, Fault, NODES, fault};
use crate::control::admit_with_consent;
use crate::random::Random;
use api::model::{
    Availability, Mount, MountSource, NodeSpec, NodeState, Service, ServiceId, ServiceSpec,
    StackService, UpdateState, UpdateStatus, is_folder,
};
use api::proto::{ExecStart, RestoreVolumeRequest, VolumePlace};
use api::state::{Op, State};
use api::wire::Marked;
use planner::admit::{Caller, admit};
use planner::deploy::{Author, Rollback, plan, rollback, single};
use planner::one_off::create as one_off_job;
use planner::refusal::Refusal;
use planner::restore::backup;
use planner::services::scaling;
use planner::stacks::removal;
use planner::volumes::moves::begin as begin_move;
use std::collections::{BTreeMap, BTreeSet};

const COMMAND_CHECK: &str = "a command blocks nothing";

/// A planned transaction, and the notes of its reply.
type Planned = Result<(Vec<Op>, Vec<String>), Refusal>;

pub struct User {
    pub cluster: Cluster,
    pub told: Transcript,
    pub counts: Counts,
    /// Decides for each change whether the user gives consent. Without it, the user always does.
    answers: Option<Random>,
    files: BTreeMap<String, File>,
    data: data::Expected,
    protection: protection::Expected,
    /// Stacks whose last change was a deploy or a rollback that has worked.
    released: BTreeSet<String>,
    undoable: Option<Undoable>,
    /// The last change was refused for lack of consent.
    lacked_consent: bool,
    /// Position of the last change in the transcript.
    change_began: usize,
    /// Volumes that can fail over, each with the position of the change since which they can.
    failovers: BTreeMap<String, usize>,
    /// Data that has come back from the bin, by the name of its volume.
    undeleted: BTreeMap<String, Option<super::disk::Token>>,
}

impl User {
    pub fn new(cluster: Cluster, answers: Option<Random>) -> Self {
        Self {
            answers,
            cluster,
            told: Transcript::default(),
            counts: Counts::default(),
            files: BTreeMap::new(),
            data: data::Expected::default(),
            protection: protection::Expected::default(),
            released: BTreeSet::new(),
            lacked_consent: false,
            change_began: 0,
            failovers: BTreeMap::new(),
            undeleted: BTreeMap::new(),
            undoable: None,
        }
    }

    pub fn take(&mut self, step: &Step) -> Checked {
        let undoable = self.undoable.take();
        let is_done = match step {
            Step::Deploy {
                stack,
                edits,
                broken,
            } => self.deploy(stack, edits, broken.as_deref())?,
            Step::Rollback { stack, .. } => self.roll_back(stack, undoable)?,
            Step::RemoveStack(stack) => {
                self.released.remove(*stack);
                self.change(removal(&self.cluster.state, stack).map(|(ops, _)| (ops, Vec::new())))?
            }
            Step::Update(name, setting) => self.by_hand(name, |it, service| {
                let (wanted, revision) =
                    (updated(&it.state, service, setting), service.meta.revision);
                single(&it.state, &wanted, Some(revision), it.now, || {
                    it.random.id()
                })
            })?,
            Step::Revert(name) => self.by_hand(name, |it, service| {
                let update = UpdateStatus {
                    state: UpdateState::RollingBack,
                    started_at: it.now,
                    ..UpdateStatus::default()
                };
                let op = scheduler::rollback(&it.state, service, update);
                op.map(|op| vec![op]).map_err(Refusal::first)
            })?,
            Step::Scale(name, count) => self.by_hand(name, |it, _| {
                scaling(&it.state, name, *count).map(|(ops, _)| ops)
            })?,
            Step::RemoveService(name) => {
                self.by_hand(name, |_, service| Ok(vec![Op::RemoveService(service.id)]))?
            }
            Step::Command(name) => self.run_command(name)?,
            Step::Label(nodes) => {
                for index in 0..NODES {
                    let label = nodes
                        .contains(&index)
                        .then(|| ("disk".into(), "slow".into()));
                    self.update_node(index, |spec| spec.labels = label.into_iter().collect())?;
                }
                true
            }
            Step::Drain(nodes) => {
                for &index in nodes {
                    self.data.lose(node_id(index));
                    self.update_node(index, |spec| spec.availability = Availability::Drain)?;
                }
                for &index in nodes {
                    self.update_node(index, |spec| spec.availability = Availability::Active)?;
                }
                true
            }
            Step::Move(name, node) => {
                let place = VolumePlace {
                    name: name.clone(),
                    node: hostnames(&[*node]).concat(),
                    ..VolumePlace::default()
                };
                let Cluster { state, random, .. } = &mut self.cluster;
                let planned = begin_move(state, &place, &mut || random.id());
                self.change(planned.map(|ops| (ops, Vec::new())))?
            }
            Step::Restore(name, node) => self.restore(name, *node)?,
            Step::RemoveVolumes(stack) => self.remove_volumes(stack)?,
            Step::Undelete(stack) => self.undelete(stack)?,
            Step::Lose(index) => {
                let node = node_id(*index);
                doctor::lose(&mut self.cluster, node, &mut self.counts)?;
                self.data.lose(node);
                self.protection.lose(&self.cluster, node);
                self.cluster.set_node(node, NodeState::Ready)?;
                true
            }
        };
        match is_done {
            true => step.kinds().into_iter().for_each(|it| self.counts.add(it)),
            false => self.counts.add("step: refused"),
        }
        self.check_undeleted()?;
        self.data
            .check(&self.cluster, &self.told, &mut self.counts)?;
        self.check_protection()
    }

    fn update_node(&mut self, index: usize, edit: impl FnOnce(&mut NodeSpec)) -> Checked {
        let node = &self.cluster.state.nodes()[&node_id(index)];
        let (id, mut spec, at_revision) = (node.id, node.spec.clone(), node.meta.revision);
        edit(&mut spec);
        if spec == node.spec {
            return Ok(());
        }
        // An unfinished update holds a standby on its node, as `doctor` says.
        let mut before = protection::failovers(&self.cluster);
        before.retain(|_, _| self.cluster.is_steady());
        let possible_since = self.failovers.clone();
        self.change(Ok((
            vec![Op::UpdateNode {
                id,
                spec,
                at_revision,
            }],
            Vec::new(),
        )))?;
        for (name, can) in protection::failovers(&self.cluster) {
            if !can && before.get(&name) == Some(&true) {
                // The managers know further obstacles, so they may have announced the end earlier.
                let since = possible_since.get(&name).unwrap_or(&self.change_began);
                let phrases = ["can no longer fail over", "gets no standby copy"];
                let is_waiting = self.told.says(*since, &name, &[protection::STANDBY_WAITS]);
                if !is_waiting && !self.told.consent().says(*since, &name, &phrases) {
                    return fault(
                        "no failover ends without consent",
                        format!("volume {name} has no node left"),
                    );
                }
                self.counts.add("check: the end of a failover was named");
            }
        }
        Ok(())
    }

    fn restore(&mut self, name: &str, node: Option<usize>) -> Checked<bool> {
        let Some((listed, tokens)) = self.cluster.snapshots.get(name).cloned() else {
            return Ok(false);
        };
        let request = RestoreVolumeRequest {
            name: name.into(),
            snapshot: listed.id.clone(),
            node: hostnames(node.as_slice()).concat(),
            ..RestoreVolumeRequest::default()
        };
        let Cluster { state, random, .. } = &mut self.cluster;
        let planned = backup::choose(state, &request, &[listed])
            .and_then(|choice| backup::begin(state, &request, &choice, &mut || random.id()));
        let is_done = self.change(planned.map(|plan| (plan.ops, plan.notes.wire_text())))?;
        if is_done {
            self.data.restore(&self.cluster, &tokens);
        }
        Ok(is_done)
    }

    fn check_protection(&mut self) -> Checked {
        let night = self.cluster.night()?;
        (self.protection).check((&self.cluster, &night), &self.told, &mut self.counts)
    }

    /// Passes a change through the guard, commits it, and lets the cluster settle. Returns false if it is refused.
    fn change(&mut self, planned: Planned) -> Checked<bool> {
        let withholds = self
            .answers
            .as_mut()
            .is_some_and(|random| random.chance(50));
        let judged = planned.and_then(|(mut ops, notes)| {
            let (state, now) = (&self.cluster.state, self.cluster.now);
            let accepted = crate::stacks::missing_restore_points(&ops);
            let remarks = if withholds {
                admit(state, &mut ops, Caller::accepting(&accepted), now)?
            } else {
                admit_with_consent(state, &mut ops, accepted, now)?
            };
            Ok((ops, [remarks.wire_text(), notes].concat()))
        });
        self.lacked_consent = judged
            .as_ref()
            .is_err_and(|refusal| refusal.question.is_some());
        if self.lacked_consent {
            self.counts.add("step: consent withheld");
        }
        let is_accepted = judged.is_ok();
        let (ops, lines) =
            judged.unwrap_or_else(|refusal| (Vec::new(), vec![format!("{REFUSED}{refusal}")]));
        self.change_began = self.told.end();
        self.told.lines.extend(lines);
        self.cluster.commit(ops)?;
        self.cluster.settle()?;
        self.note_failovers();
        Ok(is_accepted)
    }

    fn note_failovers(&mut self) {
        let earlier = std::mem::take(&mut self.failovers);
        for (name, is_possible) in protection::failovers(&self.cluster) {
            if is_possible {
                let since = earlier.get(&name).copied().unwrap_or(self.change_began);
                self.failovers.insert(name, since);
            }
        }
    }

    fn plan(&mut self, file: &File) -> Checked<Planned> {
        let spec = file
            .read()
            .or_else(|text| fault("each file is valid", text))?;
        let Cluster {
            state, now, random, ..
        } = &mut self.cluster;
        let planned = plan(state, &spec, &Author::default(), *now, || random.id());
        Ok(planned.map(|(ops, reply)| (ops, reply.notes)))
    }

    fn deploy(
        &mut self,
        stack: &'static str,
        edits: &[Edit],
        broken: Option<&str>,
    ) -> Checked<bool> {
        let file = self.files.entry(stack.into()).or_insert_with(|| File {
            stack,
            ..File::default()
        });
        edits.iter().for_each(|edit| file.edit(edit));
        let (mut file, before) = (file.clone(), self.cluster.clone());
        let mut is_bad = false;
        if let Some(service) = broken.and_then(|name| file.services.get_mut(name)) {
            (service.image, is_bad) = (MISSING_IMAGE.into(), service.replicas > 0);
        }
        if file.services.is_empty() {
            return Ok(false);
        }
        let planned = self.plan(&file)?;
        if !self.change(planned)? {
            return Ok(false);
        }
        self.protection.note_deploy(&file);
        if is_bad {
            releases::removed_services_run([&before, &self.cluster], &file, &mut self.counts)?;
        }
        self.note_change(stack, before, false);
        if let Some(spec) = file
            .read()
            .ok()
            .filter(|_| self.cluster.is_stack_steady(stack))
        {
            self.released.insert(stack.into());
            releases::repetition_changes_nothing(&self.cluster, &spec, &mut self.counts)?;
        }
        Ok(true)
    }

    fn note_change(&mut self, stack: &str, before: Cluster, is_by_hand: bool) {
        let worked = self.released.remove(stack) && before.is_stack_steady(stack);
        if worked && settings(&before, stack) != settings(&self.cluster, stack) {
            let has_said = |text| {
                self.told.lines[self.change_began..]
                    .iter()
                    .any(|it| it.contains(text))
            };
            self.undoable = Some(Undoable {
                stack: stack.into(),
                before,
                is_by_hand,
                said: self.told.lines[self.change_began..].to_vec(),
                has_deleted: has_said("are deleted"),
            });
        }
    }

    fn roll_back(&mut self, stack: &str, undoable: Option<Undoable>) -> Checked<bool> {
        let request = Rollback {
            stack,
            ..Rollback::default()
        };
        let Cluster {
            state, now, random, ..
        } = &mut self.cluster;
        let planned = rollback(state, &request, &Author::default(), *now, || random.id());
        let is_done = self.change(planned.map(|(ops, reply)| (ops, reply.notes)))?;
        if let Some(undoable) = undoable.filter(|it| it.stack == stack && !self.lacked_consent) {
            undoable.check(&self.cluster, &mut self.counts)?;
        }
        if is_done {
            self.released.remove(stack);
            (self.released).extend(self.cluster.is_stack_steady(stack).then(|| stack.into()));
        }
        Ok(is_done)
    }

    fn by_hand(
        &mut self,
        name: &str,
        build: impl FnOnce(&mut Cluster, &Service) -> Result<Vec<Op>, Refusal>,
    ) -> Checked<bool> {
        let before = self.cluster.clone();
        let Some(service) = before.state.service_by_name(name).cloned() else {
            return Ok(false);
        };
        let planned = build(&mut self.cluster, &service);
        let is_done = self.change(planned.map(|ops| (ops, Vec::new())))?;
        self.note_change(stack_of(name), before, true);
        Ok(is_done)
    }

    /// Runs a command for a night, and checks that backups and a deploy of the stack's file still work.
    fn run_command(&mut self, name: &str) -> Checked<bool> {
        let service = self.cluster.state.service_by_name(name).cloned();
        let Some((service, file)) = service.zip(self.files.get(stack_of(name)).cloned()) else {
            return Ok(false);
        };
        let could_deploy = self.plan(&file)?.is_ok();
        let start = ExecStart {
            args: vec!["migrate".into()],
            ..ExecStart::default()
        };
        let id = ServiceId(self.cluster.random.id());
        let job = one_off_job(&self.cluster.state, &service, &start, id);
        if !self.change(job.map(|job| (vec![Op::CreateService(Box::new(job))], Vec::new())))? {
            return Ok(false);
        }
        self.check_protection().map_err(|it| Fault {
            check: COMMAND_CHECK,
            text: format!("{}: {}", it.check, it.text),
        })?;
        match self.plan(&file)? {
            Err(refusal) if could_deploy => return fault(COMMAND_CHECK, refusal.text),
            _ => self.counts.add("check: a command blocked no deploy"),
        }
        let volumes = service.spec.plain_volumes();
        let mut backups = volumes.filter_map(|it| file.volumes.get(it)?.backup);
        if backups.any(|it| it.contains("dump")) {
            self.counts.add("check: a command blocked no dump");
        }
        self.cluster.commit(vec![Op::RemoveService(id)])?;
        self.cluster.settle().map(|()| true)
    }
}

/// Returns the request of `service update`.
fn updated(state: &State, service: &Service, setting: &Setting) -> StackService {
    let mut spec: ServiceSpec = service.spec.clone();
    let attached = std::mem::take(&mut spec.template.networks).into_iter();
    let networks = attached.map(|on| (state.networks()[&on.network].spec.name.clone(), on.aliases));
    let container = &mut spec.template.container;
    match setting.clone() {
        Setting::Image(image) => container.image = image,
        Setting::Unmount(path) => container.mounts.retain(|it| it.target != path),
        Setting::Mount(path, mount) => {
            container.mounts.retain(|it| it.target != path);
            container.mounts.push(Mount {
                source: match mount.source {
                    None => MountSource::Anonymous,
                    Some(name) if is_folder(&name) => MountSource::Bind(name),
                    Some(name) => MountSource::Volume(name),
                },
                target: path.into(),
                read_only: mount.read_only,
                options: Default::default(),
            });
        }
        Setting::Constraint(text) => {
            spec.template.placement.constraints =
                Vec::from_iter(text.and_then(|it| it.parse().ok()));
        }
    }
    pin(&mut spec.template.container);
    StackService {
        spec,
        networks: networks.collect(),
        ..StackService::default()
    }
}
