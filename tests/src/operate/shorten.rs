//! Reduces the steps of a failed run.

use super::Step;

/// Returns a selection of `steps` for which `fails` is true, as it is for all of them. The last step stays, because the
/// run has failed in it.
pub fn shorten(steps: &[Step], mut fails: impl FnMut(&[Step]) -> bool) -> Vec<Step> {
    let mut steps = steps.to_vec();
    // Each attempt takes minutes, and most failures need one or two steps. So the largest parts are dropped first.
    let mut size = steps.len().saturating_sub(1);
    while size > 0 {
        let mut start = 0;
        while start + 1 < steps.len() {
            let end = (start + size).min(steps.len() - 1);
            let fewer = [&steps[..start], &steps[end..]].concat();
            match fails(&fewer) {
                true => steps = fewer,
                false => start = end,
            }
        }
        size = if size == 1 { 0 } else { size.div_ceil(2) };
    }
    for index in 0..steps.len() {
        if let Step::Overlap(action, fault) = steps[index] {
            let with = |step| [&steps[..index], &[step], &steps[index + 1..]].concat();
            let halves = [Step::Suffer(fault), Step::Act(action)].map(with);
            if let Some(simpler) = halves.into_iter().find(|simpler| fails(simpler)) {
                steps = simpler;
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_needed_steps_and_halves_remain() {
        let read = |text: &str| -> Vec<Step> { text.split(',').flat_map(str::parse).collect() };
        let steps = read("prune, backup db, scale 1, rollback, promote, move db & cut leader");
        let shortened = shorten(&steps, |steps| {
            let text: String = steps.iter().map(Step::to_string).collect();
            text.contains("backup db") && text.contains("cut leader")
        });
        let texts: Vec<_> = shortened.iter().map(Step::to_string).collect();
        assert_eq!(texts, ["backup db", "cut leader"]);
    }
}
