//! Events of backups, restores, moves, standby copies and promotions. A round that succeeds like the one before has none. Pure.

use api::model::{
    ClusterVolume, CopyState, Failover, MoveStep, RestoreSource, RestoreStep, instant_text,
    short_snapshot,
};
use api::proto::ClusterEvent;

pub(super) fn describe(
    old: Option<&ClusterVolume>,
    new: Option<&ClusterVolume>,
) -> Vec<ClusterEvent> {
    let Some(new) = new else {
        return Vec::new();
    };
    let none = ClusterVolume::default();
    let old = old.unwrap_or(&none);
    let host = |node| new.copy_on(node).map_or("", |copy| copy.hostname.as_str());
    let mut events = Vec::new();
    let mut add = |action: &str, node: &str, message: String| {
        events.push(ClusterEvent {
            at: new.meta.updated_at.0,
            kind: "volume".into(),
            action: action.into(),
            name: new.name.clone(),
            node: node.into(),
            message,
            ..ClusterEvent::default()
        });
    };
    if let Some(last) = new.last_move.as_ref()
        && old.last_move.as_ref() != Some(last)
        && let Some(promotion) = &last.promotion
    {
        let to = host(last.to);
        let trigger = match promotion.failover {
            Failover::Manual => "manual",
            Failover::Automatic => "automatic",
        };
        let (from, instant) = (&promotion.from, promotion.instant());
        match last.step {
            MoveStep::Done => add(
                "promoted",
                to,
                format!("{trigger} failover from node {from}, with the copy from {instant}"),
            ),
            MoveStep::Undone => add("promotion undone", to, last.message.to_string()),
            _ => {}
        }
    }
    if let Some(last) = new.last_move.as_ref().filter(|it| it.promotion.is_none())
        && (old.last_move.as_ref()).is_none_or(|it| (it.id, it.step) != (last.id, last.step))
    {
        let (to, from) = (host(last.to), format!("from node {}", host(last.from)));
        match last.step {
            MoveStep::Copying => add("move started", to, from),
            MoveStep::Done => add("moved", to, from),
            MoveStep::Undone => add("move undone", to, last.message.to_string()),
            _ => {}
        }
    }
    if let Some(last) = &new.last_restore
        && (old.last_restore.as_ref()).is_none_or(|it| (it.id, it.step) != (last.id, last.step))
    {
        let source = match last.kind() {
            RestoreSource::SetAside | RestoreSource::Live => format!("from {}", last.source),
            RestoreSource::PointInTime => format!(
                "from its archive, as of {}",
                instant_text(last.taken_at, new.meta.updated_at)
            ),
            RestoreSource::Snapshot | RestoreSource::Dump => format!(
                "from snapshot {} of {}",
                short_snapshot(&last.snapshot),
                instant_text(last.taken_at, new.meta.updated_at)
            ),
        };
        match last.step {
            RestoreStep::Filling => add("restore started", host(last.to), source),
            RestoreStep::Done => add("restored", host(last.to), source),
            RestoreStep::Undone => add("restore undone", host(last.to), last.message.to_string()),
            _ => {}
        }
    }
    for record in &new.backups {
        let before = old.backups_of(&record.copy);
        let saved = before.and_then(|it| it.last.as_ref());
        if let Some(last) = &record.last
            && saved.is_none_or(|it| it.snapshot != last.snapshot)
        {
            let id = short_snapshot(&last.snapshot);
            add(
                "backed up",
                "",
                format!("snapshot {id} in repository {}", last.repository),
            );
        }
        // The repetitions of a failure have no events.
        if let Some(failure) = &record.failure
            && before.is_none_or(|it| it.failure.is_none())
        {
            add("backup failed", "", failure.message.to_string());
        }
    }
    for standby in &new.standbys {
        let Some(before) = old.standby_on(standby.node) else {
            continue;
        };
        let node = &standby.hostname;
        if before.trouble.is_empty() && !standby.trouble.is_empty() {
            add("standby failed", node, standby.trouble.clone());
        } else if standby.source.is_some()
            && standby.trouble.is_empty()
            && (before.source.is_none() || !before.trouble.is_empty())
        {
            add("standby ready", node, String::new());
        }
    }
    for copy in &new.copies {
        let before = old.copy_on(copy.node).map(|copy| copy.state);
        if copy.state == CopyState::Superseded && before != Some(CopyState::Superseded) {
            let message = "the node sets its copy aside".into();
            add("superseded", &copy.hostname, message);
        }
    }
    events
}
