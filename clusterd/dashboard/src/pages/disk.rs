//! The disks of a node, and what fills that of its state directory.

use crate::session::Session;
use crate::view::parts::{self, property};
use crate::view::text;
use api::model::DiskUse;
use api::proto::{Disk, DiskReport, DiskUsage, MeasureDisksRequest};
use maud::{Markup, html};

/// Above the longest pause between two updates of a page, in seconds.
const PATIENCE_S: u32 = 75;
const LISTED: usize = 10;

/// Keeps the disk of a node measured while a page is open, or with an empty name those of all nodes.
pub(super) async fn measure(session: &Session, node: &str) -> Vec<DiskReport> {
    let request = MeasureDisksRequest {
        node: node.to_owned(),
        restart: false,
        patience_s: PATIENCE_S,
    };
    // The page is of use without it, as for a user who is limited to some stacks.
    let reply = session.read().measure_disks(request).await;
    reply.map(|it| it.into_inner().nodes).unwrap_or_default()
}

pub(super) async fn cards(session: &Session, node: &str, disks: &[Disk]) -> Markup {
    let rows = html! {
        @for disk in disks {
            tr { td { (disk.path) } td { (text::bytes(disk.size_bytes)) } td { (text::bytes(disk.free_bytes)) } }
        }
    };
    html! {
        @if let Some(report) = measure(session, node).await.pop() {
            section.card id="disk-usage" {
                header {
                    h2 { "What fills the disk" }
                    span.muted {
                        @if let Some(files) = report.files_counted { "counting files: " (files) }
                        @else if let Some(usage) = &report.usage { "measured " (text::ago(usage.measured_at)) }
                        @else { "not measured: " (report.trouble) }
                    }
                }
                @if let Some(usage) = &report.usage { (division(usage)) }
            }
        }
        @if !disks.is_empty() { (parts::card("disks", "Disks", &parts::table(&["Mounted at", "Size", "Free"], &rows))) }
    }
}

fn division(usage: &DiskUsage) -> Markup {
    let rows = html! {
        @for user in usage.users().take(LISTED) { tr { td { (user.title()) } td.number { (text::bytes(user.bytes)) } } }
    };
    html! {
        dl.parts {
            (property("Size", [text::bytes(usage.size_bytes)]))
            (property("Used", [format!("{} %", usage.used_percent())]))
            (property("Free", [text::bytes(usage.free_bytes)]))
            @for ((_, heading, _), bytes) in DiskUse::PARTS.into_iter().zip(usage.parts()) { (property(heading, [text::bytes(bytes)])) }
        }
        (parts::table(&["Largest", "Size"], &rows))
    }
}
