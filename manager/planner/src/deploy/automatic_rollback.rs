//! Plans the automatic rollback of a failed release, with the rules of a manual one.

use super::switch::as_file;
use super::{Plan, kept_access};
use crate::refusal::Refusal;
use api::model::{Release, ServiceSpec, StayingService, Timestamp};
use api::state::{Op, State};
use scheduler::access_rules;
use scheduler::releases::{Event, record};

/// Returns the transaction that gives the services their configurations of `target`, except those in `stays`. If the failed release
/// keeps its site, only its failed workers get them.
///
/// # Errors
/// If `target` needs something that is gone, or that another service has now.
pub fn automatic_rollback(
    state: &State,
    failed: &Release,
    target: &Release,
    stays: Vec<StayingService>,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let mut plan = Plan::new(state, at, false);
    plan.reply.restores = Some(target.number);
    plan.set_rollback_reason(true);
    let present: Vec<&ServiceSpec> = state
        .services_of_stack(&failed.stack)
        .map(|service| &service.spec)
        .collect();

    let mut rollback = failed.rollback.clone().unwrap_or_default();
    rollback.stays = stays;
    if rollback.keeps_site() {
        // A failed worker may have been meant to take the place of one that still runs.
        let leaving = failed.leaving.iter();
        let leaving = leaving.filter_map(|leaving| state.services().get(&leaving.service));
        rollback
            .only
            .extend(leaving.map(|service| service.spec.name.clone()));
    }

    let restored = plan.restored(target, false).services.into_values();
    let mut returning: Vec<ServiceSpec> = restored.map(|service| service.spec).collect();
    returning.retain(|spec| !rollback.leaves_out(&spec.name));
    access_rules::keep(&mut returning, &present);

    let mut remaining = returning.clone();
    let logins = kept_access::login_services(state, &failed.stack, &returning);
    for spec in present {
        if logins.contains(&spec) || rollback.leaves_out(&spec.name) {
            remaining.push(spec.clone());
        }
    }
    let restarted = clients_of_removed(state, &returning);
    plan.removals(&as_file(state, failed, remaining), false);
    plan.restore_services(
        state,
        &as_file(state, failed, returning),
        &restarted,
        &mut new_id,
    );

    let mut ops = plan.result()?.ops;
    let event = Event::SwitchedBack {
        stays: rollback.stays,
        only: rollback.only,
    };
    ops.extend(record(state, failed, event, at));
    Ok(ops)
}

/// Returns the services that may use one that the failed release has removed. It returns with another address, and nginx
/// resolves names only at its start.
fn clients_of_removed(state: &State, returning: &[ServiceSpec]) -> Vec<String> {
    let removed: Vec<&String> = returning
        .iter()
        .filter(|spec| !spec.job && state.service_by_name(&spec.name).is_none())
        .map(|spec| &spec.name)
        .collect();
    if removed.is_empty() {
        return Vec::new();
    }
    let clients = returning.iter().filter(|spec| {
        !spec.routes.is_empty()
            || spec
                .depends_on
                .iter()
                .any(|on| removed.contains(&&on.service))
    });
    clients.map(|spec| spec.name.clone()).collect()
}
