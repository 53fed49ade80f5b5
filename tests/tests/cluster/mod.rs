//! Managers and nodes: their roles, failures, upgrades and security.

mod autolock;
mod blips;
mod clocks;
mod cut_off;
mod distance;
mod hostile;
mod last_release;
mod nat;
mod older_nodes;
mod recovery;
mod restart;
mod roles;
mod witness;
mod workers;
