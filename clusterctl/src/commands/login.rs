//! `clusterctl login`

use crate::client::Client;
use crate::credentials::{self, ConfigFile};
use crate::screen;
use crate::{output, passphrase};
use anyhow::{Result, bail, ensure};
use api::model::{DEFAULT_REGISTRY, registry_at};
use docker_types::{ImageOp, image::Credentials};
use std::io::{IsTerminal, stdin};

/// Log in to a registry
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The credentials are stored like those of `docker login`. Pulls, pushes, builds and deploys use them.

Examples:
  clusterctl login registry.example.com
  clusterctl login -u me --password-stdin registry.example.com < password")]
pub struct Args {
    /// User name at the registry
    #[arg(short, long)]
    username: Option<String>,
    /// Password or access token; other users of this machine can see it
    #[arg(short, long, conflicts_with = "password_stdin")]
    password: Option<String>,
    /// Read the password or access token from standard input
    #[arg(long, requires = "username")]
    password_stdin: bool,
    /// Registry as HOST[:PORT]
    #[arg(default_value = DEFAULT_REGISTRY)]
    registry: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let registry = registry_at(&args.registry);
    let mut file = ConfigFile::read()?;
    let username = match args.username {
        Some(username) => username,
        None if stdin().is_terminal() => {
            eprint!("Username: ");
            stdin().lines().next().transpose()?.unwrap_or_default()
        }
        None => bail!("the user name is missing; use --username"),
    };
    let password = match args.password {
        Some(password) => password,
        None if args.password_stdin => credentials::password_from_stdin()?,
        None if stdin().is_terminal() => passphrase::prompt("Password: ")?.to_string(),
        None => bail!("the password is missing; use --password-stdin"),
    };
    ensure!(
        !username.is_empty() && !password.is_empty(),
        "the user name or the password for {registry} is empty"
    );
    let account = Credentials {
        username: username.clone(),
        password: password.clone(),
        server_address: registry.to_owned(),
        ..Credentials::default()
    };
    client
        .engine(None)
        .request(ImageOp::Login)
        .json(&account)
        .send()
        .await?;
    file.store(registry, &username, &password)?;
    if file.helper(registry).is_none() {
        screen::warn(format!(
            "the password is stored unencrypted in {}; a credential helper avoids that",
            file.path.display()
        ));
    }
    output::line(format!("logged in to {registry}"))
}
