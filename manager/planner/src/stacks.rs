//! Removes a stack, and refuses deploys by clients that would drop its settings.

use crate::lookup::task_ids;
use crate::refusal::Refusal;
use crate::{deploy, lookup};
use api::model::{CloneStep, LEVEL_0_2, ServiceMode, StackClone, StackSource, StackSpec};
use api::proto::RemoveStackReply;
use api::state::{Op, State};
use std::collections::BTreeSet;

/// Refuses the deploy of a client that has ignored `x-routes`, if that would remove routes.
pub fn check_client_level(state: &State, stack: &StackSpec, level: u32) -> Result<(), Refusal> {
    let mut wanted = stack.services.values();
    if level >= LEVEL_0_2 || wanted.any(|service| !service.spec.routes.is_empty()) {
        return Ok(());
    }
    let mut services = state.services_of_stack(&stack.name);
    match services.find(|service| !service.spec.routes.is_empty()) {
        Some(service) => Err(Refusal::first(format!(
            "service {} has routes, which this client's release would remove; upgrade it",
            service.spec.name
        ))),
        None => Ok(()),
    }
}

/// Returns the change that removes a stack.
///
/// # Errors
/// If it doesn't exist.
pub fn removal(state: &State, name: &str) -> Result<(Vec<Op>, RemoveStackReply), Refusal> {
    let (mut ops, mut answer) = (Vec::new(), RemoveStackReply::default());
    if state
        .record::<StackClone>(name)
        .is_some_and(|clone| clone.content.step == CloneStep::Expired)
    {
        ops.push(Op::remove_record::<StackClone>(name));
    }
    if let Some(source) = state.record::<StackSource>(name) {
        ops.push(Op::remove_record::<StackSource>(name));
        answer
            .removed
            .push(format!("source {}", source.content.settings.origin()));
    }
    // No commit may have worked yet, and an expired copy has only its name.
    if !ops.is_empty() && !state.stacks().contains_key(name) {
        return Ok((ops, answer));
    }
    let stack = lookup::stack(state, name)?;
    let services: Vec<_> = state.services_of_stack(&stack.name).collect();
    let mut tasks = services.iter().flat_map(|s| state.tasks_of_service(s.id));
    let has_ended = tasks.all(|task| task.node.is_none() || task.status.state.is_ended());
    for service in services {
        answer
            .removed
            .push(format!("service {}", service.spec.name));
        answer.tasks.extend(task_ids(state, service.id));
        if has_ended {
            ops.push(Op::RemoveService(service.id));
        } else {
            // The scheduler removes the service, and a manager of an earlier release keeps it without tasks. A service that
            // has none already is updated, too, so that a simultaneous scaling fails.
            let mut spec = service.spec.clone();
            spec.mode = ServiceMode::Replicated { replicas: 0 };
            // Free for the next deploy.
            spec.ingress_ports.clear();
            spec.routes.clear();
            ops.push(Op::UpdateService {
                id: service.id,
                spec: Box::new(spec),
                vips: service.vips.clone(),
                at_revision: service.meta.revision,
                update: None,
            });
        }
    }
    let networks = deploy::networks_of_stack(state, &stack.name);
    answer
        .removed
        .extend(networks.map(|network| format!("network {}", network.spec.name)));
    let payloads = deploy::payloads_of_stack(state, &stack.name);
    let keys: BTreeSet<_> = payloads.map(|payload| payload.spec.key()).collect();
    answer.removed.extend(keys.iter().map(ToString::to_string));
    ops.extend(crate::guard::keep_policies(state, &stack.name, None));
    ops.push(Op::RemoveStack(stack.name.clone()));
    if let Some(clone) = state.record::<StackClone>(name) {
        ops.push(state.put_record(
            name,
            StackClone {
                step: CloneStep::Removing,
                ..clone.content.clone()
            },
        ));
    }
    Ok((ops, answer))
}
