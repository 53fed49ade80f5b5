//! Charts of the use of resources, as SVG.

use super::text;
use api::proto::HistoryPoint;
use maud::{Markup, html};
use std::fmt::Write;

/// Size of a chart in the units of its paths. The style sheet stretches it.
const WIDTH: i64 = 1000;
const HEIGHT: u64 = 100;

/// Time that the charts show.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    pub end_ms: i64,
    pub span_ms: i64,
    /// Time between two points. A longer gap interrupts the line.
    pub step_ms: i64,
}

impl Window {
    fn x(self, at_ms: i64) -> i64 {
        let age_ms = self.end_ms.saturating_sub(at_ms).clamp(0, self.span_ms);
        WIDTH - age_ms * WIDTH / self.span_ms.max(1)
    }
}

/// Name of a line, and its value in a point.
type Line = (&'static str, fn(&HistoryPoint) -> u64);

/// Returns the charts of processor, memory and network.
pub fn all(points: &[HistoryPoint], window: Window) -> Markup {
    let cpu: [Line; 1] = [("", |point| point.milli_cpus)];
    let memory: [Line; 1] = [("", |point| point.memory_bytes)];
    let network: [Line; 2] = [
        ("in ", |point| point.received_bytes_per_s),
        ("out ", |point| point.sent_bytes_per_s),
    ];
    html! {
        div.charts {
            (chart("CPU", points, window, &cpu, |milli| format!("{} %", milli as f64 / 10.0)))
            (chart("Memory", points, window, &memory, text::bytes))
            (chart("Network", points, window, &network, |count| format!("{}/s", text::bytes(count))))
        }
    }
}

fn chart(
    title: &str,
    points: &[HistoryPoint],
    window: Window,
    lines: &[Line],
    unit: fn(u64) -> String,
) -> Markup {
    let values = lines.iter().flat_map(|(_, value)| points.iter().map(value));
    let peak = values.max().unwrap_or(0);
    let top = round_up(peak);
    let label =
        |(name, value): &Line, point: &HistoryPoint| format!("{name}{}", unit(value(point)));
    let slot = (window.step_ms * WIDTH / window.span_ms.max(1)).max(1);
    html! {
        figure.chart {
            figcaption {
                span { (title) }
                @if let Some(last) = points.last() {
                    @for (index, line) in lines.iter().enumerate() { strong class={ "line" (index) } { (label(line, last)) } }
                }
            }
            div.plot {
                small { (unit(top)) }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label={ (title) ", at most " (unit(peak)) } {
                    path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) } {}
                    @for (index, (_, value)) in lines.iter().enumerate() {
                        @let (line, area) = paths(points, window, *value, top);
                        g class={ "line" (index) } { path.area d=(area) {} path.curve d=(line) {} }
                    }
                    @for point in points {
                        rect x=(window.x(point.at) - slot / 2) width=(slot) height=(HEIGHT) data-at=(point.at) {
                            title { (lines.iter().map(|line| label(line, point)).collect::<Vec<_>>().join(", ")) }
                        }
                    }
                }
            }
            div.axis { (text::ago(window.end_ms - window.span_ms)) span { "now" } }
        }
    }
}

/// Returns the next of 10, 20, 50, 100, … that is not below the value.
fn round_up(value: u64) -> u64 {
    let steps = (1..19).flat_map(|power| [1, 2, 5].map(|digit| digit * 10u64.pow(power)));
    steps
        .into_iter()
        .find(|step| *step >= value)
        .unwrap_or(u64::MAX)
}

/// Returns the paths of a line and of the area below it. `top` is the value at the upper edge.
fn paths(
    points: &[HistoryPoint],
    window: Window,
    value: fn(&HistoryPoint) -> u64,
    top: u64,
) -> (String, String) {
    let (mut line, mut area) = (String::new(), String::new());
    for run in points.chunk_by(|a, b| b.at.saturating_sub(a.at) <= window.step_ms * 2) {
        let mut corners = String::new();
        for point in run {
            let y = HEIGHT as f64 * (1.0 - value(point) as f64 / top as f64);
            // Writing to a string can't fail.
            let _ = write!(corners, " {} {y:.1}", window.x(point.at));
        }
        // `h0` makes a single point a dot.
        let _ = write!(line, "M{corners}h0");
        let _ = write!(area, "M{corners}V{HEIGHT}H{}Z", window.x(run[0].at));
    }
    (line, area)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window {
        end_ms: 100_000,
        span_ms: 100_000,
        step_ms: 10_000,
    };

    fn point(at: i64, milli_cpus: u64) -> HistoryPoint {
        HistoryPoint {
            at,
            milli_cpus,
            ..HistoryPoint::default()
        }
    }

    #[test]
    fn a_time_without_measurements_is_a_gap() {
        let points = [point(0, 0), point(10_000, 50), point(100_000, 100)];
        let (line, _) = paths(&points, WINDOW, |point| point.milli_cpus, 100);
        assert_eq!(line, "M 0 100.0 100 50.0h0M 1000 0.0h0");
    }

    #[test]
    fn extreme_values_stay_inside_the_chart() {
        assert_eq!([0, 10, 11, 4_999].map(round_up), [10, 10, 20, 5_000]);
        let html = all(&[point(i64::MIN, 0), point(i64::MAX, u64::MAX)], WINDOW).into_string();
        assert!(
            html.contains("M 0 100.0h0M 1000 0.0h0") && !html.contains("NaN"),
            "{html}"
        );
    }
}
