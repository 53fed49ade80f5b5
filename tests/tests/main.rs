//! End-to-end tests, each with a lab of its own. They are one program, because each further one is linked separately.

mod applications;
mod cluster;
mod containers;
mod data;
mod guides;
mod operation;
mod project;
mod released;
mod traffic;
