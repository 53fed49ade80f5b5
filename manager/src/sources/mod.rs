//! Runs `git` and the tools of OpenSSH, and keeps the output of Git deploys. [`planner::sources`] has the decisions.

pub(crate) mod git;
pub(crate) mod output;
pub(crate) mod program;
