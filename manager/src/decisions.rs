//! Decisions of a manager as pure functions and tables, without sockets, clock or store. The simulator runs them.

pub use crate::control::{
    Author, Rollback, Switch, Verdict, begin_move, begin_put_back, begin_restore, guard, needed,
    one_off_job, plan, postponed, removal, rollback, scaling, single,
};
pub use crate::dispatch::{Bounds, Core, Judgement, Liveness, TICK, When, judge, news};
pub use crate::findings::backups::restore_wait;
pub use crate::findings::data_changes::findings as data_changes;
pub use crate::findings::losses::of_nodes as losses;
pub use crate::findings::releases::findings as release_findings;
pub use crate::findings::services::findings as service_findings;
pub use crate::garbage_collection::all as sweep;
pub use crate::jobs::{
    Agenda, Cause, Failure, Outcome, Rules, Task, backups, moves, releases, restores, standbys,
};
pub use crate::refusal::Refusal;
pub use crate::scheduling_loop::matters;
