//! `clusterctl volume ls --bin`, and the remark after a removal.

use super::rows::VolumeRow;
use crate::output::{self, Format};
use crate::{screen, time};
use anyhow::Result;
use api::findings::cure_lines;
use api::model::{Command, Cure, aside_time};
use api::proto::RemoveVolumeReply;
use api::{message, warning};
use std::io::IsTerminal;

pub fn list(format: Format, rows: &[VolumeRow]) -> Result<()> {
    output::list(
        format,
        rows,
        &["VOLUME NAME", "NODES", "REMOVED", "SIZE"],
        |row| {
            let sizes = row
                .nodes
                .iter()
                .map(|on| on.size.map_or("-".into(), output::bytes));
            let removed = time::ago(
                aside_time(&row.name).unwrap_or_default().0,
                jiff::Timestamp::now(),
            );
            vec![
                row.name.clone(),
                row.nodes_text(),
                removed,
                output::join(sizes),
            ]
        },
    )?;
    if let Some(last) = rows
        .iter()
        .max_by_key(|row| aside_time(&row.name))
        .filter(|_| format == Format::Table)
    {
        let restore = Command::volume_restore_aside(&last.nodes[0].hostname, &last.name);
        offer(
            "Each stays for two days after its removal.",
            Cure::new("To bring the newest one back", restore),
        );
    }
    Ok(())
}

/// Prints how a removed volume comes back, or that it doesn't.
pub fn explain(name: &str, removed: &RemoveVolumeReply) {
    if !removed.in_bin.is_empty() {
        let restore = Command::volume_restore_aside(&removed.node, &removed.in_bin);
        offer(
            &format!("Volume {name} stays in the bin for two days."),
            Cure::new("To bring it back", restore),
        );
    } else if removed.had_no_room {
        screen::remark(warning!(
            "volume {name} is deleted for good, because the disk of node {} is almost full",
            removed.node
        ));
    }
}

fn offer(fact: &str, cure: Cure) {
    match std::io::stderr().is_terminal() {
        true => screen::print(screen::render(
            &[vec![fact.into()], cure_lines(&[cure])].concat(),
            true,
        )),
        false => screen::remark(message!("{fact}").and(cure)),
    }
}
