//! Changes the number of replicas of a service.

use crate::refusal::Refusal;
use crate::{lookup, validate};
use api::model::ServiceId;
use api::state::{Op, State};

/// Returns the change that gives a service this number of replicas.
///
/// # Errors
/// If the service doesn't exist or the number is too large.
pub fn scaling(state: &State, name: &str, replicas: u32) -> Result<(Vec<Op>, ServiceId), Refusal> {
    let service = lookup::service(state, name)?;
    let mut spec = service.spec.clone();
    if spec.mode.replicas().is_none() {
        return Err(Refusal::invalid(format!(
            "service {name} is {}: it runs one task on each suitable node, and can't be scaled",
            spec.mode.as_str()
        )));
    }
    spec.mode.scale(replicas);
    let mut problems = Vec::new();
    validate::service(&spec, &mut problems);
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    let ops = if spec == service.spec {
        Vec::new()
    } else {
        vec![Op::UpdateService {
            id: service.id,
            spec: Box::new(spec),
            vips: service.vips.clone(),
            at_revision: service.meta.revision,
            update: None,
        }]
    };
    Ok((ops, service.id))
}
