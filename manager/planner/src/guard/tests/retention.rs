//! Less retention is a loss.

use super::*;
use api::model::{BackupKeep, BackupRecord, ClusterVolume};

const DAY_MS: u64 = 86_400_000;

/// Returns a policy that keeps the last snapshots of a schedule, or all for 0.
fn keeping(last: u32, schedule: &str) -> BackupPolicy {
    BackupPolicy {
        repository: "offsite".into(),
        schedule: Schedule::new(schedule, "").unwrap(),
        keep: (last > 0).then_some(BackupKeep {
            last,
            ..BackupKeep::default()
        }),
        ..BackupPolicy::default()
    }
}

fn with_window(days: u64) -> BackupPolicy {
    BackupPolicy {
        point_in_time_ms: Some(days * DAY_MS),
        ..keeping(0, "@daily")
    }
}

fn shop(backup: BackupPolicy) -> StackSpec {
    let policy = VolumePolicy {
        backup: Some(backup),
        ..VolumePolicy::default()
    };
    file("shop_db", "shop_orders", Some(policy))
}

/// Returns the effects for which a deploy with this policy needs consent.
fn refused_effects(cluster: &Cluster, policy: BackupPolicy) -> String {
    let planned = plan(
        &cluster.state,
        &shop(policy),
        &Author::default(),
        cluster.now,
        crate::testing::new_id,
    );
    let verdict = judge(&cluster.state, &mut planned.unwrap().0, cluster.now).unwrap();
    let refused = verdict
        .changes
        .iter()
        .filter(|change| verdict.needs_consent(change));
    refused.map(|change| change.text.as_str()).collect()
}

#[test]
fn each_way_to_keep_less_needs_consent_once() {
    for (more, less, expected) in [
        (
            keeping(30, "@daily"),
            keeping(1, "@daily"),
            "(last: 1 instead of 30), so its next scheduled backup to offsite deletes up to 29 snapshots",
        ),
        (
            keeping(0, "@daily"),
            keeping(3, "@daily"),
            "keeps at most 3 snapshots instead of all",
        ),
        (
            keeping(30, "@daily"),
            keeping(30, "* * * * *"),
            "30 snapshots will reach back about 30 minutes instead of 30 days",
        ),
        (
            with_window(7),
            with_window(2),
            "recovery window of 2 days instead of 7 days",
        ),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy(&shop(more.clone()));
        let effects = refused_effects(&cluster, less.clone());
        assert!(effects.contains(expected), "{effects}");
        let lines = cluster.deploy(&shop(less.clone()));
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(
            lines[0].starts_with(&format!("Warning: {effects}")),
            "{lines:?}"
        );
        assert_eq!(refused_effects(&cluster, less), "");
        assert_eq!(refused_effects(&cluster, more), "");
    }
}

#[test]
fn another_hour_of_the_day_loses_nothing() {
    let mut cluster = Cluster::new();
    cluster.deploy(&shop(keeping(7, "0 3 * * *")));
    assert_eq!(refused_effects(&cluster, keeping(7, "30 4 * * *")), "");
}

#[test]
fn a_time_without_backups_hides_no_loss() {
    let mut cluster = Cluster::new();
    cluster.deploy(&shop(keeping(30, "@daily")));
    let mut volume = ClusterVolume::clone(&cluster.state.volumes()["shop_orders"]);
    volume.backups = vec![BackupRecord {
        tried: Some(keeping(30, "@daily")),
        ..BackupRecord::default()
    }];
    cluster.commit(vec![scheduler::volumes::put(volume)]);
    cluster.deploy(&file("shop_db", "shop_orders", None));
    assert!(refused_effects(&cluster, keeping(1, "@daily")).contains("up to 29 snapshots"));
}
