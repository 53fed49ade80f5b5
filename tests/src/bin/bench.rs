//! `make bench`: measures this project and Docker Swarm in one run.

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, Result, bail};
use clap::{Parser, ValueEnum};
use cluster_tests::{
    bench::{
        System, backups, changes, databases, failover,
        figure::{Figure, ratios, table},
        floor, measure,
        ours::Ours,
        ports, routes, scale, services,
        swarm::{self, Swarm},
        volumes,
    },
    paths,
};

/// Compare the performance of this project and Docker Swarm. Prints JSON lines, then a table
#[derive(Parser)]
#[command(
    after_help = "Rows: deploy-overlay-30 deploy-overlay-100 remove-100 update-50 memory throughput\n\
    name-resolves worker-loss writes leader-loss scale-tasks scale-agents health-100 requests\n\
    published encrypted port-change routes route-requests sources\n\
    docker images buildx plan-100 volumes backups databases failover history dashboard floor-100.\n\
A prefix selects all rows that start with it.\n\nExamples:\n  bench\n  bench deploy remove\n  bench --system ours throughput"
)]
struct Cli {
    /// Rows to measure [default: all]
    rows: Vec<String>,
    /// Measure only this system
    #[arg(long, value_enum)]
    system: Option<Which>,
    /// Folder of clusterd, clusterctl and lab [default: that of bench]
    #[arg(long)]
    bin_dir: Option<PathBuf>,
    /// Number of rounds; each round measures both systems
    #[arg(long, default_value_t = 1)]
    rounds: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Which {
    Ours,
    Swarm,
}

fn main() -> ExitCode {
    match run(&Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("bench: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &Cli) -> Result<()> {
    let rows = measure::select(&cli.rows)?;
    let bin_dir = match &cli.bin_dir {
        Some(dir) => dir
            .canonicalize()
            .with_context(|| format!("cannot use --bin-dir {}", dir.display()))?,
        None => paths::bin_dir()?,
    };
    let mut figures: Vec<Figure> = Vec::new();
    let mut problems = Vec::new();
    let both = rows.iter().any(|row| measure::ROWS.contains(row));
    let has_peer = both && cli.system != Some(Which::Ours);
    let peer = has_peer.then(swarm::version).transpose()?;
    if let Some(version) = &peer {
        println!("{}", serde_json::json!({"peer": version}));
    }
    for _ in 0..cli.rounds.max(1) {
        for which in [Which::Ours, Which::Swarm] {
            if !both || cli.system.is_some_and(|only| only != which) {
                continue;
            }
            let mut keep = |figure: Option<Figure>| -> Result<()> {
                if let Some(figure) = figure {
                    figure.print()?;
                    figures.push(figure);
                }
                Ok(())
            };
            let system: Result<Box<dyn System>> = match which {
                Which::Ours => Ours::up(bin_dir.clone()).map(|s| Box::new(s) as Box<dyn System>),
                Which::Swarm => Swarm::up(bin_dir.clone()).map(|s| Box::new(s) as Box<dyn System>),
            };
            // If one system fails, continue with the other.
            let name = if which == Which::Ours {
                "ours"
            } else {
                "swarm"
            };
            let done = system.and_then(|system| {
                measure::measure(system.as_ref(), &rows, &mut keep).with_context(|| {
                    let tails = system
                        .lab()
                        .nodes()
                        .map(|n| format!("{}: {}", n.name(), n.log_tail(10)));
                    format!("logs end with:\n{}", tails.collect::<Vec<_>>().join("\n"))
                })
            });
            problems.extend(done.err().map(|e| format!("{name}: {e:#}")));
        }
    }
    if cli.system != Some(Which::Swarm) {
        for row in rows.iter().filter(|row| !measure::ROWS.contains(row)) {
            let measured = match *row {
                "scale-tasks" => scale::tasks(&bin_dir),
                "scale-agents" => scale::agents(&bin_dir),
                "plan-100" => services::plan(&bin_dir),
                "health-100" => services::health(&bin_dir),
                "published" => ports::published(&bin_dir),
                "encrypted" => ports::encrypted(&bin_dir),
                "port-change" => changes::measure(&bin_dir),
                "routes" => routes::measure(&bin_dir),
                "route-requests" => routes::failed_requests(&bin_dir),
                "bad-releases" => cluster_tests::bench::releases::bad(&bin_dir),
                "many-releases" => cluster_tests::bench::releases::many(&bin_dir),
                "sources" => cluster_tests::bench::sources::measure(&bin_dir),
                "history" => cluster_tests::bench::history::measure(&bin_dir),
                "dashboard" => cluster_tests::bench::dashboard::measure(&bin_dir),
                "floor-100" => floor::measure(),
                "volumes" => volumes::measure(&bin_dir),
                row if backups::ROWS.contains(&row) => backups::measure(&bin_dir, row),
                row if databases::ROWS.contains(&row) => databases::measure(&bin_dir, row),
                "failover" => failover::measure(&bin_dir),
                _ => services::requests(&bin_dir),
            };
            match measured {
                Ok(found) => {
                    found.iter().try_for_each(Figure::print)?;
                    figures.extend(found);
                }
                Err(error) => problems.push(format!("{row}: {error:#}")),
            }
        }
    }
    let figures = merge(&figures);
    for ratio in ratios(&figures) {
        println!("{}", serde_json::to_string(&ratio)?);
    }
    eprintln!("\n{}", table(&figures));
    if let Some(version) = peer {
        eprintln!("swarm: {version}");
    }
    if problems.is_empty() {
        Ok(())
    } else {
        bail!("{}", problems.join("\n"))
    }
}

/// Combines the figures of all rounds by row and system.
fn merge(figures: &[Figure]) -> Vec<Figure> {
    let mut merged: Vec<Figure> = Vec::new();
    for figure in figures {
        match merged
            .iter_mut()
            .find(|m| m.row == figure.row && m.system == figure.system)
        {
            Some(known) => {
                let runs: Vec<f64> = known.runs.iter().chain(&figure.runs).copied().collect();
                *known = Figure::of(&figure.row, &figure.system, figure.unit, &runs)
                    .unwrap_or(figure.clone());
            }
            None => merged.push(figure.clone()),
        }
    }
    merged
}
