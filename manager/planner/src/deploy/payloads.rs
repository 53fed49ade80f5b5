//! Finds a stack's secrets and configs, or creates further versions.

use super::Plan;
use crate::lookup;
use crate::refusal::OLD_MANAGER;
use api::content_template::reads_labels;
use api::message;
use api::model::{
    Command, Feature, Meta, Payload, PayloadId, PayloadKey, PayloadKind, PayloadSpec, Route,
    RouteSecret, ServiceSpec, StackService, StackSpec, Templating,
};
use api::state::Op;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the secrets and configs of a service's tasks and routes.
pub(super) fn used_by(service: &StackService) -> BTreeSet<PayloadKey> {
    let of_routes = service.spec.routes.iter().flat_map(Route::secrets);
    let of_tasks = service.payloads.iter().map(|file| file.source.clone());
    of_tasks.chain(of_routes.map(RouteSecret::key)).collect()
}

impl Plan {
    /// Creates the missing payloads and returns the ids of all that services may refer to.
    pub(super) fn payloads(
        &mut self,
        spec: &StackSpec,
        new_id: &mut impl FnMut() -> u128,
    ) -> BTreeMap<PayloadKey, PayloadId> {
        let mut ids = BTreeMap::new();
        let used: BTreeSet<PayloadKey> = spec
            .services
            .values()
            .filter(|service| spec.deploys(&service.spec.name))
            .flat_map(used_by)
            .collect();
        for key in spec
            .external_payloads
            .iter()
            .filter(|key| used.contains(key))
        {
            let newest = self
                .state
                .payloads_named(key)
                .next_back()
                .map(|payload| payload.id);
            match newest {
                Some(id) => drop(ids.insert(key.clone(), id)),
                None => self.no_external(key),
            }
        }
        for wanted in spec
            .payloads
            .iter()
            .filter(|payload| used.contains(&payload.key()))
        {
            let id = self.payload(wanted, PayloadId(new_id()));
            ids.extend(id.map(|id| (wanted.key(), id)));
        }
        ids
    }

    /// Returns the values that a service's nodes need for a payload, if that is a template.
    pub(super) fn templating(&self, id: PayloadId, service: &ServiceSpec) -> Option<Templating> {
        let payload = &self.state.payloads().get(&id)?.spec;
        let mut templating = payload.is_template.then(Templating::default)?;
        if reads_labels(payload.data.as_bytes()) {
            let labels = &mut templating.service_labels;
            labels.clone_from(&service.labels);
            let stack = service.stack.clone();
            labels.extend(stack.map(|stack| ("com.docker.stack.namespace".into(), stack)));
        }
        Some(templating)
    }

    fn no_external(&mut self, key: &PayloadKey) {
        let PayloadKey { kind, name } = key;
        let of_kind = self
            .state
            .payloads()
            .values()
            .filter(|b| b.spec.kind == *kind);
        let names = of_kind.map(|payload| payload.spec.name.as_str());
        let hint = lookup::nearest(name, names).map(|near| format!(", or name {near}"));
        let create = match kind {
            PayloadKind::Secret => Command::secret_create(name),
            PayloadKind::Config => Command::config_create(name),
        };
        self.problems.push(message!(
            "{key} is external and does not exist:";
            "create it with {command}{}", hint.unwrap_or_default() => create
        ));
    }

    fn payload(&mut self, wanted: &PayloadSpec, id: PayloadId) -> Option<PayloadId> {
        let key = wanted.key();
        if wanted.is_template && Feature::TEMPLATES.is_missing_at(self.state.level()) {
            self.problems
                .push(message!("{key}: templates: {OLD_MANAGER}"));
            return None;
        }
        let versions: Vec<_> = self.state.payloads_named(&key).cloned().collect();
        if let Some(other) = versions.iter().find(|b| b.spec.stack != wanted.stack) {
            let owner = other.spec.stack.as_ref().map_or_else(
                || "belongs to no stack".to_owned(),
                |stack| format!("belongs to stack {stack}"),
            );
            self.problems.push(message!(
                "{key} exists already and {owner}: declare it `external: true`, or use another name"
            ));
            return None;
        }
        // An older version with the same content is used again if a task has kept it.
        let same = versions
            .iter()
            .find(|b| b.spec.data == wanted.data && b.spec.is_template == wanted.is_template);
        if let Some(there) = same {
            if there.spec.labels == wanted.labels {
                self.reply.unchanged.push(key.to_string());
            } else if self.push(Op::UpdatePayload {
                id: there.id,
                labels: wanted.labels.clone(),
                at_revision: there.meta.revision,
            }) {
                self.reply.updated.push(key.to_string());
            }
            return Some(there.id);
        }
        let newest = versions.last().map_or(0, |payload| payload.version);
        let op = Op::CreatePayload(Box::new(Payload {
            id,
            meta: Meta::default(),
            version: newest.saturating_add(1),
            spec: wanted.clone(),
        }));
        if !self.push(op) {
            return None;
        }
        if newest == 0 {
            self.reply.created.push(key.to_string());
        } else {
            self.reply.updated.push(key.to_string());
        }
        Some(id)
    }
}

#[cfg(test)]
mod tests;
