//! Runs the random operator, and shortens a run that fails.

use std::{process::ExitCode, time::UNIX_EPOCH};

use anyhow::Result;
use clap::Parser;
use cluster_tests::{
    machines::files,
    operate::{self, Step},
    paths,
};

/// Apply random actions and faults to a cluster with data, and check it after each step
#[derive(Parser)]
#[command(
    after_help = "After a failure, repeats the run with fewer steps, and prints those that the failure needs.\n\nExamples:\n  \
                  operate --seed 7 --steps 30\n  operate --commit c822373f --replay 'backup db, shutdown db-node'"
)]
struct Cli {
    /// Seed of the steps [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of steps
    #[arg(long, default_value_t = 20)]
    steps: usize,
    /// Run these steps, separated by commas
    #[arg(long, value_name = "STEPS", value_delimiter = ',', conflicts_with_all = ["seed", "steps"])]
    replay: Vec<Step>,
    /// Test the programs of this commit, which the first run builds [default: those beside this program]
    #[arg(long)]
    commit: Option<String>,
    /// Prove the archive with this version of PostgreSQL: run pgbench, end with a fire, and restore twenty random seconds
    #[arg(long, value_name = "VERSION")]
    postgres: Option<u8>,
    /// End at the first failure, without repeating the run
    #[arg(long)]
    no_shorten: bool,
}

fn main() -> Result<ExitCode> {
    let cli = Cli::parse();
    let programs = match &cli.commit {
        Some(commit) => files::release(commit)?,
        None => paths::bin_dir()?,
    };
    let mut steps = cli.replay;
    if steps.is_empty() {
        let clock = UNIX_EPOCH.elapsed().unwrap_or_default();
        let seed = cli.seed.unwrap_or(clock.as_secs() % 1_000_000);
        steps = operate::draw(seed, cli.steps);
        steps.extend(cli.postgres.map(|_| "burn".parse::<Step>()).transpose()?);
        println!("seed {seed}: {}", text(&steps));
    }
    let Err(mut failure) = operate::run(&steps, (&programs, cli.postgres), &|line| {
        println!("{line}")
    }) else {
        println!("all checks have passed for {} steps", steps.len());
        return Ok(ExitCode::SUCCESS);
    };
    let commit = cli.commit.map(|commit| format!(" COMMIT={commit}"));
    let commit = commit.unwrap_or_default()
        + &cli
            .postgres
            .map(|version| format!(" POSTGRES={version}"))
            .unwrap_or_default();
    let report = |error: &anyhow::Error, steps: &[Step]| {
        println!("FAILED: {error:#}");
        if !steps.is_empty() {
            println!("replay: make operate{commit} REPLAY='{}'", text(steps));
        }
    };
    steps.truncate(failure.steps);
    report(&failure.error, &steps);
    if let Some(check) = failure.check().filter(|_| !cli.no_shorten) {
        let shortened = operate::shorten(&steps, |fewer| {
            println!("shortening: {}", text(fewer));
            match operate::run(fewer, (&programs, cli.postgres), &|_| ()) {
                Err(again) if again.check() == Some(check) => {
                    failure = again;
                    true
                }
                _ => false,
            }
        });
        if shortened != steps {
            report(&failure.error, &shortened);
        }
    }
    Ok(ExitCode::FAILURE)
}

fn text(steps: &[Step]) -> String {
    Vec::from_iter(steps.iter().map(Step::to_string)).join(", ")
}
