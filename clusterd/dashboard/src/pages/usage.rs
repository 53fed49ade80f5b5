//! The charts of a service or a node.

use super::{Address, Page};
use crate::session::Session;
use crate::view::chart::{self, Window};
use crate::view::parts::{self, Tone};
use crate::view::text;
use api::proto::HistoryRequest;
use maud::{Markup, html};
use tonic::Status;

/// Spans to choose from, in seconds. The first is the default.
const SPANS: [(&str, u32); 4] = [("15m", 900), ("1h", 3_600), ("1d", 86_400), ("7d", 604_800)];
const POINTS_MAX: u32 = 120;

pub(super) async fn detail(session: &Session, address: &Address) -> Result<Markup, Status> {
    let chosen = SPANS
        .into_iter()
        .find(|(name, _)| *name == address.query.get("span"));
    let (span, span_s) = chosen.unwrap_or(SPANS[0]);
    let mut request = HistoryRequest {
        span_s,
        points_max: POINTS_MAX,
        ..HistoryRequest::default()
    };
    match address.page {
        Page::Node => request.node = address.name().to_owned(),
        _ => request.service = address.name().to_owned(),
    }
    let history = session.read().get_history(request).await?.into_inner();
    let points = history
        .series
        .first()
        .map_or(&[][..], |series| &series.points);
    let window = Window {
        end_ms: rpc::now().0,
        span_ms: i64::from(span_s) * 1000,
        step_ms: i64::from(history.step_s) * 1000,
    };
    Ok(html! {
        section.card id="usage" {
            header {
                h2 { "Usage" }
                nav.spans aria-label="Time span" {
                    @for (name, _) in SPANS {
                        a href={ (address.url_with("span", name)) "#detail" } aria-current=[(name == span).then_some("true")] { (name) }
                    }
                }
            }
            @if !history.missing.is_empty() {
                (parts::notice(Tone::Warn, &format!("The charts lack the data of {}.", history.missing.join(", "))))
            }
            @if points.is_empty() { (parts::empty("No measurements in this time", "")) } @else { (chart::all(points, window)) }
        }
        @if let Some(series) = history.series.first().filter(|series| !series.disks.is_empty()) {
            @let rows = html! {
                @for disk in &series.disks {
                    tr { td { (disk.path) } td { (text::bytes(disk.size_bytes)) } td { (text::bytes(disk.free_bytes)) } }
                }
            };
            (parts::card("disks", "Disks", &parts::table(&["Mounted at", "Size", "Free"], &rows)))
        }
    })
}
