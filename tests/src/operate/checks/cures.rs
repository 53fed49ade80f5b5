//! The first command that a finding or an error prints as its cure works as printed, also on another node than the one that
//! has printed it, and ends the finding. It drops no data of which a copy exists.

use anyhow::{Result, ensure};
use api::model::FindingKind;

use super::Check;
use crate::operate::{
    cluster::{Cluster, poll},
    stack::Store,
};

/// Beginnings of the cures that the operator follows. Others only show something, or need a new machine.
const FOLLOWED: [&str; 15] = [
    "image prune ",
    "node update --availability active ",
    "repository prune --damaged ",
    "service restart ",
    "restore --resume",
    "service rollback ",
    "service run ",
    "stack rollback ",
    "volume backup ",
    "volume forget ",
    "volume move --cancel ",
    "volume promote shop_",
    "volume restore --cancel ",
    "volume restore shop_",
    "volume rm ",
];

/// Follows the cure of each finding.
pub fn check(cluster: &mut Cluster<'_>) -> Result<()> {
    for key in cluster.findings()?.iter().map(|finding| finding.key()) {
        let current = |cluster: &Cluster<'_>| -> Result<_> {
            Ok(cluster.findings()?.into_iter().find(|it| it.key() == key))
        };
        // An earlier cure may have ended it.
        let Some(finding) = current(cluster)? else {
            continue;
        };
        let text = finding.text();
        (cluster.print)(&format!("   finding: {text}"));
        let Some(mut output) = follow(cluster, &text)? else {
            continue;
        };
        // A restore or a promotion after the loss of a node may name a step that has to come first.
        if (output.stderr.contains("volume move --cancel") && text.contains("volume restore "))
            || output.stderr.contains("--availability active")
        {
            follow(cluster, &output.stderr)?;
            output = follow(cluster, &text)?.unwrap_or(output);
        }
        let cure = output.command.clone();
        let ended = match output.success() {
            // No image fills the disk. The later checks show that no service has lost its own.
            true if cure.contains("image prune") => Ok(()),
            true => poll(&format!("`{cure}` has ended the finding"), || {
                // Several copies of a volume have findings with one key, and a cure each.
                let lasts = current(cluster)?.is_some_and(|it| it.cure == finding.cure);
                ensure!(!lasts, "{text}");
                Ok(())
            }),
            // The finding may have ended by itself just before.
            false if current(cluster)?.is_none() => Ok(()),
            // The cure begins with "free some space", which the end of the fault does.
            false
                if cure.contains("volume backup")
                    && (cluster.findings()?.iter()).any(|it| it.kind == FindingKind::DiskFull) =>
            {
                Ok(())
            }
            false => output.checked().map(drop),
        };
        Check::Cures.require(ended)?;
    }
    Ok(())
}

/// Runs the first cure in a text that the operator follows, if it has one.
pub fn follow(cluster: &mut Cluster<'_>, text: &str) -> Result<Option<crate::Output>> {
    let Some(line) = cure_in(text) else {
        return Ok(None);
    };
    cluster.may_fail_over |= line.starts_with("volume promote");
    for store in Store::ALL {
        if line == format!("volume forget {}", store.name()) {
            let snapshots = cluster.snapshots(store).unwrap_or_default();
            if !snapshots.is_empty() {
                return Check::Cures.fail(format!(
                    "the first cure drops a volume that has a snapshot: {text}"
                ));
            }
            cluster.allow_loss(store, 0);
        }
        if line == format!("volume restore {}", store.name())
            && let Some(latest) = cluster.snapshots(store)?.pop()
        {
            // Until a restored volume has a snapshot of its own, the command takes the restored one again.
            let restored = cluster
                .restored
                .get(&store)
                .filter(|(_, at_ms)| latest.taken_at < *at_ms);
            cluster.allow_loss(
                store,
                restored.map_or(latest.taken_at, |(taken_at, _)| *taken_at),
            );
        }
    }
    // The option answers its question.
    let answer = if line.starts_with("image prune ") {
        " --force"
    } else if line.starts_with("stack rollback --data ") || line.starts_with("volume forget shop_")
    {
        " --yes"
    } else {
        ""
    };
    cluster
        .attempt_elsewhere(&format!("{line}{answer}"))
        .map(Some)
}

fn cure_in(text: &str) -> Option<&str> {
    // Each of the operator's releases can use the data of each other one, so this condition never holds.
    let is_needless = |line: &str| {
        line.starts_with("stack rollback --data ") && text.contains("can't use that data")
    };
    let quoted = text.split('`').skip(1).step_by(2);
    quoted
        .filter_map(|command| command.strip_prefix("clusterctl "))
        .filter(|line| !is_needless(line))
        .find(|line| FOLLOWED.iter().any(|start| line.starts_with(start)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_commands_that_repair_are_followed() {
        let text =
            "read it with `clusterctl volume export`, or remove it with `clusterctl volume rm a`";
        assert_eq!(cure_in(text), Some("volume rm a"));
        assert_eq!(cure_in("see `clusterctl volume promote --help`"), None);
    }

    #[test]
    fn a_rollback_with_data_is_followed_only_without_a_condition() {
        let cure = "return to the restore point: `clusterctl stack rollback --data --to 2 shop`";
        assert_eq!(cure_in(cure), Some("stack rollback --data --to 2 shop"));
        let conditional = format!("if release 2 can't use that data, {cure}");
        assert_eq!(cure_in(&conditional), None);
    }
}
