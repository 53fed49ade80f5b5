//! `clusterctl context`

use crate::contexts::{Contexts, DEFAULT_NAME};
use crate::host::DEFAULT_HOST;
use crate::output::{self, FormatArg};
use anyhow::Result;
use serde::Serialize;

/// Name the clusters that you work with, and choose one
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Give a host a name
    #[command(after_help = "Examples:\n  clusterctl context create production ssh://deploy@node1")]
    Create {
        /// Name of the context
        name: String,
        /// ssh://[USER@]HOST[:PORT] or unix:///PATH
        #[arg(value_name = "HOST")]
        url: String,
    },
    /// Send later commands to a context's host
    #[command(
        after_help = "Examples:\n  clusterctl context use production\n  clusterctl context use default"
    )]
    Use {
        /// Name of the context; `default` is this machine
        name: String,
    },
    /// List contexts
    #[command(alias = "list", after_help = "Examples:\n  clusterctl context ls")]
    Ls {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Remove contexts
    #[command(
        alias = "remove",
        after_help = "Examples:\n  clusterctl context rm staging"
    )]
    Rm {
        /// Names of the contexts
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    host: &'a str,
    current: bool,
}

pub fn run(args: Args) -> Result<()> {
    match args.command {
        Command::Create { name, url } => {
            Contexts::change(|contexts| contexts.create(&name, &url))?;
            output::line(name)
        }
        Command::Use { name } => {
            Contexts::change(|contexts| contexts.select(&name))?;
            if std::env::var_os("CLUSTERCTL_HOST").is_some() {
                output::note("CLUSTERCTL_HOST overrides the context; unset it");
            }
            output::line(name)
        }
        Command::Rm { names } => {
            Contexts::change(|contexts| names.iter().try_for_each(|name| contexts.remove(name)))?;
            output::lines(&names)
        }
        Command::Ls { format } => {
            let contexts = Contexts::load()?;
            let named = contexts
                .hosts
                .iter()
                .map(|(name, host)| (name.as_str(), host.as_str()));
            let rows: Vec<_> = std::iter::once((DEFAULT_NAME, DEFAULT_HOST))
                .chain(named)
                .map(|(name, host)| Row {
                    name,
                    host,
                    current: name == contexts.current(),
                })
                .collect();
            output::list(format.format, &rows, &["NAME", "HOST"], |row| {
                let mark = if row.current { " *" } else { "" };
                vec![format!("{}{mark}", row.name), row.host.to_owned()]
            })
        }
    }
}
