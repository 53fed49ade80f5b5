//! The cures for lost volumes and lost nodes. Each names the copy that the data continues from. Pure.

use super::down_node;
use super::volumes::Volumes;
use api::findings::cures::{replace_node, start_node};
use api::model::{
    ClusterVolume, CopyKind, CopyState, Cost, Cure, DataCopy, Finding, FindingKind, Severity,
    Timestamp, VolumeCopy, data_title,
};
use api::state::State;
use api::text::{ago, few, plural, shell_word};
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::{copies, plugin_of, source_of_move};

/// Returns a copy with its age, such as `its backup of 2 minutes ago`.
fn title(copy: &DataCopy, now: Timestamp) -> String {
    let age = ago(
        copy.at.0,
        jiff::Timestamp::from_millisecond(now.0).unwrap_or_default(),
    );
    match copy.kind {
        // The stored time of a standby lags.
        CopyKind::Standby => format!("its standby copy on {}", copy.hostname),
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
    let (data, word, down) = (
        data_title(name),
        shell_word(name),
        down_node(state, on.node),
    );
    let (place, first) = match &down {
        Some(node) => ("is out of reach on", start_node(node)),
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
        cures.push(Cure::new("get its backup", "clusterctl restore --resume"));
    }
    for copy in copies::ranked(state, volume, on, |_| None).copies {
        let then = match copy.kind {
            CopyKind::Dump => {
                ". This command saves the dump in a file and starts the database empty. Then load the file with the database's client"
            }
            _ => ". Later changes are lost",
        };
        let purpose = format!(
            "if you can't wait for that, continue {data} with {}{then}",
            title(&copy, now)
        );
        cures.push(Cure::new(purpose, copy.continuation(name)));
    }
    let is_spare = |it: &&VolumeCopy| it.state == CopyState::Present && volume.is_stale(it.node);
    let other = source_of_move(volume, on.node).or_else(|| volume.copies.iter().find(is_spare));
    let forget = format!("clusterctl volume forget {word}");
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
    let has_quorum = !findings
        .iter()
        .any(|it| (it.kind, it.severity) == (FindingKind::Quorum, Severity::Fault));
    let observed = std::cell::LazyCell::new(|| scheduler::volumes::observe(state));
    for found in findings
        .iter_mut()
        .filter(|it| it.kind == FindingKind::NodeDown)
    {
        let (mut kept, mut dumped, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        for volume in observed
            .volumes
            .values()
            .filter(|it| plugin_of(state, &it.name).is_none())
        {
            let mut own = current_copies(&observed, volume).into_iter().map(|it| it.1);
            let Some(on) = own.find(|on| on.node.to_string() == found.object.id) else {
                continue;
            };
            let name = volume.name.as_str();
            match copies::ranked(state, volume, on, |_| None).copies.first() {
                Some(best) if best.kind == CopyKind::Dump => dumped.push(name),
                Some(best) if best.kind != CopyKind::Aside => kept.push((name, title(best, now))),
                _ => empty.push(name),
            }
        }
        let mut effects = match &kept[..] {
            [] => Vec::new(),
            [(name, copy)] => vec![format!("Then {name} continues with {copy}")],
            many => vec![format!(
                "Then {} continue with their newest copies",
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
            start_node(name),
            replace_node(name, &effects.join(". ")).costing(cost),
        ];
        if cost == Cost::None {
            let command = format!("clusterctl node rm --force {}", shell_word(name));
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
