//! Runs `git` and the tools of OpenSSH, reads uploads, and keeps the output of their deploys. [`planner::sources`] has the decisions.

pub(crate) mod git;
mod left_out;
pub(crate) mod output;
pub(crate) mod program;
pub(crate) mod upload;
