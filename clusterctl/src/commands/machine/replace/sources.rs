//! What the volumes of a lost machine continue from. Pure.

use crate::commands::volume::rows::{OnNode, VolumeRow};
use crate::time;
use api::model::{DataCopy, is_folder};
use api::proto::CopyKind;
use api::warning;
use std::fmt;

/// In the order in which they are used: a promotion or a restore takes the other volumes of its services along.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Archive {
        repository: String,
    },
    Standby {
        node: String,
        taken_at: i64,
    },
    Backup {
        repository: String,
        taken_at: i64,
    },
    /// Only the database's client can load it.
    Dump {
        taken_at: i64,
    },
    Nothing,
    /// No service uses the volume.
    Unused,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ago = |at: &i64| time::ago(*at, jiff::Timestamp::now());
        match self {
            Self::Archive { repository } => write!(
                f,
                "continues from its archive in {repository}, up to its last upload"
            ),
            Self::Standby { node, taken_at } => {
                write!(
                    f,
                    "continues from its standby copy on {node}, taken {}",
                    ago(taken_at)
                )
            }
            Self::Backup {
                repository,
                taken_at,
            } => {
                write!(
                    f,
                    "continues from its backup in {repository}, taken {}",
                    ago(taken_at)
                )
            }
            Self::Dump { taken_at } => write!(
                f,
                "has only a dump, taken {}. Its services wait until you load it",
                ago(taken_at)
            ),
            Self::Nothing => {
                f.write_str("has neither a standby copy nor a backup, and STARTS EMPTY")
            }
            Self::Unused => f.write_str("is lost; no service uses it"),
        }
    }
}

/// Returns the volumes and folders whose current copy is on a node. `lost` are the repositories on that node.
pub fn of(volumes: &[VolumeRow], node: &str, lost: &[String]) -> Vec<(Source, String)> {
    let sources = volumes.iter().filter_map(|volume| {
        let on = volume.nodes.iter().find(|on| on.id == node)?;
        let is_current = on.condition.as_deref().is_none_or(|it| it == "missing");
        (is_current && on.plugin.is_none()).then(|| (source(on, lost), volume.name.clone()))
    });
    let mut sources = Vec::from_iter(sources);
    // A folder without a backup never starts empty by itself, because the user may copy it to another node.
    sources.retain(|(source, name)| {
        !is_folder(name) || !matches!(source, Source::Nothing | Source::Unused)
    });
    sources.sort();
    sources
}

/// Returns a warning for each volume on a node whose best copy may be the wrong one.
pub fn doubts(volumes: &[VolumeRow], node: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for volume in volumes {
        let on = volume
            .nodes
            .iter()
            .find(|on| on.id == node && !on.users.is_empty());
        let Some(candidates) = on
            .and_then(|on| on.candidates.as_ref())
            .filter(|it| !it.doubt.is_empty())
        else {
            continue;
        };
        lines
            .push(warning!("{}. To choose another copy afterwards:", candidates.doubt).to_string());
        let copies = candidates
            .copies
            .iter()
            .filter_map(|it| DataCopy::try_from(it.clone()).ok());
        lines.extend(copies.map(|it| {
            format!(
                "  {}: {}",
                it.describe(rpc::now()),
                it.command(&volume.name).line()
            )
        }));
    }
    lines
}

fn source(on: &OnNode, lost: &[String]) -> Source {
    let Some(candidates) = on.candidates.as_ref().filter(|_| !on.users.is_empty()) else {
        return by_time(on, lost);
    };
    let Some(best) = candidates.copies.first() else {
        return Source::Nothing;
    };
    match best.kind() {
        CopyKind::Standby => Source::Standby {
            node: best.hostname.clone(),
            taken_at: best.at,
        },
        CopyKind::Dump => Source::Dump { taken_at: best.at },
        CopyKind::Snapshot if best.is_following => Source::Archive {
            repository: best.repository.clone(),
        },
        CopyKind::Snapshot => Source::Backup {
            repository: best.repository.clone(),
            taken_at: best.at,
        },
        CopyKind::Aside | CopyKind::Unspecified => Source::Nothing,
    }
}

/// Chooses for a leader of 0.3.0 or earlier, which ranks no copies.
fn by_time(on: &OnNode, lost: &[String]) -> Source {
    let standbys = on.standbys.iter().filter(|it| it.state != "obsolete");
    let standby = standbys
        .filter_map(|it| Some((it.taken_at_ms?, it)))
        .max_by_key(|(at, _)| *at);
    let backup = on
        .backup
        .as_ref()
        .and_then(|it| it.taken_at.zip(it.repository.clone()));
    match (
        standby,
        backup.filter(|(_, repository)| !lost.contains(repository)),
    ) {
        _ if on.users.is_empty() => Source::Unused,
        // A standby is held once the volume has lost its files, so a later backup may be empty.
        (Some((taken_at, it)), backup)
            if it.state == "held" || backup.as_ref().is_none_or(|(at, _)| *at <= taken_at) =>
        {
            Source::Standby {
                node: it.node.clone(),
                taken_at,
            }
        }
        (_, Some((taken_at, repository))) => Source::Backup {
            repository,
            taken_at,
        },
        _ => Source::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::volume::rows::group;
    use api::model::NodeId;
    use api::proto::{self, BackupState, StandbyRow, Volume, VolumeBackup};

    /// Returns the source of a volume with a standby in some state, and a backup in some repository.
    fn chosen(
        condition: &str,
        standby: (&str, Option<i64>),
        backup: (&str, Option<i64>),
    ) -> String {
        let last = backup.1.map(|at| VolumeBackup {
            at,
            repository: backup.0.into(),
            ..VolumeBackup::default()
        });
        let row = proto::VolumeRow {
            volume: Some(Volume::default()),
            node_id: api::convert::id_bytes(1),
            users: vec!["db".into()],
            condition: condition.into(),
            standbys: vec![StandbyRow {
                state: standby.0.into(),
                taken_at: standby.1,
                ..StandbyRow::default()
            }],
            backup: Some(BackupState {
                last,
                ..BackupState::default()
            }),
            ..proto::VolumeRow::default()
        };
        let found = of(
            &group(vec![row]).unwrap(),
            &NodeId(1).to_string(),
            &["near".into()],
        );
        let words = found.iter().map(|(source, _)| format!("{source:?}"));
        words.collect::<String>().split(' ').take(1).collect()
    }

    #[test]
    fn a_volume_continues_from_its_latest_copy_that_has_survived() {
        for (condition, standby, backup, expected) in [
            ("", ("ready", Some(2)), ("far", Some(1)), "Standby"),
            ("missing", ("ready", Some(1)), ("far", Some(2)), "Backup"),
            ("", ("held", Some(1)), ("far", Some(2)), "Standby"),
            ("", ("ready", Some(1)), ("near", Some(2)), "Standby"),
            ("", ("copying", None), ("far", Some(2)), "Backup"),
            ("", ("obsolete", Some(1)), ("near", Some(2)), "Nothing"),
            ("superseded", ("ready", Some(1)), ("far", None), ""),
        ] {
            assert_eq!(
                chosen(condition, standby, backup),
                expected,
                "{standby:?} {backup:?}"
            );
        }
    }
}
