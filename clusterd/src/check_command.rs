//! `clusterd check`: the diagnosis of a machine whose daemon doesn't run, which `clusterctl doctor` prints.

use crate::checks::{self, Ports};
use crate::cli::Cli;
use anyhow::Result;
use api::advice;
use api::model::Subject;
use planner::findings;

/// Prints the diagnosis as JSON.
///
/// # Errors
/// If the machine's state can't be read.
pub async fn run(cli: &Cli) -> Result<()> {
    let object = Subject::machine(&nix::unistd::gethostname()?.to_string_lossy());
    let port = cli.listen_addr.port();
    let ports = match cli.state_dir.join("identity").try_exists() {
        Ok(false) => Ports::Unused(port),
        _ => Ports::Control(port),
    };
    let mut facts = checks::facts(cli.state_dir.clone(), ports).await?;
    let mut holders = facts.used_ports.iter().map(|used| used.holder.clone());
    let daemon = holders.find(|holder| holder.starts_with("clusterd ("));
    if daemon.is_some() {
        facts.used_ports.clear();
    }
    let mut found = findings::of_machine(&object, &facts);
    found.extend(daemon.map(|daemon| {
        object.not_checked(
            format!("the ports were not checked, because {daemon} runs with another socket"),
            "set CLUSTERCTL_HOST to that socket",
        )
    }));
    if !nix::unistd::geteuid().is_root() {
        found.push(object.not_checked(
            "the kernel's modules, nft and the firewall were not checked, because that needs root",
            advice!("run {command}" => doctor().sudo()),
        ));
    }
    let diagnosis = findings::diagnosis(vec![object.name], 0, found);
    Ok(serde_json::to_writer(std::io::stdout().lock(), &diagnosis)?)
}
