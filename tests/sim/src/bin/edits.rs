//! Command line of the generated edits and releases: see `edits --help`.

use anyhow::{Result, bail};
use clap::Parser;
use sim::edits::{self, Counts, Outcome};
use sim::releases;
use std::collections::BTreeMap;
use std::time::Instant;

/// Number of seeds for each violated check that are printed with their history.
const REPORTS_MAX: usize = 3;

/// Run random histories of two stacks, and print those in which data or its protection goes unnoticed
#[derive(Debug, Parser)]
struct Args {
    /// Number of histories to run
    #[arg(long, default_value_t = 1_000)]
    histories: u64,
    /// First seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Run only this seed, and print each step
    #[arg(long)]
    seed: Option<u64>,
    /// Bring back each old guard in turn, and print the first seed that finds its fault
    #[arg(long)]
    bugs: bool,
    /// Run histories of good and bad releases with interruptions instead
    #[arg(long, conflicts_with = "bugs")]
    releases: bool,
}

impl Args {
    fn run(&self, seed: u64, with_story: bool) -> Outcome {
        match self.releases {
            true => releases::run(seed, with_story),
            false => edits::run(seed, with_story),
        }
    }

    fn report(&self, seed: u64) -> Option<String> {
        match self.releases {
            true => releases::report(seed),
            false => edits::report(seed),
        }
    }
}

fn main() -> Result<()> {
    let args = Args::parse();
    match args.seed {
        Some(seed) => one(&args, seed),
        None if args.bugs => bugs(&args),
        None => many(&args),
    }
}

fn one(args: &Args, seed: u64) -> Result<()> {
    print!("{}", args.run(seed, true).story);
    match args.report(seed) {
        Some(report) => bail!("{report}"),
        None => Ok(()),
    }
}

/// Runs the histories on all processors.
fn run_all(args: &Args) -> BTreeMap<u64, Outcome> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let share = |first| {
        let seeds = (args.from..args.from + args.histories)
            .skip(first)
            .step_by(threads);
        Vec::from_iter(seeds.map(|seed| (seed, args.run(seed, false))))
    };
    std::thread::scope(|scope| {
        let running = Vec::from_iter((0..threads).map(|first| scope.spawn(move || share(first))));
        let ended = running.into_iter().map(|it| it.join());
        ended
            .flat_map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

fn many(args: &Args) -> Result<()> {
    let (start, mut counts) = (Instant::now(), Counts::default());
    let mut failed = BTreeMap::<_, Vec<u64>>::new();
    for (seed, outcome) in run_all(args) {
        counts.merge(&outcome.counts);
        if let Some(fault) = outcome.fault {
            failed.entry(fault.check).or_default().push(seed);
        }
    }
    for (kind, count) in &counts.0 {
        println!("{count:>8}  {kind}");
    }
    println!("{} histories in {:.1?}", args.histories, start.elapsed());
    for (check, seeds) in &failed {
        println!("\n\"{check}\" fails for the seeds {seeds:?}");
        for report in seeds
            .iter()
            .take(REPORTS_MAX)
            .filter_map(|it| args.report(*it))
        {
            print!("\n{report}");
        }
    }
    match failed.values().map(Vec::len).sum::<usize>() {
        0 => Ok(()),
        count => bail!("{count} of {} histories fail", args.histories),
    }
}

#[cfg(feature = "sabotage")]
fn bugs(args: &Args) -> Result<()> {
    use api::sabotage::{Bug, set};
    let mut missed = Vec::new();
    for bug in Bug::OF_EDITS {
        let found = (args.from..args.from + args.histories).find_map(|seed| {
            set(Some(bug));
            let fault = edits::run(seed, false).fault?;
            // A seed that also fails without the bug proves nothing.
            set(None);
            edits::run(seed, false)
                .fault
                .is_none()
                .then_some((seed, fault))
        });
        match found {
            Some((seed, it)) => println!(
                "{bug:?}: seed {seed} violates \"{}\": {}",
                it.check, it.text
            ),
            None => missed.push(bug),
        }
    }
    if !missed.is_empty() {
        bail!("none of {} histories finds {missed:?}", args.histories);
    }
    Ok(())
}

#[cfg(not(feature = "sabotage"))]
fn bugs(_: &Args) -> Result<()> {
    bail!("this build has no old guards; run `make edits BUGS=1`")
}
