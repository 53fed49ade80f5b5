//! Runs the commands of "Give a colleague access" in docs/guides/chores.md as they are printed.

use crate::shared::{LIMIT, contains, nodes, same};
use anyhow::{Context, Result, bail, ensure};
use cluster_tests::machines::Machines;
use cluster_tests::wait_for;

const PAGE: &str = include_str!("../../../docs/guides/chores.md");
/// Gives the rest of a script Ann's key and contexts. ssh reads only the last `-F`.
const AS_ANN: &str =
    r#"export XDG_CONFIG_HOME="$HOME/ann.d" CLUSTERCTL_SSH_COMMAND="ssh -F $HOME/ann_config""#;

#[test]
fn a_colleagues_access_reaches_new_machines_until_it_is_revoked() {
    let machines = Machines::up(4).expect("machines");
    machines.passes(scenario(&machines));
}

fn scenario(machines: &Machines) -> Result<()> {
    let section = PAGE.split_once("\n## Give a colleague access");
    let paragraphs = section
        .context("the guide has no such section")?
        .1
        .split("\n\n");
    let blocks = Vec::from_iter(paragraphs.filter(|it| it.starts_with("    ")));
    let [grant, connect, revoke] = blocks[..] else {
        bail!("the section doesn't have three blocks");
    };
    let client = machines.client();
    let [first, second, third, fourth] = [1, 2, 3, 4].map(|it| machines.machine(it).address());
    let ann = |script: &str| client.run(&format!("{AS_ANN}\n{script}"));
    client
        .ok("ssh-keygen -q -t ed25519 -N '' -f ann; sed 's|/key$|/ann|' ssh_config >ann_config")?;

    client.ok(&format!("clusterctl machine init root@{first}"))?;
    client.ok(grant)?;
    machines.machine(1).ok(
        "for name in expired idle; do useradd -m -G clusterd $name; cp -r ~ann/.ssh /home/$name; done
        usermod --expiredate 1 expired; usermod --shell /usr/sbin/nologin idle",
    )?;
    let added = client.ok(&format!(
        "clusterctl machine add root@{second} root@{third} 2>&1"
    ))?;
    contains(&added, &["account ann is copied from node1"])?;
    same(
        machines
            .machine(2)
            .ok("getent group clusterd | cut -d: -f4")?,
        "ann",
    )?;
    ann(&connect.replace("203.0.113.10", &first.to_string()))?.checked()?;
    ann("clusterctl node ls")?.checked()?;

    // The only machine on which the account was created by hand is lost.
    machines.machine(1).power_off()?;
    wait_for("node1 is down", LIMIT, || {
        same(nodes(client, "/status/state")?, "down ready ready").map(|()| true)
    })?;
    client.ok(&format!(
        "clusterctl machine replace --yes node1 root@{fourth}"
    ))?;
    contains(&ann("clusterctl node ls")?.checked()?.stdout, &["node4"])?;
    let lists = [second, third, fourth].map(|it| format!("clusterctl -H ssh://ann@{it} node ls"));
    for list in &lists {
        ann(list)?.checked()?;
    }

    for number in 2..=4 {
        wait_for("Ann has logged out", LIMIT, || {
            Ok(machines.machine(number).run("pgrep -u ann")?.code() == 1)
        })?;
    }
    client.ok("clusterctl machine rm node4")?;
    client.ok(revoke)?;
    let (add, old) = (
        format!("clusterctl machine add root@{fourth} 2>&1"),
        machines.machine(4),
    );
    old.ok("systemd-run --unit left --uid ann sleep 1000; until pgrep -u ann; do sleep 0.1; done")?;
    let refused = client.run(&add)?;
    ensure!(!refused.success(), "{refused:?}");
    contains(&refused.stdout, &["has not joined", "still runs programs"])?;
    old.ok("pkill -KILL -u ann; while pgrep -u ann; do sleep 0.1; done")?;
    let added = client.ok(&add)?;
    contains(&added, &["account ann is removed from the group clusterd"])?;
    let refusals = [
        "Permission denied",
        "Permission denied",
        "permission denied on /run",
    ];
    for (list, refusal) in lists.iter().zip(refusals) {
        let output = ann(list)?;
        ensure!(!output.success(), "{output:?}");
        contains(&output.stderr, &[refusal])?;
    }
    same(nodes(client, "/status/state")?, "ready ready ready")
}
