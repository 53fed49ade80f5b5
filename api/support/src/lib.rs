//! Small helpers for all crates, also those that use no type of `api`.

pub mod atomic_file;
mod backoff;

pub use backoff::Backoff;
