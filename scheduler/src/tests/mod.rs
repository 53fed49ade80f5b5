//! Tests of each scheduling rule, and a property test with random clusters.

mod allocation;
mod binds;
mod cluster;
mod companions;
mod containers;
mod dependencies;
mod devices;
mod global;
mod history;
mod large;
mod leases;
mod levels;
mod moves;
mod nodes;
mod outages;
mod placement;
mod random;
mod rebalance;
mod resources;
mod restarts;
mod scaling;
mod standbys;
mod successors;
mod teardown;
mod updates;
mod volumes;
