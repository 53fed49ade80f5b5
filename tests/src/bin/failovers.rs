//! Loses the node of a PostgreSQL database in a lab, and checks the database after each automatic failover.

use std::{process::ExitCode, time::UNIX_EPOCH};

use clap::Parser;
use cluster_tests::failovers;

/// Lose the node of PostgreSQL under pgbench, and check the database after each automatic failover
#[derive(Parser)]
#[command(
    after_help = "Each time, the database must open, its sums must agree, and it must have all transactions that were \
                  committed before the instant that the cluster states. With --patroni, it must have all confirmed \
                  commits.\n\nExamples:\n  failovers\n  failovers --losses 3 --seed 7\n  failovers --patroni"
)]
struct Cli {
    /// Run the example with Patroni instead of one server with a standby; also reboot, redeploy and measure throughput
    #[arg(long)]
    patroni: bool,
    /// Only replace a machine of the example with Patroni, on machines with systemd and sshd
    #[arg(long, conflicts_with_all = ["patroni", "losses", "seed"])]
    replace: bool,
    /// Number of node losses [default: 50, or 30 with --patroni]
    #[arg(long)]
    losses: Option<usize>,
    /// Seed of their moments and kinds [default: random]
    #[arg(long)]
    seed: Option<u64>,
}

fn main() -> ExitCode {
    match run(&Cli::parse(), &|line| println!("{line}")) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("failovers: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &Cli, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    if cli.replace {
        return failovers::replacement::run(print);
    }
    let clock = UNIX_EPOCH.elapsed().unwrap_or_default();
    let seed = cli.seed.unwrap_or(clock.as_secs() % 1_000_000);
    let losses = cli.losses.unwrap_or(if cli.patroni { 30 } else { 50 });
    match cli.patroni {
        true => failovers::patroni::run(losses, seed, print)?,
        false => failovers::run(losses, seed, print)?,
    }
    print(&format!(
        "seed {seed}: the database was complete after {losses} losses"
    ));
    Ok(())
}
