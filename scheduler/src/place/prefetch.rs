//! Decides whether a node has to fetch the image and project files of a successor before the old task stops.

use super::resources::Amounts;
use crate::view::ServiceTasks;
use api::model::{LEVEL_0_2, Node, PullPolicy, TaskState, TaskTemplate};
use api::state::State;

/// Returns true unless the node runs a task with the same image and files, and the successor needs no promise of ports or
/// resources, and the update is not paused. Earlier releases would start a prefetch like any other task, so they get none.
pub(super) fn is_needed(state: &State, tasks: &ServiceTasks<'_, '_>, node: &Node) -> bool {
    if state.level().min(node.description.level) < LEVEL_0_2 {
        return false;
    }
    let wanted = &tasks.service.spec.template;
    let needs_promise = !tasks.service.spec.ports.is_empty() || !Amounts::of(wanted).is_zero();
    if needs_promise || tasks.service.paused().is_some() {
        return true;
    }
    let mut running = tasks
        .tasks
        .iter()
        .filter(|t| t.task.node == Some(node.id) && t.task.status.state == TaskState::Running);
    !running.any(|t| {
        state
            .template(t.task)
            .is_some_and(|own| has_same_content(own, wanted))
    })
}

fn has_same_content(own: &TaskTemplate, wanted: &TaskTemplate) -> bool {
    let (a, b) = (&own.container, &wanted.container);
    (&a.image, &a.pinned_image, &a.platform) == (&b.image, &b.pinned_image, &b.platform)
        && (b.pinned_image.is_some() || b.pull_policy != PullPolicy::Always)
        && own.project_digests().eq(wanted.project_digests())
}
