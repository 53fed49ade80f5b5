//! The database's user: deploys it again and again, moves its volumes, and promotes at once without automatic failover.

use super::VOLUMES;
use super::leader::Step;
use crate::bug::{Bug, is_active};
use api::model::{Failover, MoveStep};
use api::proto::VolumePlace;
use manager::decisions::{begin_move, plan};
use scheduler::volumes::standby::promote::Request;
use scheduler::volumes::standby::sets;
use scheduler::volumes::{moves, observe, put};

/// Number of steps between two deploys.
const DEPLOY_STEPS: u64 = 20;
/// Number of steps between two attempts to move the volumes.
const MOVE_STEPS: u64 = 60;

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
        if is_early || database.policy.failover == Failover::Manual {
            let request = Request {
                failover: Failover::Manual,
                ..Request::AUTOMATIC
            };
            for set in sets(state, &observe(state)) {
                self.promote(&set, request);
            }
        }
        let world = &mut *self.world;
        if world.repaired || state.cluster().is_none() {
            return;
        }
        if number % DEPLOY_STEPS == 5 {
            let (stack, author) = (database.stack(world.now), Default::default());
            let planned = plan(state, &stack, &author, now, || world.random.id());
            self.changes.extend(planned.ok().map(|(ops, _)| ops));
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
