//! Only users change the specs of services, nodes, networks, secrets and configs, except that a failed update is rolled back.
//! The scheduler removes the services that the removal of their stack or a release has left running.

use super::{Excused, Invariant};
use crate::observation::Observation;
use crate::raft::Origin;
use api::model::{FailureAction, Service, UpdateState, UpdateStatus};
use api::state::Event;

#[derive(Debug, Default)]
pub struct State;

/// Returns true if a service has returned to its previous configuration, as its user has asked for failed updates.
fn is_rollback(old: Option<&Service>, new: Option<&Service>) -> bool {
    let (Some(old), Some(new)) = (old, new) else {
        return false;
    };
    let is_rolling_back = |update: &UpdateStatus| update.state == UpdateState::RollingBack;
    old.spec.update.failure_action == FailureAction::Rollback
        && old.previous.as_deref() == Some(&new.spec)
        && new.update.as_ref().is_some_and(is_rolling_back)
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "only users change specs"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Applied {
            entry,
            outcome: Ok(events),
            state,
            ..
        } = observation
        else {
            return Ok(());
        };
        if entry.origin == Origin::User {
            return Ok(());
        }
        for event in events {
            let changed = match event {
                Event::Service(_, Some(old), None) => {
                    state.removed_stack(old).is_none() && state.leaving(old).is_none()
                }
                Event::Service(_, old, new) => {
                    old.as_ref().map(|s| &s.spec) != new.as_ref().map(|s| &s.spec)
                        && !is_rollback(old.as_deref(), new.as_deref())
                }
                Event::Node(_, old, new) => {
                    old.as_ref().map(|n| &n.spec) != new.as_ref().map(|n| &n.spec)
                }
                Event::Network(_, old, new) => new
                    .as_ref()
                    .is_some_and(|new| old.as_ref().is_none_or(|old| old.spec != new.spec)),
                Event::Payload(_, _, new) => new.is_some(),
                Event::Level(..)
                | Event::Volume(..)
                | Event::Record(..)
                | Event::Actor(_)
                | Event::Work(_) => false,
                Event::Cluster(..) | Event::Stack(..) | Event::Repository(..) => true,
                Event::Task(..) | Event::Template(..) => false,
            };
            if changed {
                return Err(format!(
                    "entry {} by {:?} changes a spec: {event:?}",
                    entry.index, entry.origin
                ));
            }
        }
        Ok(())
    }
}
