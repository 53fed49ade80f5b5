//! A container that starts with promoted standbys finds one instant in all parts of all volumes.

use super::{Excused, Invariant};
use crate::observation::Observation;

#[derive(Debug)]
pub struct State;

impl Invariant for State {
    fn name(&self) -> &'static str {
        "never a partial copy"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::DatabaseOpened { node, task, parts }
                if parts.iter().any(|part| *part == 0 || *part != parts[0]) =>
            {
                Err(format!(
                    "task {task} on node {node} starts with parts of the instants {parts:?}"
                ))
            }
            _ => Ok(()),
        }
    }
}
