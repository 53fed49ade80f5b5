//! The file with Docker's answers to a case.
//!
//! Its checksum covers the case's files and the answers. An edit of either makes the recording stale, so only a run against
//! Docker can change what clusterd is compared with.

use std::fs;

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use crate::answers::Answers;
use crate::case::{Case, RECORDING};

/// Returns Docker's answers. Fails if the recording is missing or stale.
pub fn read(case: &Case) -> Result<Answers> {
    let fix = format!("run `make compare FILTER={}`", case.name);
    let text = fs::read_to_string(case.dir.join(RECORDING))
        .with_context(|| format!("{} has no recording: {fix}", case.name))?;
    let (header, body) = text.split_once("\n\n").unwrap_or_default();
    let answers = Answers::parse(body)?;
    ensure!(
        header.ends_with(&checksum(case, &answers)?),
        "{} has changed since Docker's answers were recorded: {fix}",
        case.name
    );
    Ok(answers)
}

/// Records Docker's answers, and returns whether the file has changed.
///
/// A current recording with the same answers keeps its versions, so that a newer Docker alone doesn't change the checkout.
pub fn write(case: &Case, answers: &Answers, versions: &str) -> Result<bool> {
    if read(case).is_ok_and(|recorded| recorded == *answers) {
        return Ok(false);
    }
    let checksum = checksum(case, answers)?;
    let text =
        format!("# Recorded by `make compare` with {versions}\n# Checksum {checksum}\n\n{answers}");
    let path = case.dir.join(RECORDING);
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(true)
}

fn checksum(case: &Case, answers: &Answers) -> Result<String> {
    let mut hash = Sha256::new();
    for path in case.inputs()? {
        let name = path.strip_prefix(&case.dir)?.display();
        let content = fs::read(&path)?;
        hash.update(format!("{name} {}\n", content.len()));
        hash.update(content);
    }
    hash.update(answers.to_string());
    let digits: Vec<String> = hash
        .finalize()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    Ok(digits.concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::{DIFFERENCES, SCRIPT};

    #[test]
    fn an_edit_of_the_case_or_of_an_answer_makes_a_recording_stale() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let case = Case {
            name: "example".to_owned(),
            dir: dir.path().to_owned(),
        };
        let answers = Answers::parse("port: open\n")?;
        assert!(read(&case).is_err());
        assert!(write(&case, &answers, "Docker 1")?);
        assert!(!write(&case, &answers, "Docker 2")?);

        fs::write(case.dir.join(DIFFERENCES), "")?;
        assert_eq!(read(&case)?, answers);

        fs::write(case.dir.join(SCRIPT), "up")?;
        assert!(read(&case).is_err());
        assert!(write(&case, &answers, "Docker 2")?);

        let path = case.dir.join(RECORDING);
        fs::write(&path, fs::read_to_string(&path)?.replace("open", "closed"))?;
        assert!(read(&case).is_err());
        Ok(())
    }

    #[test]
    fn every_case_has_a_current_recording() -> Result<()> {
        for case in Case::all()? {
            read(&case)?;
        }
        Ok(())
    }
}
