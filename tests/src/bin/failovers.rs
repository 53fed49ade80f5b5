//! Loses the node of a PostgreSQL database in a lab, and checks the database after each automatic failover.

use std::{process::ExitCode, time::UNIX_EPOCH};

use clap::Parser;

/// Lose the node of PostgreSQL under pgbench, and check the database after each automatic failover
#[derive(Parser)]
#[command(
    after_help = "Each time, the database must open, its sums must agree, and it must have all transactions that were \
                  committed before the instant that the cluster states.\n\nExamples:\n  failovers\n  failovers --losses 3 --seed 7"
)]
struct Cli {
    /// Number of node losses
    #[arg(long, default_value_t = 50)]
    losses: usize,
    /// Seed of their moments and kinds [default: random]
    #[arg(long)]
    seed: Option<u64>,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let clock = UNIX_EPOCH.elapsed().unwrap_or_default();
    let seed = cli.seed.unwrap_or(clock.as_secs() % 1_000_000);
    match cluster_tests::failovers::run(cli.losses, seed, &|line| println!("{line}")) {
        Ok(()) => {
            println!(
                "seed {seed}: the database was complete after {} losses",
                cli.losses
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("failovers: {error:#}");
            ExitCode::FAILURE
        }
    }
}
