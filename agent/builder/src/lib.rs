//! Builds images from Dockerfiles.
//!
//! Each instruction that changes files adds an unnamed image to the store, and the cache maps the instruction's inputs to
//! that image. A [`Host`] fetches base images, runs commands and reaches the client. All functions block, and each stage
//! has its own thread.
//!
//! Modules, each importing only from those below it:
//!
//! | module | job |
//! | --- | --- |
//! | `builder` | gets the Dockerfile and plans its build |
//! | `stages` | runs the stages, in parallel where possible |
//! | `steps` | the instructions of one stage |
//! | `context`, `prune` | receives the client's files; lists and empties the cache |
//! | `workspace`, `step_cache`, `cache_folders`, `scratch` | the builder's folder |
//! | `files` | selects, hashes, copies, unpacks and downloads files |
//! | `host`, `progress`, `options`, `error` | shared types |

mod builder;
mod cache_folders;
mod context;
mod error;
mod files;
mod host;
mod options;
mod progress;
mod prune;
mod scratch;
mod stages;
mod step_cache;
mod steps;
mod workspace;

pub use builder::{Builder, Built, Prepared};
pub use dockerfile::{Error as DockerfileError, apply_changes};
pub use error::{Error, Result};
pub use files::CAPABILITY;
pub use host::{Download, Entry, EntryKind, Host, MountSource, Process, ProcessMount, Wanted};
pub use options::{NamedContext, NoCache, Options};
pub use progress::{Event, Step};
pub use prune::{CacheKind, CacheRecord, Prune};
