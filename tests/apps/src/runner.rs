//! Runs the applications side by side, and the cells of each in order.
//!
//! The applications share the CPUs, so the start of one can delay the requests to another by seconds. While the
//! requests of a cell are judged, the other applications therefore wait. A cell that has only missed a time limit
//! runs a second time at the end, and that run counts. A wait that the cluster causes occurs again. A cell with a
//! failed request gets no second run.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::RwLock;
use std::thread;

use anyhow::Result;
use cluster_lab::paths;

use crate::cell::Cell;
use crate::outcome::{Check, Outcome};
use crate::trial::Trial;

/// The CPUs. A cell whose requests are judged takes the write lock, and all other work a read lock.
type Machine = RwLock<()>;

/// Folders of a run.
pub struct Options {
    /// Folder of `clusterd`, `clusterctl` and `lab`.
    pub bin_dir: PathBuf,
    /// Folder that gets a file for each cell, with the output of its commands.
    pub log_dir: PathBuf,
}

impl Options {
    /// Returns the options for the programs that were built together with the running one.
    pub fn of_this_build() -> Result<Self> {
        let bin_dir = paths::bin_dir()?;
        Ok(Self {
            log_dir: bin_dir.with_file_name("apps"),
            bin_dir,
        })
    }

    /// Returns the file with the output of a cell's commands.
    pub fn log_path(&self, cell: &Cell) -> PathBuf {
        self.log_dir.join(format!("{cell}.txt").replace('/', "."))
    }
}

/// Runs the cells, and prints each outcome as soon as it is known.
pub fn run(cells: &[Cell], options: &Options) -> Vec<Outcome> {
    let machine = Machine::default();
    let mut outcomes: Vec<Vec<Outcome>> = thread::scope(|scope| {
        let threads: Vec<_> = cells
            .chunk_by(|cell, next| cell.app.name == next.app.name)
            .map(|of_app| scope.spawn(|| run_app(of_app, options, &machine)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("each lab can be removed"))
            .collect()
    });
    for of_app in &mut outcomes {
        repeat_noisy(of_app, options, &machine);
    }
    outcomes.into_iter().flatten().collect()
}

fn run_app(cells: &[Cell], options: &Options, machine: &Machine) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    let mut reusable = None;
    for cell in cells {
        let mut outcome = Outcome::new(cell);
        if !cell.is_undetectable() {
            let result = run_cell(&mut reusable, &mut outcome, options, machine);
            outcome.record(Check::Setup, result);
        }
        println!("{outcome}");
        outcomes.push(outcome);
    }
    outcomes
}

/// Runs the cells of one application again that have only missed a time limit, and replaces their outcomes.
fn repeat_noisy(outcomes: &mut [Outcome], options: &Options, machine: &Machine) {
    let mut reusable = None;
    for outcome in outcomes.iter_mut().filter(|outcome| outcome.may_be_noise()) {
        let mut second = Outcome::new(&outcome.cell);
        second.first_run = std::mem::take(&mut outcome.failures);
        let result = run_cell(&mut reusable, &mut second, options, machine);
        second.record(Check::Setup, result);
        println!("{second}");
        *outcome = second;
    }
}

/// Runs a cell on the previous cell's server, or on a new one. Drops the server after an error or a loss of rows.
fn run_cell(
    reusable: &mut Option<Trial>,
    outcome: &mut Outcome,
    options: &Options,
    machine: &Machine,
) -> Result<()> {
    fs::create_dir_all(&options.log_dir)?;
    let path = options.log_path(&outcome.cell);
    if !outcome.first_run.is_empty() {
        fs::rename(&path, path.with_extension("first-run.txt"))?;
    }
    let mut log = File::create(path)?;
    let shared = machine.read().expect("no holder panics");
    let mut trial = match reusable.take() {
        Some(trial) => trial,
        None => Trial::start(outcome.cell.app, &options.bin_dir, &log)?,
    };
    let before = trial.prepare(&outcome.cell, &log)?;
    if outcome.cell.judges_requests() {
        drop(shared);
        let _alone = machine.write().expect("no holder panics");
        trial.run(before, outcome, &log)?;
    } else {
        trial.run(before, outcome, &log)?;
    }
    writeln!(log, "{outcome}")?;
    if !outcome.has_failed(Check::Rows) {
        *reusable = Some(trial);
    }
    Ok(())
}
