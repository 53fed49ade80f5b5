//! Operations on secrets and configs.

use super::*;

/// Returns a state with the secret `a` without a stack, two versions of `s_b` of the stack `s`, and a service with a
/// running task that use `a` and the first version.
fn base() -> State {
    let spec = with_payloads(spec("web", "x", &[]), &[1, 2]);
    let mut task = task(1, 1, CURRENT);
    task.status.state = TaskState::Running;
    state(vec![
        vec![
            Op::CreatePayload(Box::new(payload(1, "a", None, 0))),
            Op::CreatePayload(Box::new(payload(2, "s_b", Some("s"), 1))),
            Op::CreatePayload(Box::new(payload(3, "s_b", Some("s"), 2))),
        ],
        vec![Op::CreateService(Box::new(service(
            1,
            spec,
            BTreeMap::new(),
        )))],
        vec![Op::CreateTask(Box::new(task))],
    ])
}

fn apply(state: &mut State, op: Op) -> Result<(), (ErrorKind, String)> {
    let revision = state.revision() + 1;
    let transaction = resolve(state, revision, vec![op]);
    match state.apply(revision, transaction) {
        Ok(_) => Ok(()),
        Err(error) => Err((error.kind, error.message.to_string())),
    }
}

fn with(change: impl FnOnce(&mut Payload)) -> Op {
    let mut new = payload(9, "new", None, 0);
    change(&mut new);
    Op::CreatePayload(Box::new(new))
}

#[test]
fn each_error_names_the_object_and_the_reason() {
    let cases = [
        (
            with(|b| b.spec.name = "a".into()),
            ErrorKind::Taken,
            "secret a already exists",
        ),
        (
            with(|b| b.spec.name = "s_b".into()),
            ErrorKind::Taken,
            "secret s_b already exists in stack s",
        ),
        (
            with(|b| {
                (b.spec.name, b.spec.stack, b.version) = ("s_b".into(), Some("s".into()), 2);
            }),
            ErrorKind::Taken,
            "secret s_b already exists in stack s",
        ),
        (
            with(|b| {
                (b.spec.name, b.spec.stack, b.version) = ("a".into(), Some("s".into()), 1);
            }),
            ErrorKind::Taken,
            "secret a already exists",
        ),
        (
            with(|b| b.version = 1),
            ErrorKind::Invalid,
            "secret new: the version must be 0 without a stack, and at least 1 in a stack",
        ),
        (
            with(|b| b.spec.data = vec![0; 512_001].into()),
            ErrorKind::Invalid,
            "secret new: the content has 512001 bytes, but the limit for a secret is 512000",
        ),
        (
            Op::RemovePayload(PayloadId(1)),
            ErrorKind::InUse,
            "secret a is in use by web; remove it from these services first",
        ),
        (
            Op::UpdatePayload {
                id: PayloadId(1),
                labels: Labels::new(),
                at_revision: 0,
            },
            ErrorKind::Conflict,
            "secret a has changed in the meantime (revision 0, now 1); try again",
        ),
        (
            Op::CreateService(Box::new(service(
                2,
                with_payloads(spec("db", "x", &[]), &[7]),
                BTreeMap::new(),
            ))),
            ErrorKind::NotFound,
            "secret b7 does not exist",
        ),
    ];
    for (op, kind, text) in cases {
        let mut state = base();
        let before = contents(&state);
        assert_eq!(apply(&mut state, op), Err((kind, text.to_owned())));
        assert_eq!(contents(&state), before);
    }
}

#[test]
fn a_secret_and_a_config_may_have_the_same_name() {
    let mut state = base();
    let config = with(|b| (b.spec.kind, b.spec.name) = (PayloadKind::Config, "a".into()));
    apply(&mut state, config).expect("the name is free for a config");
    let found = state.find_payload(PayloadKind::Secret, "a");
    assert!(matches!(found, Lookup::Found(b) if b.id == PayloadId(1)));
}

#[test]
fn a_version_can_be_removed_after_its_last_task_has_ended() {
    let mut state = base();
    let update = Op::UpdateService {
        id: ServiceId(1),
        spec: Box::new(with_payloads(spec("web", "x", &[]), &[1, 3])),
        vips: BTreeMap::new(),
        at_revision: CURRENT,
        update: None,
    };
    apply(&mut state, update).expect("the update is valid");
    let held = "secret s_b is still in use by 1 task(s) that have not ended; try again in a moment";
    let remove = |state: &mut State| apply(state, Op::RemovePayload(PayloadId(2)));
    assert_eq!(remove(&mut state), Err((ErrorKind::InUse, held.into())));
    let status = TaskStatus {
        state: TaskState::Shutdown,
        ..TaskStatus::default()
    };
    let id = TaskId(1);
    apply(&mut state, Op::SetTaskStatus { id, status }).expect("the status is valid");
    remove(&mut state).expect("no task uses the version");
    // The ended task still refers to its template, but no new task can start with it.
    let mut again = task(2, 1, state.tasks()[&id].template_revision);
    again.slot = 2;
    let refused = apply(&mut state, Op::CreateTask(Box::new(again)));
    assert_eq!(refused.map_err(|(kind, _)| kind), Err(ErrorKind::NotFound));
}

#[test]
fn a_new_version_of_a_secret_changes_the_template_revision() {
    let mut state = base();
    let version = |state: &State| state.services()[&ServiceId(1)].template_revision;
    let before = version(&state);
    let update = |payloads: &[u128]| Op::UpdateService {
        id: ServiceId(1),
        spec: Box::new(with_payloads(spec("web", "x", &[]), payloads)),
        vips: BTreeMap::new(),
        at_revision: CURRENT,
        update: None,
    };
    apply(&mut state, update(&[1, 2])).expect("the update is valid");
    assert_eq!(version(&state), before);
    apply(&mut state, update(&[1, 3])).expect("the update is valid");
    assert!(version(&state) > before);
}
