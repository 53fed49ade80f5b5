//! Writes version 0.0.4 of Prometheus's text format.

use api::model::Timestamp;
use std::time::Duration;

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Value of a sample.
pub trait Value {
    /// Returns the number in its base unit, or `None` to leave the sample out.
    fn number(self) -> Option<f64>;
}

macro_rules! values {
    ($($kind:ty => $number:expr,)+) => {$(
        impl Value for $kind {
            fn number(self) -> Option<f64> {
                let number: fn(Self) -> f64 = $number;
                Some(number(self))
            }
        }
    )+};
}

values! {
    bool => f64::from,
    u32 => f64::from,
    u64 => |count| count as f64,
    usize => |count| count as f64,
    Duration => |time| time.as_nanos() as f64 / 1e9,
    Timestamp => |at| at.0 as f64 / 1e3,
}

impl<T: Value> Value for Option<T> {
    fn number(self) -> Option<f64> {
        self?.number()
    }
}

/// Durations that were counted in buckets.
pub struct Histogram<'a> {
    pub bounds_ms: &'a [u64],
    /// Not cumulative, and with one more bucket for the rest.
    pub counts: &'a [u64],
    pub sum: Duration,
}

/// The body of a response.
#[derive(Default)]
pub struct Text(String);

impl Text {
    /// Returns a writer of metrics that have one sample for each row.
    pub fn table<'a, R, const N: usize>(
        &'a mut self,
        labels: [&str; N],
        rows: impl IntoIterator<Item = ([impl AsRef<str>; N], R)>,
    ) -> Table<'a, R> {
        let rows = rows.into_iter().map(|(values, row)| {
            let pairs = labels.iter().zip(&values);
            let pairs =
                pairs.map(|(label, value)| format!("{label}=\"{}\"", escape(value.as_ref())));
            (pairs.collect::<Vec<_>>().join(","), row)
        });
        Table {
            text: &mut self.0,
            rows: rows.collect(),
        }
    }

    /// Returns a writer of metrics that have one sample without labels.
    pub fn single<R>(&mut self, row: R) -> Table<'_, R> {
        Table {
            text: &mut self.0,
            rows: vec![(String::new(), row)],
        }
    }

    pub fn finish(self) -> String {
        self.0
    }
}

/// Objects with their labels. A metric without samples is left out.
pub struct Table<'a, R> {
    text: &'a mut String,
    rows: Vec<(String, R)>,
}

impl<R> Table<'_, R> {
    pub fn gauge<V: Value>(
        &mut self,
        name: &str,
        help: &str,
        value: impl Fn(&R) -> V,
    ) -> &mut Self {
        debug_assert!(!name.ends_with("_total"));
        self.family("gauge", name, help, |text, labels, row| {
            sample(text, name, labels, value(row));
        })
    }

    pub fn counter<V: Value>(
        &mut self,
        name: &str,
        help: &str,
        value: impl Fn(&R) -> V,
    ) -> &mut Self {
        debug_assert!(name.ends_with("_total"));
        self.family("counter", name, help, |text, labels, row| {
            sample(text, name, labels, value(row));
        })
    }

    pub fn histogram(
        &mut self,
        name: &str,
        help: &str,
        value: impl Fn(&R) -> Histogram<'_>,
    ) -> &mut Self {
        let [bucket, sum, count] = ["bucket", "sum", "count"].map(|part| format!("{name}_{part}"));
        self.family("histogram", name, help, |text, labels, row| {
            let histogram = value(row);
            let bounds = histogram.bounds_ms.iter();
            let bounds = bounds.map(|ms| (*ms as f64 / 1e3).to_string());
            let separator = if labels.is_empty() { "" } else { "," };
            let mut total = 0_u64;
            for (bound, more) in bounds.chain(["+Inf".into()]).zip(histogram.counts) {
                total += more;
                sample(
                    text,
                    &bucket,
                    &format!("{labels}{separator}le=\"{bound}\""),
                    total,
                );
            }
            sample(text, &sum, labels, histogram.sum);
            sample(text, &count, labels, total);
        })
    }

    fn family(
        &mut self,
        kind: &str,
        name: &str,
        help: &str,
        write: impl Fn(&mut String, &str, &R),
    ) -> &mut Self {
        let start = self.text.len();
        self.text
            .push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        let head_end = self.text.len();
        for (labels, row) in &self.rows {
            write(self.text, labels, row);
        }
        if self.text.len() == head_end {
            self.text.truncate(start);
        }
        self
    }
}

fn sample(text: &mut String, name: &str, labels: &str, value: impl Value) {
    let Some(number) = value.number() else { return };
    text.push_str(&match labels {
        "" => format!("{name} {number}\n"),
        _ => format!("{name}{{{labels}}} {number}\n"),
    });
}

fn escape(value: &str) -> String {
    let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
    quoted.replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_absent_values_leave_nothing() {
        let mut text = Text::default();
        let rows = [(["a\"} 1\nb\\", "ü"], Some(3_u64)), (["", ""], None)];
        text.table(["x", "y"], rows)
            .counter("some_total", "Some.", |row| *row)
            .gauge("none", "None.", |_| None::<bool>);
        text.single(Timestamp(1_500)).gauge("at", "At.", |at| *at);
        assert_eq!(
            text.finish(),
            "# HELP some_total Some.\n# TYPE some_total counter\nsome_total{x=\"a\\\"} 1\\nb\\\\\",y=\"ü\"} 3\n\
             # HELP at At.\n# TYPE at gauge\nat 1.5\n"
        );
    }

    #[test]
    fn buckets_are_cumulative_and_in_seconds() {
        let mut text = Text::default();
        text.table(["x"], [(["a"], [1, 0, 2])])
            .histogram("t", "T.", |counts| Histogram {
                bounds_ms: &[5, 1_000],
                counts,
                sum: Duration::from_millis(7_250),
            });
        assert_eq!(
            text.finish(),
            "# HELP t T.\n# TYPE t histogram\nt_bucket{x=\"a\",le=\"0.005\"} 1\nt_bucket{x=\"a\",le=\"1\"} 1\n\
             t_bucket{x=\"a\",le=\"+Inf\"} 3\nt_sum{x=\"a\"} 7.25\nt_count{x=\"a\"} 3\n"
        );
    }
}
