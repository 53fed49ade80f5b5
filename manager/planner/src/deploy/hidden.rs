//! Keeps the marks by which plans and lists hide values up to date. Pure.

use api::model::{Service, ServiceSpec};
use api::state::Op;

/// Returns the operation that stores the marks of an otherwise equal spec, if they are new. It starts no update, and keeps
/// the previous spec.
pub fn new_marks(service: &Service, spec: ServiceSpec) -> Option<Op> {
    let marks = &spec.variables.0;
    (marks.is_some() && *marks != service.spec.variables.0).then(|| Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    })
}
