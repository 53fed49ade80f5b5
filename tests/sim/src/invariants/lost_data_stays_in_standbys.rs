//! Once the cluster knows that a volume's files have vanished, no round overwrites a standby of them, unless one was promoted.

use super::{Excused, Invariant};
use crate::observation::Observation;
use crate::standby::switched;
use api::model::{CopyId, CopyState};
use api::state::Event;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct State {
    /// Identity of the lost copy of each volume.
    lost: BTreeMap<String, CopyId>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "the last copy of lost data stays"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::StandbyOverwritten { volume, source }
                if self.lost.get(*volume) == Some(source) =>
            {
                return Err(format!(
                    "a round overwrites a standby with the lost data of volume {volume}"
                ));
            }
            Observation::Applied {
                outcome: Ok(events),
                ..
            } if first => {
                for event in events.iter() {
                    let Event::Volume(_, old, Some(new)) = event else {
                        continue;
                    };
                    let missing = new.copies.iter().find(|it| it.state == CopyState::Missing);
                    if switched(old.as_deref(), new).is_some() {
                        self.lost.remove(&new.name);
                    } else if let Some(id) = missing.and_then(|it| it.id) {
                        self.lost.insert(new.name.clone(), id);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}
