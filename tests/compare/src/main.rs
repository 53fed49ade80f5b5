//! The program of `make compare`.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Parser;
use cluster_compare::{Case, Options, Outcome};

/// Run Compose projects under Docker and under clusterd, and compare what they observe
#[derive(Parser)]
struct Arguments {
    /// Run the cases whose paths contain one of these texts, such as ports or programs/ [default: all]
    filters: Vec<String>,
    /// Compare with Docker's recorded answers, without running Docker
    #[arg(long)]
    recorded: bool,
    /// Folder of clusterd, clusterctl and lab [default: that of this program]
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Print the image archives that the cases need, without running them
    #[arg(long)]
    images: bool,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let cases = Case::matching(&arguments.filters)?;
    if arguments.images {
        for case in &cases {
            for image in case.images()? {
                println!("{image}");
            }
        }
        return Ok(ExitCode::SUCCESS);
    }

    let mut options = Options::of_this_build()?;
    options.record = !arguments.recorded;
    if let Some(dir) = arguments.bin_dir {
        options.bin_dir = std::path::absolute(dir)?;
    }
    let outcomes = cluster_compare::run(&cases, &options);
    println!("\nEach case's output is in {}.", options.log_dir.display());
    println!("{}", cluster_compare::summary(&outcomes));
    if outcomes.iter().any(Outcome::is_wrong) {
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}
