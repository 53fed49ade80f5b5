//! `clusterctl logout`

use crate::credentials::ConfigFile;
use crate::output;
use anyhow::Result;
use api::model::{DEFAULT_REGISTRY, registry_at};

/// Remove your credentials for a registry
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Services keep the credentials that they were deployed with.

Examples:
  clusterctl logout registry.example.com")]
pub struct Args {
    /// Registry as HOST[:PORT]
    #[arg(default_value = DEFAULT_REGISTRY)]
    registry: String,
}

pub fn run(args: &Args) -> Result<()> {
    let registry = registry_at(&args.registry);
    match ConfigFile::read()?.erase(registry)? {
        true => output::line(format!("logged out of {registry}")),
        false => output::line(format!("not logged in to {registry}")),
    }
}
