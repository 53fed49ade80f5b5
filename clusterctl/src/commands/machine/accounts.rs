//! Copies the accounts of colleagues and pipelines from a manager to new machines.
//!
//! A member of a manager's group `clusterd` can already become root on every node, so a copy grants no new rights. Other members
//! of a new machine's group would gain them, such as a colleague who has left while the machine was outside the cluster.

use super::facts::Machine;
use super::logins::{Logins, SshArg};
use super::session::Session;
use super::{board, cluster};
use crate::client::Client;
use crate::commands::rows::NodeRow;
use crate::exit;
use crate::ssh::quote;
use anyhow::{Context, Result};
use api::model::Command;
use api::warning;

/// Prints a line for each member: see [`Account`]. Only local accounts with keys, a shell and no expiry date are copied.
const LIST: &str = r#"
group=$(getent group clusterd) || exit 0
primary=$(awk -F: -v id="$(echo "$group" | cut -d: -f3)" '$4 == id { print $1 }' /etc/passwd)
for name in $(echo "$group" | cut -d: -f4 | tr , ' ') $primary; do
    entry=$(getent passwd "$name") || continue
    expiry=$(getent shadow "$name" | cut -d: -f8)
    file=$(echo "$entry" | cut -d: -f6)/.ssh/authorized_keys
    keys=- kind=member
    case $entry in */nologin | */false) ;; *) [ ! -s "$file" ] || keys=$(base64 -w0 "$file") ;; esac
    if [ -z "$expiry" ] && [ "$keys" != - ] && grep -q "^$name:" /etc/passwd; then kind=copy; fi
    if [ -n "$expiry" ] && [ "$expiry" -le $(($(date +%s) / 86400)) ]; then kind=expired; fi
    echo "$name $keys $kind"
done"#;
/// Removes `$name` from the group. Its running programs would stay members.
const DISMISS: &str = r#"
if grep -qs "^Uid:.$(id -u "$name")[^0-9]" /proc/[0-9]*/status; then
    echo "it still runs programs; end them with \`pkill -KILL -u $name\`" >&2
    exit 1
fi
gpasswd --delete "$name" clusterd"#;
/// Creates the account `$name` with `$keys`, and prints the result. An existing account may be another person's.
const CREATE: &str = r#"
if id "$name" >/dev/null 2>&1; then echo "account $name exists, and is left unchanged"; exit; fi
useradd --create-home --shell /bin/bash --password '*' --groups clusterd "$name"
echo "$keys" | su "$name" -c 'umask 077 && mkdir -p ~/.ssh && base64 -d >~/.ssh/authorized_keys'
echo "account $name is copied from $source""#;

/// A member of a machine's group `clusterd`.
struct Account {
    name: String,
    /// Its `authorized_keys` in Base64, or `-`.
    keys: String,
    is_copied: bool,
    is_expired: bool,
}

async fn list(session: &Session) -> Result<Vec<Account>> {
    let parse = |line: &str| match Vec::from_iter(line.split(' '))[..] {
        [name, keys, kind] => Some(Account {
            name: name.into(),
            keys: keys.into(),
            is_copied: kind == "copy",
            is_expired: kind == "expired",
        }),
        _ => None,
    };
    Ok(session.run(LIST).await?.lines().filter_map(parse).collect())
}

/// Gives new machines the members that a manager has, and no others. A failed copy is only a warning, because it must not delay
/// the repair of a cluster.
pub async fn align(
    client: &Client,
    ssh: &SshArg,
    nodes: &[NodeRow],
    machines: &[Machine],
) -> Result<()> {
    let warn = |error| {
        board::print(warning!(
            "can't copy the accounts of the group clusterd: {}\n  to try again, run {} for the same machines",
            exit::one_line(&error),
            Command::any_machine_add()
        ));
    };
    let found = of_manager(client, ssh, nodes, machines).await;
    let (source, accounts) = found.map_err(warn).unwrap_or_default();
    for machine in machines.iter().filter(|it| it.facts.member().is_none()) {
        dismiss_strangers(machine, &accounts).await?;
    }
    let targets = machines.iter().filter(|it| it.facts.node_name() != source);
    for Machine { session, facts } in targets {
        for Account { name, keys, .. } in accounts.iter().filter(|it| it.is_copied) {
            let [quoted, keys, source] = [name, keys, &source].map(|it| quote(it));
            let script = format!("name={quoted} keys={keys} source={source}{CREATE}");
            match session.run(&script).await {
                Ok(result) => board::print(format_args!("{}: {}", facts.name, result.trim())),
                Err(error) => warn(error.context(format!("can't create {name} on {}", facts.name))),
            }
        }
    }
    Ok(())
}

/// Returns the name of a manager and its members, if possible of one that is not among `machines`.
async fn of_manager(
    client: &Client,
    ssh: &SshArg,
    nodes: &[NodeRow],
    machines: &[Machine],
) -> Result<(String, Vec<Account>)> {
    let logins = Logins::new(ssh, client, nodes).await?;
    let named = |row: &NodeRow| {
        let mut all = machines.iter();
        all.find(|it| it.facts.member().is_some_and(|it| it.node == row.node.id))
    };
    let managers = nodes.iter().filter(|it| it.voter && cluster::is_ready(it));
    let row = managers
        .min_by_key(|it| {
            (
                named(it).is_some(),
                Some(it.node.id) != logins.context_node(),
            )
        })
        .context("no manager is ready")?;
    let mut accounts = match named(row) {
        Some(machine) => list(&machine.session).await?,
        None => {
            let opened = logins.open(&[row]).await?;
            logins.store(client, &opened).await?;
            list(&opened[0].session).await?
        }
    };
    accounts.retain(|it| !it.is_expired);
    Ok((row.node.description.hostname.clone(), accounts))
}

/// Takes those out of a new machine's group who aren't among the `known` with the same keys.
async fn dismiss_strangers(Machine { session, facts }: &Machine, known: &[Account]) -> Result<()> {
    for Account { name, keys, .. } in list(session).await? {
        let namesake = known.iter().find(|it| it.name == name);
        if namesake.is_some_and(|it| it.keys == keys) || session.sudo_user.as_ref() == Some(&name) {
            continue;
        }
        let (quoted, host) = (quote(&name), &facts.name);
        let (reason, first) = match namesake {
            Some(_) => (
                "has other SSH keys on the manager",
                "correct its ~/.ssh/authorized_keys, and ",
            ),
            None => ("isn't known as a member on the manager", ""),
        };
        let removed = session.run(&format!("name={quoted}{DISMISS}")).await;
        removed.with_context(|| {
            format!("{host} has not joined: its account {name} {reason}, and can't be removed from the group clusterd")
        })?;
        board::print(format_args!(
            "{host}: account {name} is removed from the group clusterd, because it {reason}\n  to let it control the cluster, {first}run on {host}: gpasswd --add {quoted} clusterd"
        ));
    }
    Ok(())
}
