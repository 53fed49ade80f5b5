//! Lists the data and images that a prune must keep.

use api::model::{DataChange, DataChangeKind, StackSource};
use api::proto::Needed;
use api::state::State;
use std::collections::BTreeSet;

/// Returns the services and project files of all configurations that run or may return in a rollback.
pub fn needed(state: &State) -> Needed {
    let tasks = || {
        state
            .tasks()
            .values()
            .filter(|task| !task.status.state.is_ended())
    };
    let changes = state.records::<DataChange>().map(|it| it.content);
    let left = Vec::from_iter(changes.filter(|it| it.kind == DataChangeKind::SetAside));
    let has_ended = |id| {
        !state.services().contains_key(&id)
            && state
                .tasks_of_service(id)
                .all(|it| it.status.state.is_ended())
    };
    let set_aside = left.iter().filter(|it| has_ended(it.service));
    let ids: BTreeSet<_> = state
        .services()
        .keys()
        .copied()
        .chain(tasks().map(|task| task.service))
        .chain(left.iter().map(|it| it.service))
        .collect();
    let of_services = state
        .kept_specs()
        .chain(state.removed_specs())
        .map(|spec| &spec.template);
    let templates =
        of_services.chain(tasks().filter_map(|task| state.template(task).map(AsRef::as_ref)));
    let uploads = state
        .records::<StackSource>()
        .filter_map(|source| source.content.upload.as_ref());
    let digests: BTreeSet<&str> = templates
        .flat_map(|template| template.project_digests())
        .chain(uploads.map(|upload| upload.digest.as_str()))
        .collect();
    Needed {
        service_ids: ids.iter().map(ToString::to_string).collect(),
        set_aside: set_aside
            .map(|it| (it.service.to_string(), it.service_name.clone()))
            .collect(),
        digests: digests.into_iter().map(str::to_owned).collect(),
    }
}
