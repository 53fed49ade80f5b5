//! Stacks that follow a Git repository. `jobs::sources` polls and deploys with these parts.
//!
//! | module | job |
//! | --- | --- |
//! | `settings` | checks the administrator's choices, pure |
//! | `plan` | decides after a poll, and chooses the node that builds, pure |
//! | `handover` | repeats a commit that has waited for a route or a port of another stack, pure |
//! | `results` | the present outcome of runs, pure |
//! | `tree` | the list of a commit's files, pure |
//! | `limits` | refuses what reaches beyond the stack, pure |
//! | `git`, `program` | run `git` and the tools of OpenSSH |
//! | `output` | keeps the output of deploys, on the manager that has run them |
//!
//! Invariant: whoever can push has that stack and nothing else. `clusterctl deploy --checkout` confines the files and the
//! builds, and `limits` the objects of the cluster.

pub(crate) mod git;
pub(crate) mod handover;
pub(crate) mod limits;
pub(crate) mod output;
pub(crate) mod plan;
pub(crate) mod program;
pub(crate) mod results;
pub(crate) mod settings;
pub(crate) mod tree;
