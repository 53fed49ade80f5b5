//! Tests of each scheduling rule, and a property test with random clusters.

mod allocation;
mod cluster;
mod companions;
mod containers;
mod dependencies;
mod global;
mod history;
mod large;
mod leases;
mod nodes;
mod placement;
mod random;
mod resources;
mod restarts;
mod scaling;
mod teardown;
mod updates;
mod volumes;
