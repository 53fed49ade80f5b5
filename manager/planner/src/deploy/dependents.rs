//! Restarts of services that a deploy doesn't change, because one that they depend on has changed.

use super::Plan;
use api::model::StackSpec;
use api::state::{Op, State};

impl Plan {
    /// Restarts the services that ask for it when one that they depend on is replaced (Compose `restart: true`). `before` is
    /// the state before the deploy.
    pub(super) fn restart_dependents(&mut self, before: &State, spec: &StackSpec) {
        let revision = |state: &State, name: &str| {
            let service = state.service_by_name(name)?;
            Some(service.template_revision)
        };
        let is_replaced = |state: &State, name: &str| {
            let old = revision(before, name);
            old.is_some() && old != revision(state, name)
        };
        for (name, service) in &spec.services {
            if spec.is_inactive(name) {
                continue;
            }
            let mut on = service.spec.depends_on.iter();
            let is_due = on.any(|on| on.restart && is_replaced(&self.state, &on.service));
            if !is_due || is_replaced(&self.state, name) || revision(before, name).is_none() {
                continue;
            }
            // A rollback runs no job.
            if !service.spec.job || self.reply.restores.is_none() {
                self.restart(name);
            }
        }
    }

    /// Replaces the tasks of a service without a change of its settings.
    pub(super) fn restart(&mut self, name: &str) {
        let Some(there) = self.state.service_by_name(name).cloned() else {
            return;
        };
        let mut restarted = there.spec.clone();
        restarted.template.force += 1;
        let op = Op::UpdateService {
            id: there.id,
            spec: Box::new(restarted),
            vips: there.vips.clone(),
            at_revision: there.meta.revision,
            update: None,
        };
        let text = format!("service {name}");
        if self.change_again(op) && !self.reply.updated.contains(&text) {
            self.reply.unchanged.retain(|other| *other != text);
            self.reply.updated.push(text);
        }
    }

    /// Like [`Self::push`] for the update of a service that the transaction may update already. A second update would be based
    /// on a revision that only exists here.
    fn change_again(&mut self, op: Op) -> bool {
        let Op::UpdateService { id, spec, .. } = &op else {
            return self.push(op);
        };
        let (id, changed) = (*id, spec.clone());
        let before = self.ops.len();
        if !self.push(op) {
            return false;
        }
        let earlier = self.ops[..before].iter_mut().rev().find_map(|op| match op {
            Op::UpdateService { id: of, spec, .. } if *of == id => Some(spec),
            _ => None,
        });
        if let Some(spec) = earlier {
            *spec = changed;
            self.ops.truncate(before);
        }
        true
    }
}
