//! Progress and result of a cluster's recovery, for `restore` and `init --force-new-cluster`.

use crate::progress::Progress;
use crate::{output, time};
use anyhow::{Context, Result};
use api::Streaming;
use api::model::Command;
use api::proto::{RecoverDone, RecoverProgress};

/// Shows the recovery's progress until it is complete.
///
/// # Errors
/// If the recovery fails or clusterd ends the call.
pub async fn follow(mut stream: Streaming<RecoverProgress>) -> Result<RecoverDone> {
    let mut progress = Progress::start();
    while let Some(step) = stream.message().await? {
        if let Some(done) = step.done {
            progress.finish();
            return Ok(done);
        }
        progress.show(&step.message);
    }
    Err(anyhow::anyhow!("see clusterd's log"))
        .context("clusterd ended the call before the recovery was complete")
}

/// Prints the cluster's state after the recovery, and the next steps for the user.
///
/// # Errors
/// If stdout can't be written.
pub fn print_next_steps(done: &RecoverDone) -> Result<()> {
    output::line(text(done)?)
}

fn text(done: &RecoverDone) -> Result<String> {
    let mut text = format!(
        "Cluster {} is recovered, with this machine (node {}, {}) as its only manager, at revision {}.\n",
        api::convert::cluster_id(&done.cluster_id)?,
        api::convert::node_id(&done.node_id)?,
        done.addr,
        done.revision
    );
    if done.created_at > 0 {
        text.push_str(&format!(
            "Its state is that of {}. Later changes are lost, also those of settings such as the encryption between nodes.\n",
            time::format_timestamp(done.created_at)
        ));
    }
    let mut steps = Vec::new();
    if !done.known.is_empty() && !done.known.contains(&done.addr) {
        steps.push(format!(
            "Workers connect to managers at {}, but this machine has the address {}. If some workers don't reconnect, give this \
             machine one of those addresses, or run {} on each of them and join it again.",
            output::join(&done.known), done.addr, Command::leave_force()
        ));
    }
    if !done.dropped.is_empty() {
        steps.push(format!(
            "The former managers ({}) are removed, and their tasks start on other nodes. If one of these machines comes back, run \
             {} on it and join it again.",
            output::join(&done.dropped), Command::leave_force()
        ));
    }
    if done.created_at > 0 {
        steps.push(
            format!(
                "Nodes that joined after the backup are not in the cluster: run {} on them and join them again.", Command::leave_force()
            ),
        );
    }
    if !done.kept.is_empty() {
        steps.push(format!(
            "The workers ({}) keep their containers and reconnect to this manager. To check, run {}.",
            output::join(&done.kept), Command::node_ls()
        ));
    }
    steps.push(format!(
        "Add managers until there are three: run {} and follow the instructions.",
        Command::join_manager_token()
    ));
    text.push_str("\nNext:\n");
    for (number, step) in (1..).zip(steps) {
        text.push_str(&format!("  {number}. {step}\n"));
    }
    Ok(text.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::convert::id_bytes;

    #[test]
    fn next_steps_depend_on_the_kind_of_recovery() {
        let forced = RecoverDone {
            cluster_id: id_bytes(1),
            node_id: id_bytes(2),
            addr: "10.0.0.1:2377".into(),
            revision: 9,
            dropped: vec!["node2 10.0.0.2".into()],
            ..RecoverDone::default()
        };
        let shown = text(&forced).unwrap();
        assert!(
            shown.contains("former managers (node2 10.0.0.2)"),
            "{shown}"
        );
        assert!(
            !shown.contains("backup") && !shown.contains("connect to"),
            "{shown}"
        );
        let restored = RecoverDone {
            known: vec!["10.0.0.1:2377".into()],
            created_at: 1_750_000_000_000,
            ..forced.clone()
        };
        let shown = text(&restored).unwrap();
        assert!(shown.contains("state is that of 2025-06-15"), "{shown}");
        assert!(!shown.contains("connect to"), "{shown}");
        let elsewhere = RecoverDone {
            addr: "10.0.0.9:2377".into(),
            ..restored
        };
        assert!(
            text(&elsewhere)
                .unwrap()
                .contains("connect to managers at 10.0.0.1:2377")
        );
    }
}
