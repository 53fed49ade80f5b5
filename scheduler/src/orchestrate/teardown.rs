//! Removal of a stack's services. They stay, without desired tasks, until the stack's last task has ended: so its
//! containers still reach each other by name while they stop.

use crate::view::{ClusterView, TaskView};
use api::model::Service;
use api::state::Op;
use std::collections::BTreeMap;

/// Returns the removals of services whose stack was removed and has no task that may still run. The changes of each have
/// to be committed together: the first one fails if the stack was deployed again in the meantime.
pub(crate) fn finished_stacks(view: &ClusterView<'_>) -> Vec<[Op; 2]> {
    let mut stacks: BTreeMap<&str, (bool, Vec<&Service>)> = BTreeMap::new();
    for service in view.services() {
        let Some(stack) = view.state.removed_stack(service.service) else {
            continue;
        };
        let (runs, services) = stacks.entry(stack).or_default();
        *runs |= service.tasks.iter().any(TaskView::blocks_slot);
        services.push(service.service);
    }
    let finished = stacks.into_values().filter(|(runs, _)| !runs);
    finished
        .flat_map(|(_, services)| services)
        .map(removal)
        .collect()
}

/// Returns the removal of a service, which fails if the service has changed since.
pub(crate) fn removal(service: &Service) -> [Op; 2] {
    let unchanged = Op::UpdateService {
        id: service.id,
        spec: Box::new(service.spec.clone()),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    };
    [unchanged, Op::RemoveService(service.id)]
}
