//! A volume with a standby never has writers on two nodes, whatever their services and leases.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::{NodeId, TaskId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    writers: BTreeMap<TaskId, NodeId>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "never two writers"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::DatabaseOpened { node, task, .. } => {
                if let Some((other, on)) = self.writers.iter().find(|(_, on)| *on != node) {
                    return Err(format!(
                        "task {task} writes on node {node} while task {other} writes on node {on}"
                    ));
                }
                self.writers.insert(*task, *node);
            }
            Observation::ContainerEnded { task } => {
                self.writers.remove(task);
            }
            _ => {}
        }
        Ok(())
    }
}
