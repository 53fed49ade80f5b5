//! Charts over time, as SVG.

use super::text;
use api::proto::{HistoryPoint, ReleaseMark, Requests};
use api::requests::{format_latency, rounded};
use maud::{Markup, html};
use std::fmt::Write;

/// Size of a chart in the units of its paths. The style sheet stretches it.
const WIDTH: i64 = 1000;
const HEIGHT: u64 = 100;
const DAY_MS: i64 = 86_400_000;

/// Time that the charts show.
#[derive(Debug, Clone, Copy)]
pub struct Window<'a> {
    pub end_ms: i64,
    pub span_ms: i64,
    /// Time between two points. A longer gap interrupts the line.
    pub step_ms: i64,
    pub releases: &'a [ReleaseMark],
}

impl Window<'_> {
    fn x(self, at_ms: i64) -> i64 {
        let age_ms = self.end_ms.saturating_sub(at_ms).clamp(0, self.span_ms);
        WIDTH - age_ms * WIDTH / self.span_ms.max(1)
    }
}

/// Name of a line, and its value in a point, unless that wasn't measured.
type Line<P> = (&'static str, fn(&P) -> Option<u64>);

/// The points of several charts, and the function that returns the time of one.
struct Series<'a, P>(&'a [P], fn(&P) -> i64, Window<'a>);

/// Value that a line can't exceed, and its label.
pub type Limit = (u64, String);

/// Returns the charts of processor, memory and network.
pub fn usage(points: &[HistoryPoint], window: Window<'_>, memory_limit: Option<&Limit>) -> Markup {
    let series = Series(points, |point| point.at, window);
    let cpu = series.chart("CPU", &[("", |it| Some(it.milli_cpus))], |milli| {
        format!("{} %", milli as f64 / 10.0)
    });
    let memory = series.chart_with_limit(
        "Memory",
        &[("", |it| (!it.lacks_memory).then_some(it.memory_bytes))],
        text::memory,
        memory_limit,
    );
    let lines: [Line<HistoryPoint>; 2] = [
        ("in ", |it| {
            (!it.lacks_network).then_some(it.received_bytes_per_s)
        }),
        ("out ", |it| {
            (!it.lacks_network).then_some(it.sent_bytes_per_s)
        }),
    ];
    let network = series.chart("Network", &lines, |count| {
        format!("{}/s", text::bytes(count))
    });
    html! { div.charts { (cpu) (memory) (network) } }
}

/// Returns the charts of the rate, the errors and the latency of requests.
pub fn requests(points: &[Requests], window: Window<'_>) -> Markup {
    fn thousandths(requests: &Requests, count: u64) -> Option<u64> {
        Some((requests.per_second(count)? * 1e3).ceil() as u64)
    }
    let series = Series(points, |point| point.at, window);
    let rate = |thousandths| format!("{}/s", rounded(thousandths as f64 / 1e3));
    let all = series.chart("Requests", &[("", |it| thousandths(it, it.count))], rate);
    let errors = series.chart("Errors (5xx)", &[("", |it| Some(it.errors))], |count| {
        count.to_string()
    });
    let lines: [Line<Requests>; 2] = [
        ("median ", |it| it.latency_us(50)),
        ("p95 ", |it| it.latency_us(95)),
    ];
    let latency = series.chart("Latency", &lines, format_latency);
    html! { div.charts { (all) (errors) (latency) } }
}

impl<P> Series<'_, P> {
    fn chart(&self, title: &str, lines: &[Line<P>], unit: fn(u64) -> String) -> Markup {
        self.chart_with_limit(title, lines, unit, None)
    }

    fn chart_with_limit(
        &self,
        title: &str,
        lines: &[Line<P>],
        unit: fn(u64) -> String,
        limit: Option<&Limit>,
    ) -> Markup {
        let Self(points, at, window) = *self;
        let peak = lines
            .iter()
            .flat_map(|(_, value)| points.iter().filter_map(value))
            .max();
        let limit = limit.filter(|(value, _)| *value > 0);
        // Earlier points may be above the present limit.
        let top = limit.map_or(round_up(peak.unwrap_or(0)), |(value, _)| {
            peak.unwrap_or(0).max(*value)
        });
        let label = |(name, value): &Line<P>, point: &P| {
            format!("{name}{}", value(point).map_or("–".into(), unit))
        };
        let slot = (window.step_ms * WIDTH / window.span_ms.max(1)).max(1);
        let start_ms = window.end_ms - window.span_ms;
        let time = |at_ms| {
            text::time(
                at_ms,
                if window.span_ms < DAY_MS {
                    "minute"
                } else {
                    "day"
                },
            )
        };
        html! {
            figure.chart {
                figcaption {
                    span { (title) }
                    @if let (Some(last), Some(_)) = (points.last(), peak) {
                        @for (index, line) in lines.iter().enumerate() { strong class={ "line" (index) } { (label(line, last)) } }
                    } @else { small { "not measured" } }
                }
                div.plot {
                    small { (peak.map_or("–".into(), |_| unit(top))) }
                    @if let Some((_, label)) = limit { small.limit { (label) } }
                    svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label={ (title) ", at most " (peak.map_or("–".into(), unit)) } {
                        path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) } {}
                        @for (index, (_, value)) in lines.iter().enumerate() {
                            @let values = Vec::from_iter(points.iter().filter_map(|point| Some((at(point), value(point)?))));
                            @let (line, area) = paths(&values, window, top);
                            g class={ "line" (index) } { path.area d=(area) {} path.curve d=(line) {} }
                        }
                        @if let Some((value, _)) = limit { path.limit d={ "M0 " (HEIGHT - value.saturating_mul(HEIGHT) / top) "H" (WIDTH) } {} }
                        @for point in points {
                            @let values = Vec::from_iter(lines.iter().map(|line| label(line, point))).join(", ");
                            rect x=(window.x(at(point)) - slot / 2) width=(slot) height=(HEIGHT) data-at=(at(point)) data-text=(values) {}
                        }
                        @for release in window.releases.iter().filter(|it| it.at >= start_ms) {
                            g.release data-at=(release.at) data-text={ "release " (release.number) " of " (release.stack) } {
                                path.target d={ "M" (window.x(release.at)) " -6V" (HEIGHT / 5) } {}
                                path d={ "M" (window.x(release.at)) " -6V" (HEIGHT) } {}
                            }
                        }
                    }
                }
                div.axis { (time(start_ms)) (time(start_ms + window.span_ms / 2)) (time(window.end_ms)) }
            }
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

/// Returns the paths of a line and of the area below it. `values` have their times, and `top` is the value at the upper edge.
fn paths(values: &[(i64, u64)], window: Window<'_>, top: u64) -> (String, String) {
    let (mut line, mut area) = (String::new(), String::new());
    for run in values.chunk_by(|a, b| b.0.saturating_sub(a.0) <= window.step_ms * 2) {
        let mut corners = String::new();
        for (at, value) in run {
            let y = HEIGHT as f64 * (1.0 - *value as f64 / top as f64);
            // Writing to a string can't fail.
            let _ = write!(corners, " {} {y:.1}", window.x(*at));
        }
        // `h0` makes a single point a dot.
        let _ = write!(line, "M{corners}h0");
        let _ = write!(area, "M{corners}V{HEIGHT}H{}Z", window.x(run[0].0));
    }
    (line, area)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window<'_> = Window {
        end_ms: 100_000,
        span_ms: 100_000,
        step_ms: 10_000,
        releases: &[],
    };

    #[test]
    fn a_time_without_measurements_is_a_gap() {
        let (line, _) = paths(&[(0, 0), (10_000, 5), (90_000, 10)], WINDOW, 10);
        assert_eq!(line, "M 0 100.0 100 50.0h0M 900 0.0h0");
    }

    #[test]
    fn extreme_values_stay_inside_the_chart() {
        assert_eq!([0, 10, 11, 4_999].map(round_up), [10, 10, 20, 5_000]);
        let point = |at, milli_cpus| HistoryPoint {
            at,
            milli_cpus,
            ..HistoryPoint::default()
        };
        let html = usage(
            &[point(i64::MIN, 0), point(i64::MAX, u64::MAX)],
            WINDOW,
            None,
        )
        .into_string();
        assert!(
            html.contains("M 0 100.0h0M 1000 0.0h0") && !html.contains("NaN"),
            "{html}"
        );
    }

    #[test]
    fn the_scale_of_memory_includes_the_limit_and_the_peak() {
        let shown = |memory_bytes, limit| {
            let point = HistoryPoint {
                memory_bytes,
                ..HistoryPoint::default()
            };
            usage(&[point], WINDOW, Some(&(limit, String::new()))).into_string()
        };
        let below = shown(16, 64);
        assert!(
            below.contains(r#"limit" d="M0 0H"#) && below.contains("M 0 75.0"),
            "{below}"
        );
        assert!(shown(128, 64).contains(r#"limit" d="M0 50H"#));
        assert!(!shown(0, 0).contains("limit"));
    }

    #[test]
    fn a_missing_value_is_no_zero_and_a_release_has_a_mark() {
        let point = HistoryPoint {
            lacks_memory: true,
            lacks_network: true,
            ..HistoryPoint::default()
        };
        let releases = &[ReleaseMark {
            at: 50_000,
            stack: "shop".into(),
            number: 2,
        }];
        let page = usage(&[point], Window { releases, ..WINDOW }, None).into_string();
        assert!(!page.contains("0 B"), "{page}");
        assert_eq!(page.matches("not measured").count(), 2);
        assert_eq!(page.matches("release 2 of shop").count(), 3);
    }
}
