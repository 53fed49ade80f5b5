//! Plans restores of volumes.

pub mod dump_loader;
pub mod point_in_time;
pub mod put_back;
pub mod restore_plan;
pub mod resume;
pub mod snapshots;
