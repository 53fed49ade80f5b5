//! Small helpers for all crates, also those that use no type of `api`.

pub mod atomic_file;
pub mod background;
mod backoff;
#[cfg(target_os = "linux")]
pub mod child;
#[cfg(target_os = "linux")]
pub mod disk_space;
pub mod htpasswd;
pub mod kernel;
pub mod task;
pub mod tls;

pub use backoff::Backoff;
