//! Command line of the simulator: see `sim --help`.

use anyhow::{Result, bail};
use clap::Parser;
use sim::bug::Bug;
use sim::run::{self, Exception, Outcome};
use sim::script::{Script, Without};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;

/// Run the cluster's decision code in seeded worlds, and print which seeds violate an invariant
#[derive(Debug, Parser)]
struct Args {
    /// Number of seeds to run
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// First seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Run only this seed, and print each step
    #[arg(long)]
    seed: Option<u64>,
    /// Faults (f) and user actions (d) to leave out of the seed's script, as a failure prints them: f0,d3
    #[arg(long, default_value = "", value_parser = parse_without)]
    without: Without,
    /// Bring back each historic bug in turn, and print the first seed that finds it
    #[arg(long)]
    bugs: bool,
    /// With --seed: don't print each step
    #[arg(long)]
    quiet: bool,
}

fn parse_without(text: &str) -> Result<Without, String> {
    text.parse()
}

fn main() -> ExitCode {
    let args = Args::parse();
    let outcome = match args.seed {
        Some(seed) => one(seed, &args),
        None if args.bugs => bugs(&args),
        None => many(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sim: {error}");
            ExitCode::FAILURE
        }
    }
}

fn one(seed: u64, args: &Args) -> Result<()> {
    let outcome = run::seed(seed, &args.without, !args.quiet);
    show(seed, &args.without);
    show_exceptions(std::slice::from_ref(&outcome));
    println!("{} steps", outcome.steps);
    match outcome.violation {
        Some(violation) => bail!(
            "seed {seed}: {:?} is violated at {} ms: {}",
            violation.invariant,
            violation.at,
            violation.what
        ),
        None => Ok(()),
    }
}

fn bugs(args: &Args) -> Result<()> {
    let mut missed = 0;
    for bug in Bug::all() {
        match run::find_bug(bug, args.from, args.seeds) {
            Some(outcome) => {
                let seeds = outcome.seed - args.from + 1;
                let invariant = outcome
                    .violation
                    .map_or(String::new(), |violation| violation.invariant);
                println!("{bug:?}: found after {seeds} seeds ({invariant})");
            }
            None => {
                missed += 1;
                println!("{bug:?}: not found by {} seeds", args.seeds);
            }
        }
    }
    if missed > 0 {
        bail!("{missed} bugs were not found");
    }
    Ok(())
}

fn show(seed: u64, without: &Without) {
    let script = Script::new(seed);
    println!(
        "{} managers, {} nodes, {} spare; all faults are repaired at {} ms",
        script.managers, script.members, script.spares, script.repaired_at
    );
    for (place, fault) in script.faults.iter().enumerate() {
        if !without.faults.contains(&place) {
            println!(
                "f{place}: {:?} of host {} (and {}, {}) from {} to {} ms",
                fault.kind, fault.host, fault.other, fault.degree, fault.from, fault.until
            );
        }
    }
    for (place, action) in script.actions.iter().enumerate() {
        if !without.actions.contains(&place) {
            println!("d{place}: {:?} at {} ms", action.kind, action.at);
        }
    }
}

/// Prints how often each exception has applied, in how many seeds, and the first of these.
fn show_exceptions(outcomes: &[Outcome]) {
    println!("{:>10}  {:>6}  {:>6}  EXCEPTION", "TIMES", "SEEDS", "FIRST");
    for exception in Exception::ALL {
        let count = |outcome: &Outcome| outcome.excused.count(*exception);
        let seeds = Vec::from_iter(outcomes.iter().filter(|it| count(it) > 0));
        let times: u64 = outcomes.iter().map(count).sum();
        let first = seeds.first().map_or("-".into(), |it| it.seed.to_string());
        println!("{times:>10}  {:>6}  {first:>6}  {exception:?}", seeds.len());
    }
}

fn many(args: &Args) -> Result<()> {
    let began = Instant::now();
    let outcomes = run::seeds(args.from..args.from + args.seeds, None);
    let took = began.elapsed().as_secs_f64();
    let steps: u64 = outcomes.iter().map(|outcome| outcome.steps).sum();
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for outcome in &outcomes {
        for (what, count) in &outcome.counts {
            *counts.entry(what).or_default() += count;
        }
    }
    for (what, count) in &counts {
        println!("{count:>10}  {what}");
    }
    show_exceptions(&outcomes);
    println!(
        "{} seeds, {steps} steps in {took:.1} s: {:.0} seeds a minute",
        outcomes.len(),
        outcomes.len() as f64 * 60.0 / took
    );
    let failed: Vec<&Outcome> = outcomes.iter().filter(|o| o.violation.is_some()).collect();
    let mut kinds: BTreeMap<&str, (u64, usize)> = BTreeMap::new();
    for outcome in &failed {
        if let Some(violation) = &outcome.violation {
            kinds
                .entry(&violation.invariant)
                .or_insert((outcome.seed, 0))
                .1 += 1;
        }
    }
    for (invariant, (seed, count)) in &kinds {
        println!("{count} seeds violate {invariant:?}, the first is {seed}");
    }
    for outcome in failed.iter().take(3) {
        let Some(violation) = &outcome.violation else {
            continue;
        };
        println!(
            "seed {}: {:?} is violated at {} ms: {}",
            outcome.seed, violation.invariant, violation.at, violation.what
        );
        let without = run::shrink(outcome, 60);
        println!("    make sim SEED={} WITHOUT={without}", outcome.seed);
    }
    if failed.is_empty() {
        Ok(())
    } else {
        bail!("{} of {} seeds fail", failed.len(), outcomes.len())
    }
}
