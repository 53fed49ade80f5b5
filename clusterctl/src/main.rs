//! `clusterctl`, the cluster's command line. Each command has a file in `commands/`.

mod cli;
mod client;
mod commands;
mod consent;
mod contexts;
mod credentials;
mod engine;
mod exit;
mod follow;
mod help;
mod host;
mod names;
mod output;
mod passphrase;
mod progress;
mod screen;
mod slow_reply;
mod ssh;
mod stale;
mod terminal;
mod time;

fn main() -> std::process::ExitCode {
    let cli = help::parse();
    screen::set_up(&cli);
    consent::accept(cli.accept.clone());
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("clusterctl: can't start the async runtime: {error}");
            return 1.into();
        }
    };
    let outcome = runtime.block_on(commands::run(cli));
    // A thread may still be blocked reading standard input: exit without waiting for it.
    runtime.shutdown_background();
    screen::flush();
    match outcome {
        Ok(code) => code.into(),
        Err(error) => exit::report(&error),
    }
}
