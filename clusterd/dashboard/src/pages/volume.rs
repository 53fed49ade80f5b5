//! One volume: its restore, its snapshots, and the times to which its database can return.

use super::{Address, Page};
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::{findings, text};
use api::model::{BackupProof, RestoreWindow, SubjectKind, short_snapshot};
use api::proto::{
    ListSnapshotsRequest, ListVolumesRequest, RestoreStatus, RestoreStep, VolumePlace,
    VolumeSnapshot,
};
use api::text::format_timestamp;
use maud::{Markup, html};
use tonic::Status;

pub(super) async fn main(session: &Session, address: &Address) -> Result<Markup, Status> {
    let name = address.query.get("name");
    let found = session
        .findings(|finding| {
            finding.object.kind == SubjectKind::Volume && finding.object.name == name
        })
        .await?;
    // Usually there is none.
    let restore = session
        .read()
        .get_restore(VolumePlace {
            name: name.into(),
            ..VolumePlace::default()
        })
        .await;
    Ok(html! {
        (parts::heading(Some(("Volumes", Page::Volumes.url_of(""))), name, &html! {}, &html! {}))
        @if let Ok(status) = restore { div id="restore" { (progress(status.get_ref())) } }
        (findings::card(session, &found.unwrap_or_default()))
        (parts::detail())
    })
}

fn progress(status: &RestoreStatus) -> Markup {
    let state = status.state.clone().unwrap_or_default();
    let (time, report) = (
        format_timestamp(state.taken_at),
        status.progress.clone().unwrap_or_default(),
    );
    match state.step() {
        RestoreStep::Done => parts::notice(
            Tone::Good,
            &format!("Restored as of {time}. {}", status.notes.join(" ")),
        ),
        RestoreStep::Undone => parts::notice(
            Tone::Bad,
            &format!(
                "The restore was undone, and no data was replaced: {}",
                state.message
            ),
        ),
        _ if !status.trouble.is_empty() => parts::notice(
            Tone::Warn,
            &format!("The restore waits: {}", status.trouble),
        ),
        _ if report.activity.is_empty() => {
            parts::notice(Tone::Busy, &format!("Restoring as of {time}."))
        }
        _ => parts::notice(
            Tone::Busy,
            &format!("Restoring as of {time}: {}.", report.activity),
        ),
    }
}

pub(super) async fn detail(session: &Session, address: &Address) -> Result<Markup, Status> {
    let (name, may_restore) = (address.query.get("name"), session.may("RestoreVolume"));
    let request = ListSnapshotsRequest {
        name: name.into(),
        repository: String::new(),
    };
    let mut reply = session.read().list_snapshots(request).await?.into_inner();
    let listed = session
        .read()
        .list_volumes(ListVolumesRequest {
            names: vec![name.into()],
            in_bin: false,
            with_folders: true,
        })
        .await?;
    let proof = listed.into_inner().volumes.into_iter().find_map(|row| {
        BackupProof::try_from(row.backup?.rehearsal.filter(|last| !last.is_fault)?.proof?).ok()
    });
    reply.snapshots.reverse();
    // The newest base tells the repository and the cluster of the present archive.
    let newest = reply
        .snapshots
        .iter()
        .filter(|base| base.log(name).is_some())
        .min_by_key(|base| base.log(name).map(|log| !log.is_growing));
    let is_own = |base: &&VolumeSnapshot| {
        newest.is_some_and(|newest| {
            (&newest.repository, &newest.cluster) == (&base.repository, &base.cluster)
        })
    };
    let windows = RestoreWindow::all(
        &Vec::from_iter(reply.snapshots.iter().filter(is_own).cloned()),
        name,
    );
    let times = html! {
        @for window in windows.iter().rev() {
            tr {
                td { (format_timestamp(window.from)) }
                td { @if window.growing { "now" } @else { (format_timestamp(window.until)) } }
                td.actions {
                    @if let Some(base) = newest.filter(|_| may_restore) {
                        (parts::action("Restore", &[("do", "restore-at"), ("name", name), ("from", &base.repository), ("value", &format_timestamp(window.until))]))
                    }
                }
            }
        }
    };
    let (shown, pager) = parts::paged(address, &reply.snapshots);
    let rows = html! { @for snapshot in shown { (row(snapshot, name, may_restore)) } };
    let snapshots = match shown {
        [] => parts::empty(
            "No snapshots",
            "Give the volume `x-backup` in its Compose file.",
        ),
        _ => {
            html! { (parts::table(&["Snapshot", "Taken", "Repository", "Cluster", "Node", "Size", ""], &rows)) (pager) }
        }
    };
    Ok(html! {
        @if let Some(proof) = proof { (parts::notice(Tone::Good, &format!("The backup was {} on node {}.", proof.text(rpc::now()), proof.node))) }
        @for trouble in &reply.troubles { (parts::notice(Tone::Warn, trouble)) }
        @if !windows.is_empty() { (parts::card("window", "The database can return to any second", &parts::table(&["From (UTC)", "To", ""], &times))) }
        (parts::card("snapshots", "Snapshots", &snapshots))
    })
}

fn row(snapshot: &VolumeSnapshot, name: &str, may_restore: bool) -> Markup {
    let (id, part) = (
        short_snapshot(&snapshot.id),
        snapshot.parts.iter().find(|part| part.name == name),
    );
    let is_dump = part.is_some_and(|part| part.is_dump);
    html! {
        tr id={ "snapshot-" (id) } {
            td { code { (id) } @if is_dump { " " (parts::badge(Tone::Idle, "dump")) } }
            td { (text::ago(snapshot.at)) }
            td { (snapshot.repository) }
            td { (format!("{:.12}", snapshot.cluster)) }
            td { (snapshot.hostname) }
            td.number { (text::bytes(part.and_then(|part| part.bytes).unwrap_or(snapshot.bytes))) }
            td.actions {
                @if may_restore {
                    (parts::action("Restore", &[("do", "restore"), ("name", name), ("from", &snapshot.repository), ("value", id)]))
                }
            }
        }
    }
}
