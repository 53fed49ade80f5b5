//! Compares what programs and users observe under Docker Compose and under `clusterctl deploy`.
//!
//! A [`Case`] is a folder with a Compose project and a script that prints named answers. Docker's answers are recorded in
//! that folder. Each of clusterd's answers must equal Docker's, or else the answer that the case lists for a difference in
//! the manual. `docs/testing.md` describes how to write a case.

mod answers;
mod case;
mod differences;
mod dockerd;
mod outcome;
mod recording;
mod runner;
mod server;

pub use case::Case;
pub use outcome::{Outcome, summary};
pub use runner::{Options, run};
