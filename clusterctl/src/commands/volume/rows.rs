//! Volumes as `--format json` prints them: one object for each name, with the nodes that have such a volume.

use super::standby_rows::{PromotionRow, StandbyRow};
use crate::commands::filter::{Filters, has_label};
use crate::output;
use anyhow::{Context, Result};
use api::convert;
use api::model::Labels;
use api::proto;
use serde::Serialize;
use std::collections::BTreeMap;

/// Volumes with one name.
#[derive(Debug, Serialize)]
pub struct VolumeRow {
    pub name: String,
    pub driver: String,
    pub labels: Labels,
    /// Each has its own files, unless the options name a network share.
    pub nodes: Vec<OnNode>,
}

/// A volume on one node.
#[derive(Debug, Serialize)]
pub struct OnNode {
    pub id: String,
    pub hostname: String,
    /// Directory with the files; `None` if the node did not answer.
    pub mountpoint: Option<String>,
    /// Milliseconds since the epoch.
    pub created_at: Option<i64>,
    /// Volume plugin; `None` for the driver `local`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plugin: Option<String>,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// Size in bytes. Absent if the volume has too many files, unless `volume ls --size` has counted them.
    pub size: Option<u64>,
    /// Tasks that use the volume, and services that will use it again.
    pub users: Vec<String>,
    /// `None` if the copy has neither a backup nor a schedule.
    pub backup: Option<super::backup::State>,
    /// Reason why the node did not answer.
    pub trouble: Option<String>,
    /// `stale`, `rollback`, `missing`, `forgotten`, `incoming`, `obsolete`, `superseded` or `set-aside`; `None` for an
    /// ordinary copy.
    pub condition: Option<String>,
    /// Standby copies of this copy.
    pub standbys: Vec<StandbyRow>,
    /// Present if this copy has come from a standby.
    pub promotion: Option<PromotionRow>,
    /// Copies from which it would continue after a loss; `None` from a leader of 0.3.0 or earlier.
    #[serde(skip)]
    pub candidates: Option<proto::Candidates>,
}

impl OnNode {
    /// Returns true if a prune may remove the copy.
    pub fn is_dangling(&self) -> bool {
        self.users.is_empty() && self.condition.as_deref() != Some("rollback")
    }
}

/// Groups the managers' rows, which are sorted by name.
///
/// # Errors
/// If a row lacks its volume or its node.
pub fn group(rows: Vec<proto::VolumeRow>) -> Result<Vec<VolumeRow>> {
    let mut groups: Vec<VolumeRow> = Vec::new();
    for row in rows {
        let volume = row
            .volume
            .context("clusterd sent a row without its volume")?;
        let answered = row.trouble.is_empty();
        let promotion = row.promotion.map(TryInto::try_into).transpose()?;
        let on = OnNode {
            promotion: promotion.map(|promotion| PromotionRow::new(promotion, &row.node)),
            standbys: row.standbys.into_iter().map(StandbyRow::from).collect(),
            id: convert::node_id(&row.node_id)?.to_string(),
            hostname: row.node,
            mountpoint: answered.then_some(volume.mountpoint),
            created_at: answered.then_some(volume.created_at),
            plugin: Some(volume.driver).filter(|driver| !driver.is_empty()),
            options: volume.options,
            size: volume.size,
            users: row.users,
            candidates: row.candidates,
            backup: row.backup.map(Into::into),
            condition: Some(row.condition).filter(|text| !text.is_empty()),
            trouble: Some(row.trouble).filter(|text| !text.is_empty()),
        };
        match groups.last_mut().filter(|group| group.name == volume.name) {
            Some(group) => {
                group.labels.extend(volume.labels);
                if let Some(plugin) = &on.plugin {
                    group.driver.clone_from(plugin);
                }
                group.nodes.push(on);
            }
            None => groups.push(VolumeRow {
                driver: match &on.plugin {
                    Some(plugin) => plugin.clone(),
                    None if api::model::is_folder(&volume.name) => "folder".into(),
                    None => "local".into(),
                },
                name: volume.name,
                labels: volume.labels,
                nodes: vec![on],
            }),
        }
    }
    Ok(groups)
}

impl VolumeRow {
    /// Returns true if the volume matches the filters.
    pub fn matches(&self, filters: &Filters) -> bool {
        let is_used = self.nodes.iter().any(|on| !on.is_dangling());
        filters.matches(|key, value| match key {
            "name" => self.name.contains(value),
            "label" => has_label(&self.labels, value),
            "node" => self
                .nodes
                .iter()
                .any(|on| on.hostname == value || on.id.starts_with(value)),
            "driver" => self.driver == value,
            "dangling" => matches!(value, "true" | "1") != is_used,
            _ => false,
        })
    }

    /// Returns the STANDBY column, such as `node2 (12s old)`.
    pub fn standbys_text(&self) -> String {
        let standbys = self.nodes.iter().flat_map(|on| &on.standbys);
        output::join(standbys.map(StandbyRow::text))
    }

    /// Returns the NODES column, such as `node1, node2 (no answer)`.
    pub fn nodes_text(&self) -> String {
        output::join(
            self.nodes
                .iter()
                .map(|on| match (&on.condition, &on.trouble) {
                    (None, None) => on.hostname.clone(),
                    (Some(condition), _) => format!("{} ({condition})", on.hostname),
                    (None, Some(_)) => format!("{} (no answer)", on.hostname),
                }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, node: u8, trouble: &str, users: &[&str]) -> proto::VolumeRow {
        proto::VolumeRow {
            condition: String::new(),
            volume: Some(proto::Volume {
                name: name.into(),
                labels: [("tier".to_owned(), "db".to_owned())].into(),
                ..proto::Volume::default()
            }),
            node_id: convert::id_bytes(node.into()),
            node: format!("node{node}"),
            trouble: trouble.into(),
            backup: None,
            users: users.iter().map(|user| (*user).to_owned()).collect(),
            ..proto::VolumeRow::default()
        }
    }

    #[test]
    fn volumes_are_grouped_by_name_and_filtered() {
        let rows = vec![
            row("a", 1, "", &[]),
            row("a", 2, "the node is down", &[]),
            row("b", 1, "", &["shop_db.1"]),
        ];
        let rows = group(rows).unwrap();
        let nodes: Vec<String> = rows.iter().map(VolumeRow::nodes_text).collect();
        assert_eq!(nodes, ["node1, node2 (no answer)", "node1"]);
        let found = |filter: &str| {
            let filters = Filters::read(&[filter.to_owned()], &super::super::FILTERS).unwrap();
            let found = rows.iter().filter(|row| row.matches(&filters));
            found.map(|row| row.name.as_str()).collect::<String>()
        };
        for (filter, names) in [
            ("dangling=true", "a"),
            ("dangling=false", "b"),
            ("label=tier=db", "ab"),
            ("label=tier=web", ""),
            ("name=b", "b"),
            ("node=node2", "a"),
        ] {
            assert_eq!(found(filter), names, "{filter}");
        }
    }
}
