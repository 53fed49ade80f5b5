//! Copies the accounts of colleagues and pipelines from a manager to new machines.
//!
//! A member of a manager's group `clusterd` can already become root on every node, so a copy grants no new rights.

use super::facts::Machine;
use super::logins::{Logins, SshArg};
use super::{board, cluster};
use crate::client::Client;
use crate::commands::rows::NodeRow;
use crate::exit;
use crate::ssh::quote;
use anyhow::{Context, Result};

/// Prints the name and the encoded keys of each local member. Skips accounts with an expiry date or without a shell.
const LIST: &str = r#"
for name in $(getent group clusterd | cut -d: -f4 | tr , ' '); do
    entry=$(grep "^$name:" /etc/passwd) || continue
    case $entry in */nologin | */false) continue ;; esac
    [ -z "$(getent shadow "$name" | cut -d: -f8)" ] || continue
    keys=$(echo "$entry" | cut -d: -f6)/.ssh/authorized_keys
    if [ -s "$keys" ]; then echo "$name $(base64 -w0 "$keys")"; fi
done"#;
/// Creates the account `$name` with `$keys`, and prints the result. An existing account may be another person's.
const CREATE: &str = r#"
if id "$name" >/dev/null 2>&1; then echo "account $name exists, and is left unchanged"; exit; fi
useradd --create-home --shell /bin/bash --password '*' --groups clusterd "$name"
echo "$keys" | su "$name" -c 'umask 077 && mkdir -p ~/.ssh && base64 -d >~/.ssh/authorized_keys'
echo "account $name is copied from $source""#;

/// Copies the accounts. A failure is only a warning, because it must not delay the repair of a cluster.
pub async fn copy(client: &Client, ssh: &SshArg, nodes: &[NodeRow], machines: &[Machine]) {
    if let Err(error) = try_copy(client, ssh, nodes, machines).await {
        board::print(format_args!(
            "Warning: can't copy the accounts of the group clusterd: {}\n  to try again, run `clusterctl machine add` for the same machines",
            exit::one_line(&error)
        ));
    }
}

async fn try_copy(
    client: &Client,
    ssh: &SshArg,
    nodes: &[NodeRow],
    machines: &[Machine],
) -> Result<()> {
    let logins = Logins::new(ssh, client, nodes).await?;
    let named = Vec::from_iter(
        machines
            .iter()
            .filter_map(|it| Some(it.facts.member()?.node)),
    );
    let managers = nodes
        .iter()
        .filter(|row| row.voter && cluster::is_ready(row) && !named.contains(&row.node.id));
    let Some(row) = managers.min_by_key(|row| Some(row.node.id) != logins.context_node()) else {
        return Ok(());
    };
    let opened = logins.open(&[row]).await?;
    logins.store(client, &opened).await?;
    let accounts = opened[0].session.run(LIST).await?;
    let source = quote(&row.node.description.hostname);
    for (name, keys) in accounts.lines().filter_map(|line| line.split_once(' ')) {
        let script = format!(
            "name={} keys={} source={source}{CREATE}",
            quote(name),
            quote(keys)
        );
        for Machine { session, facts } in machines {
            let outcome = session.run(&script).await;
            let result =
                outcome.with_context(|| format!("can't create {name} on {}", facts.name))?;
            board::print(format_args!("{}: {}", facts.name, result.trim()));
        }
    }
    Ok(())
}
