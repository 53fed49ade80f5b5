//! The answers of a case that differ from Docker's on purpose.
//!
//! Each stands below the heading of its section in the manual's page of differences:
//!
//! ```text
//! [A restart makes a new container]
//! file-outside-volumes: fails
//! ```

use std::fs;

use anyhow::{Context, Result, bail, ensure};

use crate::answers::{Answer, Answers};
use crate::case::{Case, DIFFERENCES};

/// An answer that clusterd must give instead of Docker's.
#[derive(Clone, Debug)]
pub struct Difference {
    /// Heading in the manual.
    pub heading: String,
    pub answer: Answer,
}

/// Returns the differences of a case. Fails for one that Docker's answers don't confirm.
pub fn read(case: &Case, docker: &Answers) -> Result<Vec<Difference>> {
    let path = case.dir.join(DIFFERENCES);
    if !path.exists() {
        return Ok(Vec::new());
    }
    parse(&fs::read_to_string(&path)?, docker).with_context(|| format!("in {}", path.display()))
}

pub fn parse(text: &str, docker: &Answers) -> Result<Vec<Difference>> {
    let mut differences = Vec::new();
    let mut heading = None;
    for line in text.lines().filter(|line| !line.is_empty()) {
        if let Some(rest) = line.strip_prefix('[') {
            heading = rest.strip_suffix(']');
            continue;
        }
        let heading = heading.with_context(|| format!("`{line}` is below no `[HEADING]`"))?;
        let answer = Answer::parse(line)?;
        let Some(recorded) = docker.get(&answer.name) else {
            bail!("there is no observation {}", answer.name);
        };
        ensure!(recorded != answer.value, "`{line}` is Docker's answer too");
        differences.push(Difference {
            heading: heading.to_owned(),
            answer,
        });
    }
    Ok(differences)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{case::ROOT, recording};

    const PAGE: &str = "docs/reference/compose-differences.md";

    #[test]
    fn a_difference_needs_a_heading_and_another_answer_of_docker() -> Result<()> {
        let docker = Answers::parse("mtu: 1500\n")?;
        assert_eq!(parse("[MTU]\nmtu: 1450\n", &docker)?[0].heading, "MTU");
        for text in ["mtu: 1450", "[MTU]\nmtu: 1500", "[MTU]\nother: 1450"] {
            assert!(parse(text, &docker).is_err(), "{text}");
        }
        Ok(())
    }

    #[test]
    fn the_manual_lists_exactly_the_differences_of_the_cases() -> Result<()> {
        let mut observed = BTreeSet::new();
        for case in Case::all()? {
            for difference in read(&case, &recording::read(&case)?)? {
                observed.insert(difference.heading);
            }
        }

        let page = fs::read_to_string(format!("{ROOT}/../../{PAGE}"))?;
        let mut listed = BTreeSet::new();
        for section in page.split("\n### ").skip(1) {
            let heading = section.lines().next().unwrap_or_default();
            for part in ["**Reason.**", "**Workaround.**"] {
                assert!(section.contains(part), "`{heading}` lacks {part}");
            }
            listed.insert(heading.to_owned());
        }

        let unlisted: Vec<_> = observed.difference(&listed).collect();
        assert!(unlisted.is_empty(), "{PAGE} lacks {unlisted:?}");
        let unobserved: Vec<_> = listed.difference(&observed).collect();
        assert!(unobserved.is_empty(), "no case shows {unobserved:?}");
        Ok(())
    }
}
