//! Decisions about stacks that follow a Git repository, or take uploads.
//!
//! | module | job |
//! | --- | --- |
//! | `settings` | checks the administrator's choices |
//! | `plan` | decides after a poll, and chooses the node that builds |
//! | `handover` | repeats a commit that has waited for a route or a port of another stack |
//! | `results` | the present outcome of runs |
//! | `tree` | the list of a commit's files |
//! | `uploads`, `upload_rate` | make an uploaded archive the next commit |
//! | `tokens` | refuses what a deploy token may not do within its stack |
//! | `limits`, `admission` | refuse what reaches beyond the stack |
//!
//! Invariant: whoever can push has that stack and nothing else. `clusterctl deploy --checkout` confines the files and the
//! builds, and `limits` the objects of the cluster.

pub mod admission;
pub mod handover;
pub mod limits;
pub mod plan;
pub mod results;
pub mod settings;
pub mod tokens;
pub mod tree;
pub mod upload_rate;
pub mod uploads;
