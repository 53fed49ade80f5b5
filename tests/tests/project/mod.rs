//! The project's own structure and tools.

mod architecture;
mod blackbox;
mod features;
mod lab;
mod layers;
mod operate;
mod release_check;
