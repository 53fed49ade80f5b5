//! `clusterd check`: the diagnosis of a machine whose daemon doesn't run, which `clusterctl doctor` prints.

use crate::checks::{self, Ports};
use crate::cli::Cli;
use anyhow::Result;
use api::model::Subject;
use manager::findings;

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
    let facts = checks::facts(cli.state_dir.clone(), ports).await?;
    let mut found = findings::of_machine(&object, &facts);
    if !nix::unistd::geteuid().is_root() {
        found.push(object.not_checked(
            "the kernel's modules, nft and the firewall were not checked, because that needs root",
            "run `sudo clusterctl doctor`",
        ));
    }
    let diagnosis = findings::diagnosis(vec![object.name], 0, found);
    Ok(serde_json::to_writer(std::io::stdout().lock(), &diagnosis)?)
}
