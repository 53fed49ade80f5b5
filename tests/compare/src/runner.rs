//! Runs cases side by side, each in labs of its own.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result};
use cluster_lab::paths;

use crate::case::Case;
use crate::outcome::Outcome;
use crate::server::{Engine, Server};
use crate::{differences, dockerd, recording};

/// Number of cases that run at a time. They mostly wait, for example while a release is watched.
const PARALLEL_CASES: usize = 6;

/// Settings of a run.
pub struct Options {
    /// Folder of `clusterd`, `clusterctl` and `lab`.
    pub bin_dir: PathBuf,
    /// Folder that gets the output of the scripts and of the daemons.
    pub log_dir: PathBuf,
    /// Runs each case under Docker first, and records its answers.
    pub record: bool,
}

impl Options {
    /// Returns the options that check the programs of this build against the recordings.
    pub fn of_this_build() -> Result<Self> {
        let bin_dir = paths::bin_dir()?;
        Ok(Self {
            log_dir: bin_dir.with_file_name("compare"),
            bin_dir,
            record: false,
        })
    }
}

/// Runs the cases, and prints each outcome as soon as it is known.
pub fn run(cases: &[Case], options: &Options) -> Vec<Outcome> {
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        let threads: Vec<_> = (0..PARALLEL_CASES)
            .map(|_| scope.spawn(|| run_remaining(cases, &next, options)))
            .collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("each lab can be removed"))
            .collect()
    })
}

fn run_remaining(cases: &[Case], next: &AtomicUsize, options: &Options) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
        let mut outcome = Outcome::new(&case.name);
        outcome.error = run_case(case, options, &mut outcome).err();
        println!("{outcome}");
        outcomes.push(outcome);
    }
    outcomes
}

fn run_case(case: &Case, options: &Options, outcome: &mut Outcome) -> Result<()> {
    if options.record {
        record(case, options).context("under Docker")?;
    }
    let docker = recording::read(case)?;
    let differences = differences::read(case, &docker)?;

    let mut server = Server::start(case, Engine::Clusterd, &options.bin_dir, &options.log_dir)?;
    let result = server.observe();
    server.save_clusterd_log()?;
    let ours = server.answers();
    if let Ok(ours) = &ours {
        outcome.judge(&docker, &differences, ours);
    }
    result.and(ours.map(drop))
}

fn record(case: &Case, options: &Options) -> Result<()> {
    let mut server = Server::start(case, Engine::Docker, &options.bin_dir, &options.log_dir)?;
    server.observe()?;
    let versions = dockerd::versions(server.node())?;
    if recording::write(case, &server.answers()?, &versions)? {
        println!("new   {}: recorded with {versions}", case.name);
    }
    Ok(())
}
