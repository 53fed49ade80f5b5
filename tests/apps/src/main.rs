//! The program of `make test-apps`.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Parser;
use cluster_apps::{Cell, Options, Outcome};

/// Take the applications in docs/examples through good and bad releases
#[derive(Parser)]
struct Arguments {
    /// Run the cells whose names contain one of these texts, such as php/syntax-error/quiet [default: all]
    filters: Vec<String>,
    /// Folder of clusterd, clusterctl and lab [default: that of this program]
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Folder for the output of each cell [default: target/apps]
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Print the names of the cells without running them
    #[arg(long)]
    list: bool,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let cells = Cell::matching(&arguments.filters)?;
    if arguments.list {
        for cell in cells {
            println!("{cell}");
        }
        return Ok(ExitCode::SUCCESS);
    }

    let mut options = Options::of_this_build()?;
    if let Some(dir) = arguments.bin_dir {
        options.bin_dir = std::path::absolute(dir)?;
    }
    if let Some(dir) = arguments.log_dir {
        options.log_dir = dir;
    }
    let outcomes = cluster_apps::run(&cells, &options);
    println!(
        "\nEach cell's output is in {}.\n",
        options.log_dir.display()
    );
    cluster_apps::print_table(&outcomes);
    if outcomes.iter().any(Outcome::is_wrong) {
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}
