//! Events of standby copies and promotions. A round that succeeds like the one before has none. Pure.

use api::model::{ClusterVolume, CopyState, Failover, MoveStep};
use api::proto::ClusterEvent;

pub(super) fn describe(
    old: Option<&ClusterVolume>,
    new: Option<&ClusterVolume>,
) -> Vec<ClusterEvent> {
    let (Some(old), Some(new)) = (old, new) else {
        return Vec::new();
    };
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
        let to = new.copy_on(last.to).map_or("", |copy| &copy.hostname);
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
            MoveStep::Undone => add("promotion undone", to, last.message.clone()),
            _ => {}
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
