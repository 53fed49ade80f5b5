//! Judges clusterd's answers to a case.

use std::fmt;

use crate::answers::Answers;
use crate::differences::Difference;

/// The result of a case.
#[derive(Debug, Default)]
pub struct Outcome {
    pub case: String,
    /// Number of answers that equal Docker's.
    same: usize,
    /// Number of answers that differ as the manual says.
    listed: usize,
    mismatches: Vec<Mismatch>,
    /// Error that has ended the case early.
    pub error: Option<anyhow::Error>,
}

/// An observation with an unexpected answer.
#[derive(Debug)]
struct Mismatch {
    name: String,
    docker: Option<String>,
    listed: Option<Difference>,
    clusterd: Option<String>,
}

impl Outcome {
    pub(crate) fn new(case: &str) -> Self {
        Self {
            case: case.to_owned(),
            ..Self::default()
        }
    }

    /// Counts each observation of either side.
    pub(crate) fn judge(&mut self, docker: &Answers, differences: &[Difference], ours: &Answers) {
        let only_ours = ours.iter().filter(|ours| docker.get(&ours.name).is_none());
        for name in docker.iter().chain(only_ours).map(|answer| &answer.name) {
            let listed = differences
                .iter()
                .find(|difference| difference.answer.name == *name);
            let expected = match listed {
                Some(difference) => Some(difference.answer.value.as_str()),
                None => docker.get(name),
            };
            if ours.get(name) != expected {
                self.mismatches.push(Mismatch {
                    name: name.clone(),
                    docker: docker.get(name).map(str::to_owned),
                    listed: listed.cloned(),
                    clusterd: ours.get(name).map(str::to_owned),
                });
            } else if listed.is_some() {
                self.listed += 1;
            } else {
                self.same += 1;
            }
        }
    }

    pub fn is_wrong(&self) -> bool {
        self.error.is_some() || !self.mismatches.is_empty()
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.is_wrong() { "WRONG" } else { "ok" };
        write!(
            formatter,
            "{verdict:<6}{}: {} same, {} listed, {} wrong",
            self.case,
            self.same,
            self.listed,
            self.mismatches.len()
        )?;
        for mismatch in &self.mismatches {
            let docker = mismatch.docker.as_deref().unwrap_or("(not observed)");
            let clusterd = mismatch.clusterd.as_deref().unwrap_or("(not observed)");
            write!(formatter, "\n      {}/{}", self.case, mismatch.name)?;
            write!(formatter, "\n          Docker:   {docker}")?;
            if let Some(Difference { heading, answer }) = &mismatch.listed {
                write!(
                    formatter,
                    "\n          listed:   {} [{heading}]",
                    answer.value
                )?;
            }
            write!(formatter, "\n          clusterd: {clusterd}")?;
        }
        if let Some(error) = &self.error {
            write!(formatter, "\n      error: {error:#}")?;
        }
        Ok(())
    }
}

/// Returns a line with the totals, and the names of the cases that have failed.
pub fn summary(outcomes: &[Outcome]) -> String {
    let mut same = 0;
    let mut listed = 0;
    let mut wrong = 0;
    let mut failed = Vec::new();
    for outcome in outcomes {
        same += outcome.same;
        listed += outcome.listed;
        wrong += outcome.mismatches.len();
        if outcome.is_wrong() {
            failed.push(outcome.case.as_str());
        }
    }
    let total = same + listed + wrong;
    let counts = format!("{total} observations: {same} same, {listed} listed, {wrong} wrong");
    if failed.is_empty() {
        return counts;
    }
    format!("{counts}. Failed cases: {}", failed.join(" "))
}

#[cfg(test)]
mod tests {
    use anyhow::Result;

    use super::*;
    use crate::differences;

    #[test]
    fn only_dockers_answer_or_the_listed_one_is_right() -> Result<()> {
        let docker = Answers::parse("port: open\nmtu: 1500\n")?;
        let differences = differences::parse("[MTU]\nmtu: 1450\n", &docker)?;
        for (ours, wrong) in [
            ("port: open\nmtu: 1450", vec![]),
            ("port: closed\nmtu: 1450", vec!["port"]),
            ("port: open\nmtu: 1500", vec!["mtu"]),
            ("port: open", vec!["mtu"]),
            ("port: open\nmtu: 1450\nextra: ok", vec!["extra"]),
        ] {
            let mut outcome = Outcome::new("example");
            outcome.judge(&docker, &differences, &Answers::parse(ours)?);
            let names: Vec<&str> = outcome
                .mismatches
                .iter()
                .map(|mismatch| mismatch.name.as_str())
                .collect();
            assert_eq!(names, wrong, "{ours}");
        }
        Ok(())
    }
}
