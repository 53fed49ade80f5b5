//! The cures for lost volumes and lost nodes. Each names the copy that the data continues from. Pure.

use super::down_node;
use super::volumes::Volumes;
use api::findings::cures::{replace_node, start_node};
use api::model::{
    ClusterVolume, Command, CopyKind, CopyState, Cost, Cure, DataCopy, Finding, FindingKind,
    Severity, Timestamp, VolumeCopy, data_title,
};
use api::state::State;
use api::text::{ago, few, plural};
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::{copies, plugin_of, restores, source_of_move};

/// Returns a copy with its age, such as `its backup of 2 minutes ago`.
fn title(copy: &DataCopy, now: Timestamp) -> String {
    let age = ago(
        copy.at.0,
        jiff::Timestamp::from_millisecond(now.0).unwrap_or_default(),
    );
    match copy.kind {
        // The stored time of a standby lags.
        CopyKind::Standby => format!("its standby copy on {}", copy.hostname),
        CopyKind::Snapshot if copy.is_following => "its archive, up to its last upload".into(),
        CopyKind::Snapshot => format!("its backup of {age}"),
        CopyKind::Dump => format!("its dump of {age}"),
        CopyKind::Aside => format!("the copy that was set aside {age}"),
    }
}

/// Returns the finding about a copy that no task can reach.
pub fn lost(
    volumes: &Volumes<'_>,
    volume: &ClusterVolume,
    on: &VolumeCopy,
    now: Timestamp,
) -> Finding {
    let (state, name, node) = (volumes.state, &volume.name, &on.hostname);
    let (data, down) = (data_title(name), down_node(state, on.node));
    let (place, first) = match &down {
        Some(node) => ("is out of reach on", start_node(node, "")),
        None if state.nodes().contains_key(&on.node) => (
            "has disappeared from",
            Cure::by_hand(
                "if its files can come back, as on a disk that isn't mounted, put them back",
            ),
        ),
        None => (
            "is on the removed",
            Cure::by_hand("if that machine still has the files, let it join again"),
        ),
    };
    let mut cures = vec![first];
    if volume.awaited_copies().next().is_some() {
        cures.push(Cure::new("get its backup", Command::restore_resume()));
    }
    let current = current_copies(&volumes.observed, volume);
    let own = current
        .iter()
        .find(|it| it.1.node == on.node && current.len() > 1);
    let among_others = own.map(|it| (it.0.as_str(), node.as_str()));
    // Data on a node that its service can't use would keep it down, even after the return of its own.
    let services = volumes.observed.demand.services(name);
    let has_place = state.nodes().values().any(|it| {
        let is_free = it.id == on.node || current.iter().all(|copy| copy.1.node != it.id);
        is_free
            && down_node(state, it.id).is_none()
            && restores::obstacle(state, services, it).is_none()
    });
    for copy in copies::ranked(state, volume, on, |_| None).copies {
        let (from, command) = (title(&copy, now), copy.continuation(name, among_others));
        cures.push(match copy.kind {
            CopyKind::Standby => Cure::new(format!("to run again now, switch {data} to {from}. Later changes are lost"), command),
            _ if !has_place => Cure::by_hand(format!(
                "{data} could be restored from {from}, but no other node is free and suits its service. Add a node, or change the service's constraints"
            ))
            .costing(Cost::Changes),
            CopyKind::Dump => Cure::new(
                format!("to run again now, use {from}. This command saves that in a file and starts {data} empty. Then load the file with the database's client"),
                command,
            ),
            _ => Cure::new(format!("to run again now, restore {data} from {from}. Later changes are lost"), command),
        });
    }
    let is_spare = |it: &&VolumeCopy| it.state == CopyState::Present && volume.is_stale(it.node);
    let other = source_of_move(volume, on.node).or_else(|| volume.copies.iter().find(is_spare));
    let forget = Command::volume_forget(among_others.map(|it| it.1), name);
    match other {
        Some(other) => {
            let purpose = format!(
                "to continue {data} with the older files that node {} has",
                other.hostname
            );
            cures.push(Cure::new(purpose, forget).costing(Cost::Changes));
        }
        None if cures.len() == 1 => {
            cures.push(Cure::new(
                format!("no copy of {data} is known. To start without its data"),
                forget,
            ));
        }
        None => {}
    }
    let cause = format!("{data} {place} node {node}");
    Finding {
        peers: Vec::from_iter(down),
        ..volumes
            .subject(name)
            .finding(Severity::Fault, FindingKind::VolumeLost, cause, cures)
    }
}

/// Gives each node that is down the cures that fit its data.
pub fn advise(state: &State, findings: &mut [Finding], now: Timestamp) {
    super::load::explain_disks(state, findings);
    let has_quorum = !findings
        .iter()
        .any(|it| (it.kind, it.severity) == (FindingKind::Quorum, Severity::Fault));
    let observed = std::cell::LazyCell::new(|| scheduler::volumes::observe(state));
    for found in findings
        .iter_mut()
        .filter(|it| it.kind == FindingKind::NodeDown)
    {
        let (mut kept, mut dumped, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        // Volumes that wait for the node, and those that have continued without their last changes on it.
        let (mut waiting, mut left) = (Vec::new(), Vec::new());
        for volume in observed
            .volumes
            .values()
            .filter(|it| plugin_of(state, &it.name).is_none())
            .filter(|it| {
                !state
                    .records::<api::model::StackClone>()
                    .any(|clone| clone.content.is_rehearsal() && clone.content.has_volume(&it.name))
            })
        {
            let mut own = current_copies(&observed, volume).into_iter().map(|it| it.1);
            let Some(on) = own.find(|on| on.node.to_string() == found.object.id) else {
                let is_left = |it: &VolumeCopy| {
                    it.node.to_string() == found.object.id && it.state != CopyState::Obsolete
                };
                left.extend(
                    volume
                        .copies
                        .iter()
                        .any(is_left)
                        .then_some(volume.name.as_str()),
                );
                continue;
            };
            let name = volume.name.as_str();
            // A standby copy may take over at any moment.
            waiting.extend(volume.standbys.is_empty().then_some(name));
            match copies::ranked(state, volume, on, |_| None).copies.first() {
                Some(best) if best.kind == CopyKind::Dump => dumped.push(name),
                Some(best) if best.kind != CopyKind::Aside => kept.push((name, title(best, now))),
                _ => empty.push(name),
            }
        }
        let mut effects = match &kept[..] {
            [] => Vec::new(),
            [(name, copy)] => vec![format!(
                "Then {name} continues with {copy}, without later changes"
            )],
            many => vec![format!(
                "Then {} continue with their newest copies, without later changes",
                few(many.iter().map(|it| it.0))
            )],
        };
        for (names, one, many) in [
            (
                &dumped,
                "must be loaded from its dump",
                "must be loaded from their dumps",
            ),
            (
                &empty,
                "has no copy, so its data is lost",
                "have no copy, so their data is lost",
            ),
        ] {
            let (noun, fate) = (
                plural(names.len(), "Volume", "Volumes"),
                plural(names.len(), one, many),
            );
            effects.extend(
                (!names.is_empty())
                    .then(|| format!("{noun} {} {fate}", few(names.iter().copied()))),
            );
        }
        let (waiting, left) = (few(waiting), few(left));
        effects.extend(
            (!left.is_empty())
                .then(|| format!("The last changes of {left}, which only its disk has, are lost")),
        );
        let back = [
            (&waiting, format!("Then no data of {waiting} is lost")),
            (
                &left,
                format!("Then you can save its former copy of {left}"),
            ),
        ];
        let back = Vec::from_iter(
            back.into_iter()
                .filter(|it| !it.0.is_empty())
                .map(|it| it.1),
        );
        let mut repositories = state.repositories().values();
        let repository =
            repositories.find(|it| it.node.is_some_and(|id| id.to_string() == found.object.id));
        effects
            .extend(repository.map(|it| format!("The backups in repository {} are lost", it.name)));
        let cost = match (effects.is_empty(), empty.is_empty() && repository.is_none()) {
            (true, _) => Cost::None,
            (_, true) => Cost::Changes,
            _ => Cost::Data,
        };
        let name = &found.object.name;
        let mut cures = vec![
            start_node(name, &back.join(". ")),
            replace_node(name, &effects.join(". ")).costing(cost),
        ];
        if cost == Cost::None {
            let command = Command::node_rm_force(name);
            cures.push(
                Cure::new(
                    "if it is lost and you need no replacement, remove it",
                    command,
                )
                .costing(cost),
            );
        }
        // The commands need a leader.
        cures.retain(|it| has_quorum || it.command.is_empty());
        found.advise(cures);
    }
}
