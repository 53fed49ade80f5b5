//! The random operator: draws ordinary actions and faults from a seed, applies them to real daemons through `clusterctl`,
//! and checks the cluster after each step.
//!
//! Each step begins and ends with all nodes in the cluster, and names nodes by their role. So any selection of steps is a
//! valid run, which lets [`shorten`] drop the steps that a failure doesn't need.

mod actions;
mod archive;
mod beside_database;
mod checks;
mod clients;
mod cluster;
mod copies;
mod edits;
mod faults;
mod links;
mod machines;
mod postgres;
mod shorten;
mod stack;
mod step;
mod stops;
mod storage;

pub use clients::{Clients, Record, read};
pub use stack::Store;

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Instant,
};

use anyhow::Result;

pub use checks::{Check, Violation};
pub use shorten::shorten;
pub use step::{Step, draw};

use crate::{Lab, git::Repository, lab::Programs, machines::files, s3::S3Server};
use cluster::Cluster;
use step::Action;

/// Commit of the last release, on which a run with an upgrade begins.
const LAST_RELEASE: &str = "86c3083e";

/// End of a run that has failed.
#[derive(Debug)]
pub struct Failure {
    /// Number of steps that were begun.
    pub steps: usize,
    /// Contains a [`Violation`] if a check has failed.
    pub error: anyhow::Error,
}

impl Failure {
    /// Returns the check that has failed, or `None` after an error of the lab.
    #[must_use]
    pub fn check(&self) -> Option<Check> {
        let violation = self.error.downcast_ref::<Violation>();
        violation.map(|violation| violation.check)
    }
}

/// Runs the steps in a new lab, and passes a line about each step and command to `print`. `programs` is a folder with the
/// `clusterd` and `clusterctl` under test. With a version of PostgreSQL, pgbench runs too, and twenty seconds are restored.
pub fn run(
    steps: &[Step],
    programs: (&Path, Option<u8>),
    print: &dyn Fn(&str),
) -> Result<(), Failure> {
    let mut begun = 0;
    run_in_lab(steps, programs, print, &mut begun).map_err(|error| Failure {
        steps: begun,
        error,
    })
}

fn run_in_lab(
    steps: &[Step],
    (tested, postgres): (&Path, Option<u8>),
    print: &dyn Fn(&str),
    begun: &mut usize,
) -> Result<()> {
    let programs = match steps.contains(&Step::Act(Action::Upgrade)) {
        true => Programs::of(&files::release(LAST_RELEASE)?)?,
        false => Programs::of(tested)?,
    };
    let builder = Lab::builder().nodes(3).managers(3).own_disks();
    let lab = builder.bin_dir(programs.dir().to_owned()).up()?;
    let storage = S3Server::listen(lab.host_address()?, &[])?;
    let mut cluster = Cluster::new(&lab, &storage, Repository::start(&lab)?, print);
    cluster.postgres = postgres;
    let mut all = || {
        checks::encryption::switch(&mut cluster)?;
        stack::set_up(&mut cluster)?;
        for step in steps {
            *begun += 1;
            print(&format!("{begun}: {step}"));
            let start = Instant::now();
            if *step == Step::Act(Action::Upgrade) {
                programs.link(tested, "clusterd")?;
                programs.link(tested, "clusterctl")?;
            }
            actions::apply(&mut cluster, *step)?;
            if *step == Step::Act(Action::Upgrade) {
                checks::encryption::switch(&mut cluster)?;
            }
            checks::after_step(&mut cluster)?;
            checks::protection::check(&cluster)?;
            let counts = cluster.clients.take_counts();
            print(&format!("   {} s; {counts}", start.elapsed().as_secs()));
        }
        Ok(())
    };
    let is_over = AtomicBool::new(postgres.is_none());
    let result: Result<()> = thread::scope(|scope| {
        scope.spawn(|| archive::pgbench(&lab, &is_over));
        let result = all();
        is_over.store(true, Ordering::Relaxed);
        result
    });
    let result = result.and_then(|()| checks::at_end(&mut cluster));
    if result.is_err() {
        cluster.print_state();
    }
    result
}
