//! Invariants that hold at every step, one per file, and [`converges`], which holds once all faults are repaired.
//! [`Exception`] lists the violations that they excuse.

mod acknowledged_writes_survive;
mod assignments_never_go_back;
mod containers_keep_running;
pub mod converges;
mod everything_is_bounded;
mod exceptions;
mod exclusive_slots_run_once;
mod failed_releases_cost_no_capacity;
mod healthy_nodes_stay_up;
mod lost_data_stays_in_standbys;
mod nodes_receive_only_their_own;
mod one_leader_per_term;
mod only_users_change_specs;
mod placements_are_allowed;
mod replicas_agree;
mod resources_have_one_holder;
mod restarts_back_off;
mod slots_run_once;
mod standbys_are_whole;
mod standbys_never_write_twice;
mod tasks_find_their_data;
mod tasks_move_forward;
mod updates_keep_services_up;
mod used_templates_are_kept;
mod watches_miss_nothing;
mod writes_are_found;

pub use exceptions::{Exception, Excused};

use crate::observation::Observation;
use std::fmt::Debug;

/// A condition that always holds.
pub trait Invariant: Debug {
    /// Returns the name of the invariant.
    fn name(&self) -> &'static str;

    /// Checks an observation. `first`: no manager has applied the observed entry before.
    ///
    /// # Errors
    /// Returns a description of the violation.
    fn observe(
        &mut self,
        observation: &Observation<'_>,
        now: u64,
        first: bool,
        excused: &mut Excused,
    ) -> Result<(), String>;
}

/// Returns all invariants, for a world with this number of managers.
#[must_use]
pub fn all(managers: usize) -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(acknowledged_writes_survive::State::default()),
        Box::new(one_leader_per_term::State::default()),
        Box::new(replicas_agree::State::new(managers)),
        Box::new(tasks_move_forward::State::default()),
        Box::new(resources_have_one_holder::State::default()),
        Box::new(slots_run_once::State::default()),
        Box::new(exclusive_slots_run_once::State::default()),
        Box::new(only_users_change_specs::State),
        Box::new(used_templates_are_kept::State),
        Box::new(placements_are_allowed::State),
        Box::new(nodes_receive_only_their_own::State),
        Box::new(assignments_never_go_back::State::default()),
        Box::new(watches_miss_nothing::State::default()),
        Box::new(everything_is_bounded::State::default()),
        Box::new(restarts_back_off::State::default()),
        Box::new(healthy_nodes_stay_up::State::default()),
        Box::new(containers_keep_running::State),
        Box::new(updates_keep_services_up::State::default()),
        Box::new(failed_releases_cost_no_capacity::State::default()),
        Box::new(tasks_find_their_data::State::default()),
        Box::new(standbys_never_write_twice::State::default()),
        Box::new(standbys_are_whole::State),
        Box::new(writes_are_found::State::default()),
        Box::new(lost_data_stays_in_standbys::State::default()),
    ]
}
