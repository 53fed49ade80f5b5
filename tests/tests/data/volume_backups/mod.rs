//! Backups of volumes, and their restores.

mod choice;
mod copies;
mod disaster;
mod dumps;
mod fire;
mod folders;
mod long;
mod lost_node;
pub mod point_in_time;
mod releases;
mod room;
mod second_day;
mod timeline;

use anyhow::Result;
use cluster_tests::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use cluster_tests::shell::{Shell, contains};

const PASSPHRASE: &str = "correct horse battery";

/// Writes the file `pass`, and returns the beginning of a command that creates a repository with it.
pub fn create(node: Shell<'_>) -> Result<&'static str> {
    node.ok(&format!("echo '{PASSPHRASE}' >pass"))?;
    Ok("c repository create --passphrase-file pass")
}

/// Creates the repository `offsite` on a server, with the keys in the file `keys`.
pub fn create_offsite(node: Shell<'_>, server: &S3Server) -> Result<()> {
    node.ok(&format!(
        "printf 'AWS_ACCESS_KEY_ID={ACCESS_KEY}\\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\\n' >keys"
    ))?;
    let (create, location) = (create(node)?, server.location("shop"));
    let said = node.ok(&format!("{create} --keys-file keys offsite {location}"))?;
    contains(&said, &["Repository offsite initialised"])
}

/// Returns the next whole second, once that is over.
fn next_second(node: Shell<'_>) -> Result<String> {
    node.ok("next=$(($(date +%s) + 1)); until [ $(date +%s) -gt $next ]; do sleep 0.1; done; date -u -d @$next +%FT%TZ")
}

/// Removes a stack, and waits until the repository has a backup of the state from after that.
fn remove_and_await_backup(node: Shell<'_>, stack: &str) -> Result<()> {
    let since = next_second(node)?;
    node.ok(&format!("c stack rm {stack}"))?;
    node.prints_soon(
        &format!("c backup ls --format json | jq '.[0].made_at > \"{since}\"'"),
        "true",
    )
}

/// Returns a script that runs the first command in backticks that `status` prints with this beginning.
pub fn cure(start: &str) -> String {
    format!(
        "line=$(c status | grep -o 'clusterctl {start}[^`]*' | head -1); test -n \"$line\"; eval \"$line\""
    )
}

/// Returns the ids of a service's running tasks.
pub fn tasks(node: Shell<'_>, service: &str) -> Result<String> {
    let filter = r#".[] | select(.status.state == "running").id"#;
    node.ok(&format!(
        "c service ps --format json {service} | jq -r '{filter}'"
    ))
}

/// Runs a command that is refused for a doubt, and returns the command for the best of its choices.
fn first_choice(node: Shell<'_>, command: &str) -> Result<String> {
    let refusal = node.run(command)?.stdout;
    let mut quoted = refusal.split('`');
    let choice = quoted.find(|text| text.starts_with("clusterctl volume "));
    Ok(anyhow::Context::context(choice, refusal.clone())?.to_owned())
}
