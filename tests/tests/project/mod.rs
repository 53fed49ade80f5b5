//! The project's own structure and tools.

mod architecture;
mod blackbox;
mod lab;
mod operate;
