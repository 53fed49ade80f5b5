//! Measured values, printed as JSON lines and as a table.

use anyhow::Result;
use serde::Serialize;

/// A measured value of one system.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Figure {
    /// Name of the measurement.
    pub row: String,
    /// `ours`, `earlier` or `swarm`.
    pub system: String,
    /// Median of the runs.
    pub value: f64,
    /// `s`, `ms`, `MiB`, `Gbit/s`, `%`, `/s`, `B/B`, `MB`, or the things that are counted, such as `tasks`.
    pub unit: &'static str,
    /// Value of each run.
    pub runs: Vec<f64>,
}

impl Figure {
    /// Creates a figure from the values of all runs, or returns `None` without runs.
    #[must_use]
    pub fn of(row: &str, system: &str, unit: &'static str, runs: &[f64]) -> Option<Self> {
        let round = |v: f64| (v * 1000.0).round() / 1000.0;
        Some(Self {
            row: row.to_owned(),
            system: system.to_owned(),
            value: round(median(runs)?),
            unit,
            runs: runs.iter().copied().map(round).collect(),
        })
    }

    /// Returns the worst run, if there are several.
    #[must_use]
    pub fn worst(&self) -> Option<f64> {
        let runs = self.runs.iter().copied();
        let worst = if is_higher_better(self.unit) {
            runs.min_by(f64::total_cmp)
        } else {
            runs.max_by(f64::total_cmp)
        };
        worst.filter(|_| self.runs.len() > 1)
    }

    /// Returns the factor by which this figure is better than `other`. Below 1, it is worse.
    fn better_than(&self, other: &Self) -> f64 {
        let (better, worse) = if is_higher_better(self.unit) {
            (self.value, other.value)
        } else {
            (other.value, self.value)
        };
        if better == worse {
            return 1.0;
        }
        (better / worse * 100.0).round() / 100.0
    }

    /// Prints the figure as a JSON line. Called as soon as a figure is measured, so that an interrupted benchmark
    /// shows the figures that it has.
    pub fn print(&self) -> Result<()> {
        println!("{}", serde_json::to_string(self)?);
        Ok(())
    }
}

/// Returns whether higher values are better for a unit.
fn is_higher_better(unit: &str) -> bool {
    matches!(unit, "Gbit/s" | "%" | "/s")
}

/// Returns the median. For an even number of values, it is the mean of the two in the middle.
#[must_use]
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let high = *sorted.get(sorted.len() / 2)?;
    Some(if sorted.len() % 2 == 1 {
        high
    } else {
        f64::midpoint(sorted[sorted.len() / 2 - 1], high)
    })
}

/// Comparison of both systems in one measurement.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Ratio {
    /// Name of the measurement.
    pub row: String,
    /// Value of this project.
    pub ours: f64,
    /// Value of Docker Swarm.
    pub swarm: f64,
    /// Unit of both values.
    pub unit: &'static str,
    /// Factor by which this project is better. Below 1, it is worse.
    pub better: f64,
}

/// Compares the measurements that both systems have.
#[must_use]
pub fn ratios(figures: &[Figure]) -> Vec<Ratio> {
    let of = |row: &str, system: &str| figures.iter().find(|f| f.row == row && f.system == system);
    let mut ratios = Vec::new();
    for ours in figures.iter().filter(|f| f.system == "ours") {
        let Some(swarm) = of(&ours.row, "swarm") else {
            continue;
        };
        ratios.push(Ratio {
            row: ours.row.clone(),
            ours: ours.value,
            swarm: swarm.value,
            unit: ours.unit,
            better: ours.better_than(swarm),
        });
    }
    ratios
}

/// Formats all figures as a table for people.
#[must_use]
pub fn table(figures: &[Figure]) -> String {
    let mut rows: Vec<&str> = Vec::new();
    for figure in figures {
        if !rows.contains(&figure.row.as_str()) {
            rows.push(&figure.row);
        }
    }
    let has = |peer: &&str| figures.iter().any(|f| f.system == *peer);
    let peers: Vec<&str> = ["swarm", "earlier", "same-build"]
        .into_iter()
        .filter(has)
        .collect();
    let mut out = format!("{:<34} {:>8} {:>12} {:>12}", "", "", "ours", "at worst");
    for peer in &peers {
        out += &format!(" {peer:>12} {:>10}", "better by");
    }
    let cell = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |v| v.to_string());
    for row in rows {
        let of = |system: &str| figures.iter().find(|f| f.row == row && f.system == system);
        let unit = figures.iter().find(|f| f.row == row).map_or("", |f| f.unit);
        let ours = of("ours");
        let (value, worst) = (ours.map(|f| f.value), ours.and_then(Figure::worst));
        let (value, worst) = (cell(value), cell(worst));
        out += &format!("\n{row:<34} {unit:>8} {value:>12} {worst:>12}");
        for peer in peers.iter().map(|peer| of(peer)) {
            let better = ours.zip(peer).map(|(ours, peer)| ours.better_than(peer));
            let (value, better) = (cell(peer.map(|f| f.value)), cell(better));
            out += &format!(" {value:>12} {better:>10}");
        }
    }
    out + "\n"
}

/// Returns the 99th percentile.
#[must_use]
pub fn p99(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let rank = (sorted.len() * 99).div_ceil(100).max(1);
    sorted.get(rank - 1).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_number_of_values_is_their_middle() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
    }

    #[test]
    fn less_time_and_more_throughput_are_better() {
        let figure = |row: &str, system: &str, unit, value| {
            Figure::of(row, system, unit, &[value]).expect("a figure")
        };
        let figures = [
            figure("deploy", "ours", "s", 2.0),
            figure("deploy", "swarm", "s", 10.0),
            figure("tcp", "ours", "Gbit/s", 12.0),
            figure("tcp", "swarm", "Gbit/s", 8.0),
            figure("single", "ours", "s", 1.0),
            figure("deploy", "earlier", "s", 1.5),
        ];
        let better: Vec<(String, f64)> = ratios(&figures)
            .into_iter()
            .map(|r| (r.row, r.better))
            .collect();
        assert_eq!(
            better,
            [("deploy".to_owned(), 5.0), ("tcp".to_owned(), 1.5)]
        );
        let table = table(&figures);
        let cells = |line| table.lines().nth(line).expect("a line").split_whitespace();
        assert!(
            cells(1).eq("deploy s 2 - 10 5 1.5 0.75".split(' ')),
            "{table}"
        );
        assert!(cells(3).eq("single s 1 - - - - -".split(' ')), "{table}");
        let worst = |unit, runs: &[f64]| Figure::of("kills", "ours", unit, runs)?.worst();
        assert_eq!(worst("s", &[0.7, 1.2, 0.8]), Some(1.2));
        assert_eq!(worst("/s", &[700.0, 600.0]), Some(600.0));
        assert_eq!(worst("s", &[0.7]), None);
    }
}
