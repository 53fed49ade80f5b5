//! Measures the limits of one manager, and prints JSON lines.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result};
use api::model::JoinToken;
use clap::Parser;
use cluster_bench::in_process::tasks;
use cluster_tests::agents;

/// Measure the limits of one manager. Prints JSON lines
#[derive(Parser)]
#[command(
    after_help = "Examples:\n  scale tasks\n  scale tasks --nodes 100 --services 10 --replicas 100"
)]
enum Cli {
    /// Place tasks on simulated nodes
    Tasks {
        /// Number of nodes
        #[arg(long, default_value_t = 10_000)]
        nodes: u32,
        /// Number of services
        #[arg(long, default_value_t = 1_000)]
        services: u32,
        /// Number of tasks per service
        #[arg(long, default_value_t = 1_000)]
        replicas: u32,
        /// Parent of a temporary folder for the manager's state, on a disk [default: the folder of scale]
        #[arg(long)]
        dir: Option<PathBuf>,
    },
    /// Simulate agents that join a cluster, until interrupted. Prints the number of open sessions after each change
    Agents {
        /// Number of agents
        #[arg(long, default_value_t = 2_000)]
        count: u32,
        /// Join token for workers
        #[arg(long)]
        token: JoinToken,
        /// Managers, as host:port
        #[arg(required = true)]
        managers: Vec<String>,
    },
}

fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("scale: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> Result<()> {
    // The same runtime as that of clusterd.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let figures = match cli {
        Cli::Tasks {
            nodes,
            services,
            replicas,
            dir,
        } => {
            let dir = folder(dir)?;
            let size = tasks::Size {
                nodes,
                services,
                replicas,
            };
            runtime.block_on(tasks::measure(dir.path(), size))?
        }
        Cli::Agents {
            count,
            token,
            managers,
        } => {
            // Exit if the reader of the output has ended.
            let report = |open| {
                if writeln!(std::io::stdout(), "{open}").is_err() {
                    std::process::exit(0);
                }
            };
            return runtime.block_on(agents::run(&token, &managers, count, report));
        }
    };
    figures.iter().try_for_each(|figure| figure.print())
}

/// Creates a temporary folder, by default next to this program. The system's temporary folder may be in memory.
fn folder(parent: Option<PathBuf>) -> Result<tempfile::TempDir> {
    let parent = match parent {
        Some(dir) => dir,
        None => std::env::current_exe()?
            .parent()
            .context("the program is in no folder")?
            .to_owned(),
    };
    tempfile::Builder::new()
        .prefix("scale-")
        .tempdir_in(&parent)
        .with_context(|| format!("cannot create a folder in {}", parent.display()))
}
