//! `clusterd`, the daemon of each node. It combines the agent with the manager, on nodes that have one, and owns the
//! listeners and this machine's membership.

mod address;
mod address_tracker;
mod boot_id;
mod check_command;
mod checks;
mod cli;
mod control;
mod daemon;
mod dashboard;
mod description;
mod disconnected_agent;
mod docker_socket;
mod docker_tls;
mod identity;
mod identity_reconciler;
mod image_collector;
mod init_options;
mod install;
mod join;
mod key_store;
mod listen;
mod local_node;
mod logging;
mod manager_role;
mod manuals;
mod membership;
mod metrics;
mod node;
mod node_service;
mod other_writers;
mod paths;
mod registries;
mod run;
mod stop_containers;
mod swappable_service;
mod tunnel;
mod version;

use anyhow::Context;
use clap::Parser;
use cli::Command;
use overlay::{ProxyService, companion::Service};

fn main() -> std::process::ExitCode {
    // Shims and companions fork, which has to happen before this process has a second thread.
    let mut args = std::env::args_os().skip(1).peekable();
    let first = args.next().unwrap_or_default();
    if first == "shim" {
        return std::process::ExitCode::from(u8::try_from(runtime::shim_main(args)).unwrap_or(1));
    }
    if first == repository::ARGUMENT {
        return repository::child_main();
    }
    let is_companion = first == overlay::companion::ARGUMENT;
    if is_companion && args.peek().is_some_and(|name| name == ProxyService::NAME) {
        return overlay::companion::main::<ProxyService>(args);
    }
    spare_memory();
    if is_companion {
        return overlay::companion::main::<overlay::NetworkService>(args);
    }
    overlay::companion::use_processes();
    allow_open_files();
    let cli = cli::Cli::parse();
    logging::init(&cli.log);
    match start(cli) {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("clusterd: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}

/// Limits malloc's arenas, and returns freed memory to the system: the daemon is idle most of the time.
fn spare_memory() {
    // Above the buffers of transfers, which would otherwise be mapped and cleared for each piece.
    const LARGE: libc::c_int = 1 << 20;
    for (setting, value) in [
        (libc::M_ARENA_MAX, 2),
        (libc::M_MMAP_THRESHOLD, LARGE),
        (libc::M_TRIM_THRESHOLD, 2 * LARGE),
    ] {
        // SAFETY: called before there is a second thread; a setting that is refused stays as it was.
        unsafe { libc::mallopt(setting, value) };
    }
}

/// Raises the limit of open files. A shell allows 1,024, which the DNS questions of one container could use up.
fn allow_open_files() {
    use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, setrlimit};
    // After a failure, the limit stays as it was.
    let _ = getrlimit(RLIMIT_NOFILE).and_then(|(_, most)| setrlimit(RLIMIT_NOFILE, most, most));
}

fn start(cli: cli::Cli) -> anyhow::Result<()> {
    match &cli.command {
        None => {
            let runtime = async_runtime()?;
            let ended = runtime.block_on(run::run(cli));
            rpc::shut_down(runtime);
            ended
        }
        Some(Command::Install) => install::install(&cli),
        Some(Command::Uninstall) => install::uninstall(&cli),
        Some(Command::StopContainers) => async_runtime()?.block_on(stop_containers::run(&cli)),
        Some(Command::Check) => async_runtime()?.block_on(check_command::run(&cli)),
        Some(Command::Completions { shell }) => manuals::print_completions(*shell),
        Some(Command::Man { dir }) => manuals::write_pages(dir),
    }
}

fn async_runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .max_blocking_threads(64)
        .thread_name("clusterd")
        .build()
        .context("can't start the async runtime")
}
