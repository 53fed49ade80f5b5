//! Copies the accounts of colleagues and pipelines from a manager to new machines.
//!
//! A member of a manager's group `clusterd` can already become root on every node, so a copy grants no new rights. Other members
//! of a new machine's group would gain them, such as a colleague who has left while the machine was outside the cluster.

use super::facts::Machine;
use super::logins::{Logins, SshArg};
use super::{board, cluster};
use crate::client::Client;
use crate::commands::rows::NodeRow;
use crate::exit;
use crate::ssh::quote;
use anyhow::{Context, Result};

/// Prints the name of each member whose account works, and its encoded keys if it has some. The third word says if it is copied.
const LIST: &str = r#"
for name in $(getent group clusterd | cut -d: -f4 | tr , ' '); do
    entry=$(getent passwd "$name") || continue
    expiry=$(getent shadow "$name" | cut -d: -f8)
    [ -z "$expiry" ] || [ "$expiry" -gt $(($(date +%s) / 86400)) ] || continue
    case $entry in */nologin | */false) echo "$name" && continue ;; esac
    keys=$(echo "$entry" | cut -d: -f6)/.ssh/authorized_keys
    [ -s "$keys" ] || { echo "$name" && continue; }
    [ -z "$expiry" ] && grep -q "^$name:" /etc/passwd && use=copy || use=
    echo "$name $(base64 -w0 "$keys") $use"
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
    let source = &row.node.description.hostname;
    for machine in machines.iter().filter(|it| it.facts.member().is_none()) {
        dismiss_strangers(machine, &accounts, source).await?;
    }
    let source = quote(source);
    for line in accounts.lines() {
        let [name, keys, "copy"] = Vec::from_iter(line.split_whitespace())[..] else {
            continue;
        };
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

/// Takes those out of a new machine's group who aren't members on the manager `source`, with the same keys.
async fn dismiss_strangers(machine: &Machine, accounts: &str, source: &str) -> Result<()> {
    let Machine { session, facts } = machine;
    let known = Vec::from_iter(accounts.lines().map(name_and_keys));
    for line in session.run(LIST).await?.lines() {
        let (name, keys) = name_and_keys(line);
        if known.contains(&(name, keys)) || session.sudo_user.as_deref() == Some(name) {
            continue;
        }
        let reason = match known.iter().any(|it| it.0 == name) {
            true => "has other SSH keys",
            false => "isn't in that group",
        };
        let (quoted, host) = (quote(name), &facts.name);
        let script = format!("gpasswd --delete {quoted} clusterd");
        let removed = session.run(&script).await;
        removed.with_context(|| format!("{name} on {host} can control the cluster"))?;
        board::print(format_args!(
            "{host}: account {name} is removed from the group clusterd, because it {reason} on {source}\n  to let it control the cluster, run on {host}: gpasswd --add {quoted} clusterd"
        ));
    }
    Ok(())
}

fn name_and_keys(line: &str) -> (&str, Option<&str>) {
    let mut words = line.split_whitespace();
    (words.next().unwrap_or_default(), words.next())
}
