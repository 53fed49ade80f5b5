//! Builds images from Dockerfiles.
//!
//! Each instruction that changes files adds an unnamed image to the store, and the cache maps the instruction's inputs to
//! that image. A [`Host`] fetches base images and runs commands. All functions block, and each stage has its own thread.
//!
//! Modules, each importing only from those below it:
//!
//! | module | job |
//! | --- | --- |
//! | `builder` | receives a context and plans its build |
//! | `stages` | runs the stages, in parallel where possible |
//! | `steps` | the instructions of one stage |
//! | `workspace`, `step_cache`, `cache_mounts`, `scratch` | the builder's folder |
//! | `files` | selects, hashes, copies, unpacks and downloads files |
//! | `host`, `options`, `error` | shared types |

mod builder;
mod cache_mounts;
mod error;
mod files;
mod host;
mod options;
mod scratch;
mod stages;
mod step_cache;
mod steps;
mod workspace;

pub use builder::{Builder, Prepared};
pub use dockerfile::apply_changes;
pub use error::{Error, Result};
pub use host::{Host, MountSource, Process, ProcessMount};
pub use options::Options;
