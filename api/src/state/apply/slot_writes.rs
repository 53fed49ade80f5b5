//! Records the slots whose data a new revision may have changed.
//!
//! Replaying the log entries of earlier versions needs these rules, so they must not change. Their result, `Proven::written`, only
//! keeps a single slot from returning to its last revision, as with `failure_action: pause`. The automatic rollback of a stack
//! doesn't read it: it has the nodes compare the files.

use super::Run;
use crate::model::{LEVEL_0_4, LEVEL_0_5, SlotWriter, Task, TaskState};

impl Run<'_> {
    /// Records that a task of a revision that has not worked yet may have changed the data of its slot. A slot whose earlier
    /// task outlives that task has never left its revision, nor has one whose only such task has changed no file.
    pub(super) fn note_writes(&mut self, task: &Task) {
        let state = &*self.state;
        let Some(service) = state.services.get(&task.service) else {
            return;
        };
        let (Some(proven), Some(previous)) = (&service.proven, &service.previous) else {
            return;
        };
        if task.template_revision <= proven.revision
            || task.status.state < TaskState::Starting
            || task.status.state == TaskState::Rejected
            || task.desired == TaskState::Ready
        {
            return;
        }
        let earlier = &previous.template.container.mounts;
        let template = state.template(task).into_iter();
        let mut mounts = template.flat_map(|template| &template.container.mounts);
        let writes = !task.status.slot_data.is_empty()
            || mounts.any(|mount| {
                mount.is_writable_data() && earlier.iter().any(|it| it.source == mount.source)
            });
        let is_outlived = || {
            let mut tasks = state.tasks_of_service(service.id);
            tasks.any(|other| {
                other.slot == task.slot
                    && other.template_revision <= proven.revision
                    && other.is_running()
            })
        };
        // A migration, or another changed service, may have changed the data.
        let is_shared = || {
            let own = &service.spec.template.container.mounts;
            let since = service.update.as_ref().map(|it| it.started_at);
            let others = service
                .spec
                .stack
                .iter()
                .flat_map(|it| state.services_of_stack(it));
            others.filter(|it| it.id != service.id).any(|other| {
                let mut mounts = other.spec.template.container.mounts.iter();
                mounts.any(|mount| {
                    mount.is_writable_data() && own.iter().any(|it| it.source == mount.source)
                }) && state.tasks_of_service(other.id).any(|it| {
                    let is_recent = Some(it.meta.created_at) >= since;
                    // The restart of an unchanged service changes nothing. An unchanged migration may run again.
                    let is_change = it.template_revision >= task.template_revision
                        || other
                            .proven
                            .iter()
                            .any(|old| it.template_revision > old.revision)
                        || (is_recent && other.spec.job && other.spec.schedule.is_none());
                    let counts = if state.level < LEVEL_0_5 {
                        is_recent
                    } else {
                        is_change
                    };
                    counts && it.status.state >= TaskState::Starting
                })
            })
        };
        let (known, mut proven) = (proven, proven.clone());
        let own = SlotWriter {
            slot: task.slot,
            task: task.id,
        };
        if task.status.state.is_ended() && is_outlived() {
            proven.written.remove(&task.slot);
            proven.only_writers.retain(|it| it.slot != task.slot);
        } else if writes {
            let is_only = proven.written.insert(task.slot) || proven.only_writers.contains(&own);
            proven
                .only_writers
                .retain(|it| it.slot != task.slot || (*it == own && !task.status.state.is_ended()));
            match task.status.state.is_ended() {
                _ if !is_only || state.level < LEVEL_0_4 => {}
                true if task.status.is_data_unchanged && !is_shared() => {
                    proven.written.remove(&task.slot);
                }
                false if !proven.only_writers.contains(&own) => proven.only_writers.push(own),
                _ => {}
            }
        }
        if proven != *known {
            let service = service.clone();
            self.set_proven(&service, proven);
        }
    }
}
