//! Decisions of a manager as pure functions and tables, without sockets, clock or store. The simulator runs them.

pub use crate::control::{Author, Rollback, begin_move, plan, removal, rollback, scaling};
pub use crate::dispatch::{Bounds, Core, Judgement, Liveness, TICK, When, judge, news};
pub use crate::garbage_collection::all as sweep;
pub use crate::jobs::{Agenda, Cause, Failure, Outcome, Rules, Task, moves, standbys};
pub use crate::refusal::Refusal;
pub use crate::scheduling_loop::matters;
