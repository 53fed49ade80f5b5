//! The slots whose data a revision may have changed before it has worked.

use super::*;

/// Returns true if a task that has changed no file leaves its slot marked, after another service's task has started on its
/// volume. The release has changed that service, or it is a job, or neither.
fn stays_written(level: u32, is_changed: bool, job: bool) -> bool {
    let with_volume = |name, image| {
        let mut spec = spec(name, image, &[]);
        spec.stack = Some("s".into());
        spec.template.container.mounts = vec![Mount {
            source: MountSource::Volume("data".into()),
            target: "/data".into(),
            read_only: false,
            options: MountOptions::default(),
        }];
        spec
    };
    let mut state = State::from_tables(Tables {
        level,
        ..Tables::default()
    });
    let mut web = service(1, with_volume("a", "new"), BTreeMap::new());
    web.previous = Some(Box::new(with_volume("a", "old")));
    (web.template_revision, web.proven) = (5, Some(Proven::default()));
    let mut other = service(2, with_volume("b", "any"), BTreeMap::new());
    (other.template_revision, other.spec.job) = (if is_changed { 5 } else { 1 }, job);
    for (id, service) in [(2, other), (1, web)] {
        let key = (service.id, service.template_revision);
        state
            .templates
            .insert(key, Arc::new(service.spec.template.clone()));
        let _ = state.set_service(service.id, Some(Arc::new(service)));
        let _ = state.set_task(TaskId(id), Some(Arc::new(task(id, id, key.1))));
        let status = TaskStatus {
            state: TaskState::Failed,
            is_data_unchanged: true,
            ..TaskStatus::default()
        };
        let ops = vec![Op::SetTaskStatus {
            id: TaskId(id),
            status,
        }];
        state
            .apply(
                state.revision() + 10,
                Transaction {
                    at: Timestamp(1),
                    ops,
                },
            )
            .unwrap();
    }
    state.services()[&ServiceId(1)]
        .proven
        .iter()
        .any(|it| !it.written.is_empty())
}

#[test]
fn the_restart_of_an_unchanged_service_is_no_change_of_the_data() {
    assert!(!stays_written(LEVEL_0_5, false, false));
    assert!(stays_written(LEVEL_0_5, true, false));
    assert!(stays_written(LEVEL_0_5, false, true));
    assert!(stays_written(LEVEL_0_4, false, false));
}
