//! The answers of one run of a case, as lines `NAME: VALUE`.

use std::fmt;

use anyhow::{Context, Result, ensure};

/// The result of one observation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub name: String,
    pub value: String,
}

impl Answer {
    pub fn parse(line: &str) -> Result<Self> {
        let (name, value) = line
            .split_once(": ")
            .with_context(|| format!("`{line}` doesn't have the form `NAME: VALUE`"))?;
        Ok(Self {
            name: name.to_owned(),
            value: value.trim().to_owned(),
        })
    }
}

/// Answers with distinct names, in the order of the script.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers(Vec<Answer>);

impl Answers {
    pub fn parse(text: &str) -> Result<Self> {
        let mut answers = Self::default();
        for line in text.lines() {
            let answer = Answer::parse(line)?;
            ensure!(
                answers.get(&answer.name).is_none(),
                "two observations have the name {}",
                answer.name
            );
            answers.0.push(answer);
        }
        Ok(answers)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter()
            .find(|answer| answer.name == name)
            .map(|answer| answer.value.as_str())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Answer> {
        self.0.iter()
    }
}

impl fmt::Display for Answers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Answer { name, value } in self.iter() {
            writeln!(formatter, "{name}: {value}")?;
        }
        Ok(())
    }
}
