//! `clusterctl context`

use crate::contexts::{Contexts, DEFAULT_NAME, Reach};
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
    /// Give a cluster a name
    #[command(after_help = "\
A context learns the cluster's other managers at each use, and turns to them when its own doesn't answer.

Examples:
  clusterctl context create production ssh://deploy@node1
  clusterctl context create production ssh://deploy@node1 ssh://deploy@node2 ssh://deploy@node3")]
    Create {
        /// Name of the context
        name: String,
        /// ssh://[USER@]HOST[:PORT] or unix:///PATH, each of a manager
        #[arg(required = true, value_name = "HOST")]
        urls: Vec<String>,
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
    host: String,
    /// Hosts that stand in for it.
    others: Vec<String>,
    current: bool,
}

pub fn run(args: Args) -> Result<()> {
    match args.command {
        Command::Create { name, urls } => {
            Contexts::change(|contexts| contexts.create(&name, &urls))?;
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
            let names = contexts.hosts.keys().map(String::as_str);
            let mut rows = Vec::new();
            for name in std::iter::once(DEFAULT_NAME).chain(names) {
                let target = contexts.target(name, Reach::NamedFirst)?;
                rows.push(Row {
                    name,
                    others: target
                        .hosts()
                        .into_iter()
                        .skip(1)
                        .map(str::to_owned)
                        .collect(),
                    host: target.host,
                    current: name == contexts.current(),
                });
            }
            output::list(
                format.format,
                &rows,
                &["NAME", "HOST", "OTHER MANAGERS"],
                |row| {
                    let mark = if row.current { " *" } else { "" };
                    vec![
                        format!("{}{mark}", row.name),
                        row.host.clone(),
                        row.others.join(", "),
                    ]
                },
            )
        }
    }
}
