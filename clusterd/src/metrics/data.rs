//! Metrics of volumes, standby copies and backups.

use super::text::Text;
use manager::metrics::ClusterMetrics;
use std::time::Duration;

/// Writes the sizes of this node's volumes.
pub fn write_sizes(text: &mut Text, node: &str, sizes: &[(String, u64)]) {
    let rows = sizes
        .iter()
        .map(|(name, bytes)| ([node, name.as_str()], *bytes));
    text.table(["node", "volume"], rows).gauge(
        "clusterd_volume_size_bytes",
        "Disk space of the volume on this node, counted every ten minutes.",
        |bytes| *bytes,
    );
}

/// Writes the leader's view.
pub fn write(text: &mut Text, cluster: &ClusterMetrics) {
    let volumes = || cluster.volumes.iter();
    text.table(
        ["stack", "volume"],
        volumes().map(|it| ([&it.stack, &it.name], it)),
    )
    .gauge(
        "clusterd_volume_missing_copies",
        "Number of the volume's copies that tasks need and no node has.",
        |it| it.missing_copies,
    );

    let standbys = volumes().flat_map(|volume| {
        let ages = volume.standby_ages_ms.iter();
        ages.map(move |(node, age_ms)| ([&volume.stack, &volume.name, node], *age_ms))
    });
    text.table(["stack", "volume", "node"], standbys)
        .gauge(
            "clusterd_volume_standby_ready",
            "1 once the standby copy has a whole instant.",
            |age_ms| age_ms.is_some(),
        )
        .gauge(
            "clusterd_volume_standby_age_seconds",
            "Age of the standby copy's instant.",
            |age_ms| age_ms.map(Duration::from_millis),
        );

    let backups = volumes().flat_map(|volume| {
        let backups = volume.backups.iter();
        backups.map(move |(copy, backup)| ([&volume.stack, &volume.name, copy], backup))
    });
    text.table(["stack", "volume", "copy"], backups)
        .gauge(
            "clusterd_volume_backup_last_success_timestamp_seconds",
            "Instant of the volume's last backup, or 0.",
            |it| it.last_at.unwrap_or_default(),
        )
        .gauge(
            "clusterd_volume_backup_failures",
            "Failed attempts at the scheduled backup that is due.",
            |it| it.failures,
        )
        .gauge(
            "clusterd_volume_backup_overdue",
            "1 while a scheduled backup is more than an hour late.",
            |it| it.is_overdue,
        );

    let Some(recovery) = cluster.state.cluster().map(|it| &it.recovery) else {
        return;
    };
    let last_at = recovery
        .made
        .iter()
        .chain(&recovery.by_hand)
        .map(|note| note.at)
        .max();
    text.single(recovery)
        .gauge(
            "clusterd_state_backup_last_success_timestamp_seconds",
            "Time of the last backup of the cluster's state, or 0.",
            |_| last_at.unwrap_or_default(),
        )
        .gauge(
            "clusterd_state_backup_failed",
            "1 if the last scheduled backup of the cluster's state has failed.",
            |it| it.failure.is_some(),
        );
}
