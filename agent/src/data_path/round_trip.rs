//! The round trip to one peer, from the times in the probes of both directions. Pure.

use super::packet::Times;
use api::model::FAR_MS;
use std::collections::VecDeque;

/// Number of the samples whose shortest counts. A busy network delays several probes in a row, and must not make a node seem far.
const SAMPLES: usize = 15;
/// Number of samples from which there is a first report.
const SAMPLES_MIN: usize = 5;
/// Longer samples come from the clock of an earlier daemon.
const SAMPLE_MS_MAX: u32 = 10_000;

/// The measurements of one peer. All times are milliseconds, and the clocks may wrap around.
#[derive(Debug, Clone, Default)]
pub struct Measurement {
    last: Option<Arrival>,
    samples: VecDeque<u32>,
    /// The reported round trip; 0 while the peer is near.
    reported_ms: u32,
}

#[derive(Debug, Clone, Copy)]
struct Arrival {
    times: Times,
    at: u32,
}

impl Measurement {
    /// Returns the times for the next probe to the peer.
    pub fn times(&self, now: u32) -> Times {
        Times {
            sent: now,
            echo: self.last.map_or(0, |last| last.times.sent),
            held: self.last.map_or(0, |last| now.wrapping_sub(last.at)),
        }
    }

    /// Records the times of a probe from the peer.
    pub fn received(&mut self, times: Times, now: u32) {
        self.last = Some(Arrival { times, at: now });
        // Each side rounds its times down, so a sample can be just below zero.
        let sample = now.wrapping_sub(times.echo).saturating_sub(times.held);
        if times.echo == 0 || sample > SAMPLE_MS_MAX {
            return;
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
        if self.samples.len() >= SAMPLES_MIN {
            let shortest = self.samples.iter().copied().min().unwrap_or_default();
            self.reported_ms = next_report(self.reported_ms, shortest);
        }
    }

    pub fn reported_ms(&self) -> u32 {
        self.reported_ms
    }

    /// Returns the time for which the peer had received no probe from this node when it sent its last one.
    pub fn unanswered_ms(&self) -> u32 {
        let echoed = self.last.filter(|last| last.times.echo != 0);
        echoed.map_or(0, |last| last.times.held)
    }
}

/// Returns the value to report. It stays while the measurement is within a third of it.
fn next_report(reported_ms: u32, measured_ms: u32) -> u32 {
    if measured_ms.abs_diff(reported_ms) <= reported_ms / 3 {
        return reported_ms;
    }
    if measured_ms < FAR_MS {
        return 0;
    }
    let step = if measured_ms < 50 { 5 } else { 10 };
    (measured_ms + step / 2) / step * step
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Exchanges a probe in each direction for each delay, and returns the first node's reports. The clocks differ, and one wraps.
    fn reports(one_way_delays: &[u32]) -> Vec<u32> {
        let mut here = Measurement::default();
        let mut there = Measurement::default();
        let mut now = 1_u32;
        let offset = u32::MAX - 3_000;
        let mut reports = Vec::new();
        for delay in one_way_delays {
            there.received(here.times(now), (now + delay).wrapping_add(offset));
            now += 700;
            here.received(there.times(now.wrapping_add(offset)), now + delay);
            now += 1_300;
            reports.push(here.reported_ms());
        }
        reports
    }

    #[test]
    fn a_distance_is_reported_after_five_samples_and_jitter_does_not_change_it() {
        assert_eq!(
            reports(&[51, 50, 55, 58, 52, 60, 44, 61]),
            [0, 0, 0, 0, 100, 100, 100, 100]
        );
    }

    #[test]
    fn a_busy_neighbour_stays_near_and_one_that_has_moved_back_is_near_at_once() {
        assert_eq!(reports(&[0, 40, 90, 30, 20, 1, 50]), [0; 7]);
        assert_eq!(reports(&[50, 50, 50, 50, 50, 0])[4..], [100, 0]);
    }

    #[test]
    fn a_near_peer_becomes_far_only_if_all_its_recent_probes_are_late() {
        let mut delays = vec![0, 0];
        delays.extend([20; 20]);
        let reports = reports(&delays);
        assert_eq!(reports[..15], [0; 15]);
        assert_eq!(reports.last(), Some(&40));
    }

    #[test]
    fn a_round_trip_near_the_limit_does_not_flap() {
        assert_eq!(next_report(0, 9), 0);
        assert_eq!(next_report(0, 10), 10);
        assert_eq!(next_report(10, 8), 10);
        assert_eq!(next_report(10, 6), 0);
    }

    #[test]
    fn an_earlier_release_is_never_far() {
        let mut measurement = Measurement::default();
        for now in 1..20 {
            measurement.received(Times::default(), now * 100);
        }
        assert_eq!(measurement.reported_ms(), 0);
        assert_eq!(measurement.unanswered_ms(), 0);
    }
}
