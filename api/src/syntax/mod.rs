//! Parsers for values as users write them. Compose files, `clusterctl` and the Docker API share them.

pub mod detach_keys;
pub mod duration;
pub mod mount;
pub mod port;
pub mod route;
pub mod size;
pub mod time;
