//! The database's user: deploys it again and again, moves, saves and restores its volumes, and promotes at once without automatic failover.

use super::backups::REPOSITORY;
use super::leader::Step;
use super::{Restores, VOLUMES};
use crate::bug::{Bug, is_active};
use crate::control::guarded;
use api::model::{CopyState, Failover, MoveStep, Repository};
use api::proto::{RestoreVolumeRequest, VolumePlace};
use api::state::Op;
use planner::deploy::plan;
use planner::restore::backup;
use planner::volumes::moves::begin as begin_move;
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::standby::promote::Request;
use scheduler::volumes::standby::sets;
use scheduler::volumes::{moves, observe, put};

/// Number of steps between two deploys.
const DEPLOY_STEPS: u64 = 20;
/// Number of steps between two attempts to move the volumes.
const MOVE_STEPS: u64 = 40;
/// Number of steps between two backups.
const BACKUP_STEPS: u64 = 15;
/// Number of steps between two attempts to restore.
const RESTORE_STEPS: u64 = 50;

impl Step<'_> {
    /// Acts in the leader's step with this number.
    pub(super) fn act_as_user(&mut self, number: u64) {
        let (state, now) = (self.state, self.now());
        let Some(database) = self.world.script.database else {
            return;
        };
        let is_early = is_active(Bug::PromotedBeforeLeaseEnds);
        if is_early {
            self.switch_early();
        }
        // A user with backups prefers them.
        if is_early || database.policy.failover == Failover::Manual && database.restores.is_none() {
            let request = Request {
                failover: Failover::Manual,
                ..Request::AUTOMATIC
            };
            for set in sets(state, &observe(state)) {
                self.promote(&set, request);
            }
        }
        if self.world.repaired || state.cluster().is_none() {
            return;
        }
        if (database.restores).is_some_and(|restores| !self.use_repository(restores, number)) {
            return;
        }
        let world = &mut *self.world;
        if number % DEPLOY_STEPS == 5 {
            let (stack, author) = (database.stack(world.now), Default::default());
            let planned = plan(state, &stack, &author, now, || world.random.id());
            self.changes
                .extend(planned.ok().and_then(|(ops, _)| guarded(state, ops, now)));
        } else if database.is_moved && number.is_multiple_of(MOVE_STEPS) {
            let place = VolumePlace {
                name: VOLUMES[0].into(),
                node: (world.hosts[world.random.place(world.hosts.len())].node).to_string(),
                ..VolumePlace::default()
            };
            let begun = begin_move(state, &place, &mut || world.random.id());
            self.changes.extend(begun.ok());
        }
    }

    /// Saves, loses or restores the volumes. Returns false while the stack must not be deployed.
    fn use_repository(&mut self, restores: Restores, number: u64) -> bool {
        let (state, observed) = (self.state, observe(self.state));
        if state.repositories().is_empty() {
            let repository = Repository {
                name: REPOSITORY.into(),
                ..Repository::default()
            };
            self.changes
                .push(vec![Op::PutRepository(Box::new(repository))]);
            return false;
        }
        if restores.is_inherited && self.world.snapshots.is_empty() {
            let written = [(VOLUMES[0].into(), self.world.checker.next_number())];
            self.world.save(written.into(), self.now());
        }
        let volume = observed.volumes.get(VOLUMES[0]);
        let home = volume.and_then(|it| Some(current_copies(&observed, it).pop()?.1.node));
        let is_idle =
            (observed.volumes.values()).all(|it| it.moving().is_none() && it.restoring().is_none());
        let is_awaited = restores.is_inherited && volume.is_none();
        if is_awaited || number % RESTORE_STEPS == RESTORE_STEPS - 1 {
            self.restore();
        } else if let Some(home) = home.filter(|_| is_idle && self.check_quorum().is_ok()) {
            // The cluster can miss only files of which it knows, and waits for those of a removed stack only if it has a backup.
            let mut own = observed
                .volumes
                .values()
                .filter(|it| super::is_database(&it.name));
            let is_known = own.all(|it| {
                it.copy_on(home)
                    .is_some_and(|it| it.state == CopyState::Present)
                    && it.slots_on(home).next().is_some()
                    && it.backups.iter().any(|it| it.last.is_some())
            });
            if restores.vanish_at == Some(number % RESTORE_STEPS)
                && is_known
                && let Ok(host) = self.reach(self.leader, home)
            {
                self.world.hosts[host].machine.database.lose_volumes();
                self.world.send_description(host);
            } else if number.is_multiple_of(BACKUP_STEPS) {
                drop(self.back_up((VOLUMES[0], home), None));
            }
        }
        !is_awaited
    }

    /// Starts to restore one of the snapshots, now and then on another node.
    fn restore(&mut self) {
        let world = &mut *self.world;
        let snapshots = Vec::from_iter(world.snapshots.iter().map(|it| it.listed.clone()));
        if snapshots.is_empty() {
            return;
        }
        let node = world.hosts[world.random.place(world.hosts.len())].node;
        let request = RestoreVolumeRequest {
            name: VOLUMES[0].into(),
            snapshot: snapshots[world.random.place(snapshots.len())].id.clone(),
            node: match world.random.chance(25) {
                true => node.to_string(),
                false => String::new(),
            },
            ..RestoreVolumeRequest::default()
        };
        let begun = backup::choose(self.state, &request, &snapshots).and_then(|choice| {
            backup::begin(self.state, &request, &choice, &mut || world.random.id())
        });
        self.changes.extend(begun.ok().map(|plan| plan.ops));
    }

    /// Completes a promotion without a wait for the old tasks.
    fn switch_early(&mut self) {
        let observed = observe(self.state);
        let volumes = Vec::from_iter(observed.volumes.values().filter(|it| it.moving().is_some()));
        if let Some(moving) = volumes.first().and_then(|volume| volume.moving())
            && let Some(promotion) = &moving.promotion
            && (self.activate(&volumes, moving.to, promotion.taken_at)).is_ok()
        {
            let done = moves::enter(&observed, moving.id, MoveStep::Done, "");
            self.changes.push(done.into_iter().map(put).collect());
        }
    }
}
