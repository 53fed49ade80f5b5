//! Findings about wrong clocks.

use super::{Survey, subject};
use crate::dispatch::skew::APART_MS;
use api::findings::cures;
use api::model::{Finding, FindingKind, Subject};
use jiff::SignedDuration;

/// Compares each clock with the median, because the examiner's own may be the wrong one.
pub(super) fn of_cluster(survey: &Survey) -> Vec<Finding> {
    let known = survey.each();
    let known = known.filter_map(|(node, seen)| Some((seen.clock_ahead_ms?, node)));
    let mut clocks: Vec<_> = known.collect();
    clocks.sort_by_key(|(ahead, node)| (*ahead, node.id));
    let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2];
    let middle = middle.into_iter().filter_map(|index| clocks.get(index));
    let Some((median, reference)) = middle.min_by_key(|(ahead, _)| ahead.unsigned_abs()) else {
        return Vec::new();
    };
    let reference = &reference.description.hostname;
    let wrong = clocks.iter().filter_map(|(ahead, node)| {
        of_clock(&subject(node), ahead.saturating_sub(*median), reference)
    });
    wrong.collect()
}

/// Returns the finding for a clock that is `ahead_ms` ahead of that of the node `reference`.
#[must_use]
pub fn of_clock(object: &Subject, ahead_ms: i64, reference: &str) -> Option<Finding> {
    let apart = ahead_ms.saturating_abs();
    if apart <= APART_MS {
        return None;
    }
    let (severity, effect) = cures::clock_effect(ahead_ms);
    let apart = SignedDuration::from_secs(apart.saturating_add(500) / 1_000);
    let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
    let cause = format!("its clock is {apart:#} {direction} that of {reference}, so {effect}");
    Some(object.finding(
        severity,
        FindingKind::Clock,
        cause,
        cures::set_clock(&object.name),
    ))
}
