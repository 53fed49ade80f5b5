//! The job of a one-off command: its settings, its removal, and the rule for exclusive services. Pure.

use crate::isolate::{Purpose, isolate};
use crate::refusal::{OLD_MANAGER, Refusal};
use crate::validate;
use api::message;
use api::model::{
    EndpointMode, Feature, Meta, MountSource, NodeState, OneOff, Service, ServiceId, ServiceSpec,
    Task, TaskTemplate,
};
use api::proto::ExecStart;
use api::state::{Op, State};
use api::template::{self, TemplateValues};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of characters of the service's name in that of the job, which has to fit into a DNS label.
const NAME_PART_MAX: usize = 52;

/// Returns the job that runs a command with the settings of a service.
///
/// # Errors
/// If the command is invalid, or must not run now.
pub fn create(
    state: &State,
    service: &Service,
    start: &ExecStart,
    id: ServiceId,
) -> Result<Service, Refusal> {
    if Feature::ONE_OFF_COMMANDS.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("one-off commands: {OLD_MANAGER}")));
    }
    let source = state.working_spec(service);
    if source.template.disconnect.exclusive {
        check_stopped(state, service)?;
    }
    let mut template = template_of(source, start);
    keep_identity(&mut template, service);
    let spec = ServiceSpec {
        name: format!("{:.NAME_PART_MAX$}-run-{:.6}", source.name, id.to_string()),
        endpoint_mode: EndpointMode::Dnsrr,
        job: true,
        template,
        registry_auth: source.registry_auth.clone(),
        platforms: source.platforms.clone(),
        ..ServiceSpec::default()
    };
    let mut problems = Vec::new();
    validate::service(&spec, &mut problems);
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    Ok(Service {
        id,
        meta: Meta::default(),
        spec,
        template_revision: 0,
        vips: BTreeMap::new(),
        previous: None,
        proven: None,
        update: None,
        runs: None,
        stop: None,
        is_resuming: false,
    })
}

fn template_of(source: &ServiceSpec, start: &ExecStart) -> TaskTemplate {
    let mut template = source.template.clone();
    template.one_off = Some(OneOff {
        service: source.name.clone(),
        stack: source.stack.clone(),
    });
    isolate(&mut template, Purpose::Command);
    let container = &mut template.container;
    container.command = Some(start.args.clone());
    container.tty = start.terminal.is_some();
    container.stdin_open = true;
    // An init process passes Ctrl-C on. Most programs ignore it when they are process 1.
    container.init = true;
    template
}

/// Replaces the placeholders that name the service or its task. With the job's name, a mount would be another volume.
fn keep_identity(template: &mut TaskTemplate, service: &Service) {
    let values = TemplateValues {
        service_id: &service.id.to_string(),
        service_name: &service.spec.name,
        task_name: &format!("{}.1", service.spec.name),
        task_slot: 1,
        task_id: "{{.Task.ID}}",
        node_id: "{{.Node.ID}}",
        node_hostname: "{{.Node.Hostname}}",
        node_os: "{{.Node.Platform.OS}}",
        node_arch: "{{.Node.Platform.Architecture}}",
    };
    let mut texts: Vec<&mut String> = template.container.env.iter_mut().collect();
    for mount in &mut template.container.mounts {
        if let MountSource::Volume(source) | MountSource::Bind(source) = &mut mount.source {
            texts.push(source);
        }
        texts.push(&mut mount.target);
        texts.extend(mount.options.driver_opts.values_mut());
        texts.extend(&mut mount.options.subpath);
    }
    for text in texts {
        // The node reports an invalid placeholder.
        if let Ok(replaced) = template::expand(text, &values) {
            *text = replaced;
        }
    }
}

/// Refuses a command beside a task of an exclusive service, or beside another command.
fn check_stopped(state: &State, service: &Service) -> Result<(), Refusal> {
    let name = &service.spec.name;
    let has_task = state
        .tasks_of_service(service.id)
        .any(|it| may_run(state, it));
    if !service.is_off() || has_task {
        return Err(Refusal::first(message!(
            "service {name} is exclusive, so no command may run beside its task";
            "use {command}," => exec(&name);
            "or run {command} first" => service_stop(&name)
        )));
    }
    check_no_command(state, name)
}

/// Refuses a change that gives an exclusive service tasks while a command runs with its settings.
pub fn check_exclusive(state: &State, ops: &[Op]) -> Result<(), Refusal> {
    let specs = ops.iter().filter_map(|op| match op {
        Op::CreateService(service) => Some(&service.spec),
        Op::UpdateService { spec, .. } if !state.is_stopped(&spec.name) => Some(&**spec),
        Op::SetStop { id, stop: None } => state.services().get(id).map(|service| &service.spec),
        _ => None,
    });
    specs
        .filter(|spec| spec.template.disconnect.exclusive && spec.mode.replicas() != Some(0))
        .try_for_each(|spec| check_no_command(state, &spec.name))
}

fn check_no_command(state: &State, name: &str) -> Result<(), Refusal> {
    let is_of = |origin: &OneOff| origin.service == name;
    match jobs(state).find(|job| job.spec.template.one_off.as_ref().is_some_and(is_of)) {
        Some(job) => Err(Refusal::first(format!(
            "service {name} is exclusive, and the command {} runs with its settings; wait for its end",
            job.spec.name
        ))),
        None => Ok(()),
    }
}

fn jobs(state: &State) -> impl Iterator<Item = &Arc<Service>> {
    let services = state.services().values();
    services.filter(|service| service.spec.template.one_off.is_some())
}

/// Returns true until the task of an exclusive service has surely stopped.
fn may_run(state: &State, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    !task.status.state.is_ended()
        && node.is_some_and(|it| it.status.state != NodeState::Down || state.may_still_run(task))
}

/// Returns the changes that remove the jobs without an `open` call. An exclusive job stays, without replicas, until its task
/// has surely stopped, because [`check_exclusive`] has to find it.
pub fn removals(state: &State, open: &BTreeSet<ServiceId>) -> Vec<Op> {
    let removal = |job: &Arc<Service>| {
        let mut tasks = state.tasks_of_service(job.id);
        if !job.spec.template.disconnect.exclusive || !tasks.any(|task| may_run(state, task)) {
            return Some(Op::RemoveService(job.id));
        }
        let mut spec = Box::new(job.spec.clone());
        spec.mode.scale(0);
        (*spec != job.spec).then(|| Op::UpdateService {
            id: job.id,
            spec,
            vips: job.vips.clone(),
            at_revision: job.meta.revision,
            update: None,
        })
    };
    let ended = jobs(state).filter(|job| !open.contains(&job.id));
    ended.filter_map(removal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::scaling;
    use crate::testing::{apply, node, running, service, state_of};
    use api::model::{LEVEL, Mount, NodeId, NodeStatus};

    fn state_with(change: impl FnOnce(&mut ServiceSpec)) -> State {
        let mut db = service(1, "db");
        change(&mut db.spec);
        state_of(vec![
            Op::RaiseLevel(LEVEL),
            Op::CreateNode(Box::new(node(1, "node1"))),
            Op::CreateService(Box::new(db)),
        ])
    }

    fn command(state: &State, id: u128) -> Result<Service, String> {
        let start = ExecStart {
            args: vec!["true".into()],
            ..ExecStart::default()
        };
        let db = state.service_by_name("db").unwrap();
        create(state, db, &start, ServiceId(id)).map_err(|refusal| refusal.text.to_string())
    }

    #[test]
    fn a_command_mounts_the_volume_of_the_services_first_slot() {
        let state = state_with(|spec| {
            spec.template.placement.ignore_volumes = true;
            spec.template.container.mounts = vec![Mount {
                source: MountSource::Volume("{{.Service.Name}}-{{.Task.Slot}}-{{.Node.ID}}".into()),
                target: "/data".into(),
                read_only: false,
                options: Default::default(),
            }];
        });
        let template = command(&state, 2).unwrap().spec.template;
        let expected = MountSource::Volume("db-1-{{.Node.ID}}".into());
        assert_eq!(template.container.mounts[0].source, expected);
        assert!(!template.placement.ignore_volumes);
    }

    #[test]
    fn a_command_needs_current_managers() {
        let state = state_of(vec![Op::CreateService(Box::new(service(1, "db")))]);
        assert!(command(&state, 2).unwrap_err().contains(OLD_MANAGER));
    }

    #[test]
    fn an_exclusive_service_and_its_command_never_run_together() {
        let mut state = state_with(|spec| spec.template.disconnect.exclusive = true);
        assert!(command(&state, 2).unwrap_err().contains("scale db=0"));
        let scale = |state: &State, replicas| scaling(state, "db", replicas).unwrap().0;
        let may_start = |state: &State| check_exclusive(state, &scale(state, 1)).is_ok();
        let stop = scale(&state, 0);
        apply(&mut state, stop);
        let job = command(&state, 2).unwrap();
        apply(&mut state, vec![Op::CreateService(Box::new(job))]);
        running(&mut state, 1, 2, 1, 1);
        assert!(command(&state, 3).unwrap_err().contains("wait for its end"));
        assert_eq!(removals(&state, &BTreeSet::from([ServiceId(2)])), []);

        // The call ends because the node is lost. The lease of its task runs on.
        for (silent_ms, is_over) in [(4_000, false), (5_000, false), (60_000, true)] {
            let down = Op::SetNodeStatus {
                id: NodeId(1),
                description: None,
                addr: None,
                status: NodeStatus {
                    state: NodeState::Down,
                    silent_ms,
                    ..NodeStatus::default()
                },
            };
            apply(&mut state, vec![down]);
            let ops = removals(&state, &BTreeSet::new());
            apply(&mut state, ops);
            assert_eq!(may_start(&state), is_over, "{silent_ms}");
        }
    }
}
