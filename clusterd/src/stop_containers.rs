//! `clusterd stop-containers`: ends this machine's containers when it shuts down.

use crate::cli::Cli;
use crate::run::shim;
use anyhow::{Result, bail};
use api::message;
use std::os::unix::net::UnixStream;

/// Stops all containers, each task before those of the services that it depends on.
///
/// # Errors
/// If the daemon runs, which would start them again, or if a container can't be stopped.
pub async fn run(cli: &Cli) -> Result<()> {
    if UnixStream::connect(cli.socket()).is_ok() {
        bail!(
            message!("clusterd runs and would start the containers again:"; "stop it first, with {command}" => daemon_stop())
        );
    }
    let containers = cli.run_dir.join("containers");
    if !containers.exists() {
        return Ok(());
    }
    let runtime = runtime::Runtime::new(runtime::RuntimeConfig::new(containers, shim()))?;
    let clients = agent::shutdown_order(&cli.state_dir).unwrap_or_else(|error| {
        eprintln!("warning: {error}; all containers stop at the same time");
        Default::default()
    });
    let errors = runtime.stop_all(&clients).await?;
    // Containers resolve names until they have ended.
    overlay::companion::dismiss::<overlay::NetworkService>(&cli.run_dir);
    overlay::dismiss_proxy(&cli.run_dir);
    if errors.is_empty() {
        return Ok(());
    }
    let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
    bail!(texts.join("\n"))
}
