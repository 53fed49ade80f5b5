//! The result of a cell.

use std::fmt;
use std::time::Duration;

use anyhow::Result;

use crate::cell::Cell;
use crate::visitors::Reads;

/// A condition for a right cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The cell could be prepared and run.
    Setup,
    /// `deploy` fails for a bad change, and succeeds for a good one.
    Exit,
    /// The right version serves the home page.
    Site,
    /// Each service runs the right version.
    Versions,
    /// No row is lost, and the site accepts a new one.
    Rows,
    /// `status` and the history agree with the result.
    Status,
    /// A failed `deploy` shows the cause.
    Cause,
}

pub struct Failure {
    pub check: Check,
    reason: String,
}

/// The result of a cell. It is displayed with the reason of each failed check.
pub struct Outcome {
    pub cell: Cell,
    pub(crate) failures: Vec<Failure>,
    pub(crate) deploy_time: Duration,
    /// Absent without visitors.
    pub(crate) reads: Option<Reads>,
}

impl Outcome {
    pub(crate) fn new(cell: &Cell) -> Self {
        Self {
            cell: cell.clone(),
            failures: Vec::new(),
            deploy_time: Duration::ZERO,
            reads: None,
        }
    }

    pub(crate) fn record(&mut self, check: Check, result: Result<()>) {
        if let Err(error) = result {
            self.failures.push(Failure {
                check,
                reason: format!("{error:#}"),
            });
        }
    }

    pub(crate) fn has_failed(&self, check: Check) -> bool {
        self.failures.iter().any(|failure| failure.check == check)
    }

    /// Returns whether a check has failed.
    pub fn is_wrong(&self) -> bool {
        !self.failures.is_empty()
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.cell.is_undetectable() {
            return write!(formatter, "port   {:38}not run", self.cell);
        }
        let verdict = if self.is_wrong() { "WRONG" } else { "right" };
        write!(
            formatter,
            "{verdict}  {:38}deploy {} s",
            self.cell,
            self.deploy_time.as_secs()
        )?;
        if let Some(reads) = &self.reads {
            write!(
                formatter,
                ", down {:.1} s, {} requests failed",
                reads.downtime.as_secs_f64(),
                reads.failed
            )?;
        }
        for failure in &self.failures {
            write!(
                formatter,
                "\n         {:?}: {}",
                failure.check, failure.reason
            )?;
        }
        Ok(())
    }
}
