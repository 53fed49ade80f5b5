//! The checks after a release.

use super::file::{DATABASE, STACK, UPLOADS, Version, WEB, version_in};
use super::history::Flaw;
use super::order::Goal;
use super::world::{AllData, World};
use crate::edits::{Checked, fault};
use api::model::{AutomaticRollback, Finding, ReleaseResult, RollbackStep, ServiceSpec, Severity};
use planner::findings::releases::findings as release_findings;
use planner::findings::services::findings as service_findings;
use std::collections::BTreeSet;

/// The state after a release, as far as an interruption must not change it.
#[derive(Debug, PartialEq, Eq)]
pub struct Summary {
    pub result: Option<ReleaseResult>,
    pub serving: BTreeSet<Version>,
    pub data: AllData,
}

pub fn ensure(holds: bool, check: &'static str, text: String) -> Checked {
    if holds { Ok(()) } else { fault(check, text) }
}

pub fn findings(world: &World) -> Vec<Finding> {
    let (state, now) = (&world.cluster.state, world.now());
    let services = state.services_of_stack(STACK);
    let found = services.flat_map(|service| service_findings(state, service, now));
    found.chain(release_findings(state, now)).collect()
}

fn specs(world: &World) -> Vec<&ServiceSpec> {
    let services = world.cluster.state.services().values();
    services.map(|service| &service.spec).collect()
}

pub fn summary(world: &World) -> Summary {
    let volumes = [DATABASE, UPLOADS].into_iter();
    let data = volumes.filter_map(|name| Some((name.to_owned(), world.data(name)?)));
    Summary {
        result: world.newest().map(|release| release.result),
        serving: world.serving(),
        data: data.collect(),
    }
}

/// Compares the record of a release, the exit of its client, and the findings with each other and with the site.
pub fn check_views(after: &Summary, exit: Option<ReleaseResult>, findings: &[Finding]) -> Checked {
    const CHECK: &str = "all views agree on the result";
    let has = |severity| findings.iter().any(|own| own.severity <= severity);
    let is_success = after.result == Some(ReleaseResult::Succeeded);
    let text = format!("the stack has {after:?}");
    let is_explained = !after.serving.is_empty() || has(Severity::Warning);
    ensure(
        is_explained,
        "the site serves, or the findings say why",
        text.clone(),
    )?;
    let has_result = is_success || after.result == Some(ReleaseResult::Failed);
    ensure(has_result, "each release gets a result", text.clone())?;
    let is_same = exit.is_none() || exit == after.result;
    ensure(is_same, CHECK, format!("{text}, unlike the client"))?;
    let has_fault = is_success && has(Severity::Fault);
    ensure(!has_fault, CHECK, format!("{text}, and a fault"))
}

/// Checks that the data is one of the `points` of a successful rollback with data, and otherwise has each visit.
pub fn check_data(before: &AllData, after: &Summary, points: Option<&[AllData]>) -> Checked {
    let text = format!("{before:?} has become {:?}", after.data);
    let is_success = after.result == Some(ReleaseResult::Succeeded);
    match points.filter(|_| is_success) {
        Some(points) => ensure(
            points.contains(&after.data),
            "a rollback with data returns all data of its release",
            format!("{text}, and not one of {points:?}"),
        ),
        None => {
            let mut volumes = before.iter();
            let is_kept = volumes.all(|(name, old)| after.data[name].visit == old.visit);
            ensure(
                is_kept,
                "only a successful rollback with data loses writes",
                text,
            )
        }
    }
}

/// Compares the result and the serving version with those that follow from the file and the data.
pub fn check_result(
    world: &mut World,
    before: &World,
    after: &Summary,
    with_data: bool,
) -> Checked {
    let Goal {
        file, is_rollback, ..
    } = world.goal;
    let was_clean = summary(before).result == Some(ReleaseResult::Succeeded);
    let data = before.data(DATABASE).unwrap_or_default();
    let migrates = data.format < file.format && !(is_rollback && file.shape.has_job);
    let can_read = with_data || before.is_readable(&file) || (migrates && !data.is_damaged);
    let is_good = file.flaw.is_none() && can_read;
    let needs_repository = with_data || !(is_rollback || file.shape.is_unprotected);
    let is_cut_off = needs_repository && world.reachable_at > world.now();
    let text = format!("version {} ends with {after:?}", file.app);
    if after.result == Some(ReleaseResult::Succeeded) {
        ensure(is_good, "a bad release fails", text.clone())?;
        let mut all = world.containers.values();
        let is_whole = all.all(|own| own.version == file.version_of(&own.service));
        let serves = is_whole && after.serving == [file.app].into();
        return ensure(serves, "the version of a successful release serves", text);
    }
    ensure(
        !is_good || is_cut_off,
        "a good release succeeds",
        text.clone(),
    )?;
    check_rollback(world)?;
    if is_rollback && !can_read {
        // The user has asked to leave the only version that can read the data.
        return Ok(());
    }
    let serving = before.serving();
    let is_readable = |version| world.is_readable(&world.files[version]);
    let could_serve = !serving.is_empty() && serving.iter().all(is_readable);
    // A rollback that couldn't start may have left a replica of a failed release. No later rollback returns to that.
    let earlier_rollback = before.newest().and_then(|release| release.returned());
    let is_left_over = earlier_rollback.is_some_and(|back| !back.problem.is_empty());
    ensure(
        !could_serve || is_left_over || after.serving == serving,
        "a failed release that changes no data leaves the old version serving",
        text.clone(),
    )?;
    if is_good || matches!(file.flaw, Some(Flaw::MissingImage | Flaw::WrongPortOnly)) {
        const CHECK: &str = "a failure while preparing stops and changes nothing";
        let mut ran = before.containers.iter().filter(|(_, own)| own.listens());
        let stopped = ran.find(|(id, _)| could_serve && !world.containers.contains_key(id));
        if let Some((_, own)) = stopped {
            return fault(CHECK, format!("{text}, and has stopped {}", own.service));
        }
        let pairs = specs(before).into_iter().zip(specs(world));
        let changed = pairs.filter(|(old, new)| old != new).count();
        // With nothing else to prepare, the update of a single service fetches its image itself.
        let may_switch = file.flaw == Some(Flaw::MissingImage) && file.shape.is_unprotected;
        let is_same = changed <= usize::from(may_switch) && summary(before).data == after.data;
        // The tasks of an earlier release may fail meanwhile, so that it is undone or changes the data.
        ensure(
            is_same || !was_clean,
            CHECK,
            format!("{text}, and has changed a service or its data"),
        )?;
        world.count("check: a failure while preparing changed nothing");
    }
    Ok(())
}

/// Checks the result after a crash, a reboot or a second request. Only a second request leaves a good release no excuse to fail.
pub fn check_disrupted(
    world: &World,
    serving: &BTreeSet<Version>,
    after: &Summary,
    must_succeed: bool,
) -> Checked {
    let file = world.goal.file;
    let is_good = file.flaw.is_none() && world.is_readable(&file);
    let text = format!("version {} ends with {after:?}", file.app);
    if after.result == Some(ReleaseResult::Succeeded) {
        ensure(is_good, "a bad release fails", text.clone())?;
        let serves = after.serving == [file.app].into();
        return ensure(serves, "the version of a successful release serves", text);
    }
    ensure(
        !is_good || !must_succeed,
        "a good release succeeds",
        text.clone(),
    )?;
    if world.goal.is_rollback && !world.is_readable(&file) {
        // The user has asked to leave the only version that can read the data.
        return Ok(());
    }
    // A worker that crashes after a migration returns alone, and the new site stays.
    let rollback = world.newest().and_then(|release| release.returned());
    if rollback.is_some_and(AutomaticRollback::keeps_site) {
        let serves = after.serving == [file.app].into();
        return ensure(serves, "the site of a partial rollback serves", text);
    }
    // A reboot ends the old task, which alone shows that the earlier version can read the new uploads.
    if rollback.is_some_and(|back| back.stays.iter().any(|stays| stays.service == WEB)) {
        return Ok(());
    }
    let could_serve = !serving.is_empty()
        && serving
            .iter()
            .all(|version| world.is_readable(&world.files[version]));
    ensure(
        !could_serve || after.serving == *serving,
        "a failed release that changes no data leaves the old version serving",
        text,
    )
}

/// Checks that each container has the version of the earlier release after a return, unless its service stays for its data.
fn check_rollback(world: &mut World) -> Checked {
    const CHECK: &str = "a stack returns as a whole";
    let Some(back) = world.newest().and_then(|release| release.rollback.clone()) else {
        return Ok(());
    };
    ensure(
        back.step == RollbackStep::Done,
        CHECK,
        format!("it ends with {back:?}"),
    )?;
    if !back.stays.is_empty() {
        world.count("check: a service stayed with its data");
    }
    // A rolling update pauses if the earlier version can't read migrated data.
    if !back.problem.is_empty() {
        return Ok(());
    }
    let state = &world.cluster.state;
    let target = state
        .applied_releases(STACK)
        .find(|release| release.number == back.to)
        .map(|release| state.as_served(release));
    for container in world
        .containers
        .values()
        .filter(|container| !back.leaves_out(&container.service))
    {
        let spec = target
            .as_ref()
            .and_then(|release| release.service(&container.service));
        let is_back = spec
            .is_some_and(|spec| version_in(&spec.template.container.image) == container.version);
        ensure(
            is_back,
            CHECK,
            format!("{} runs version {}", container.service, container.version),
        )?;
    }
    world.count("check: a whole stack returned");
    Ok(())
}
