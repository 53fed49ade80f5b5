//! The steps of a release that need work by the leader.

use api::model::{
    Availability, Command, Node, NodeId, NodeState, Release, ReleasePhase, ReleaseResult,
    RollbackStep, Route, Service, ServiceSpec, Task,
};
use api::state::State;
use std::collections::BTreeSet;

/// Work for a release. A step can be repeated, so a new leader begins it again.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Lets a node fetch the image of this service.
    Fetch(String),
    /// Lets the nodes try the changed routes of the services in [`Release::untried`] on their present tasks.
    TryRoutes,
    /// Backs up the entry of [`Release::data`] with this index.
    Save(usize),
    /// Gives the services their new configurations, in one transaction.
    Switch,
    /// Compares the volumes after a failure, and gives the services their earlier configurations. After an automatic update, it begins
    /// a rollback with data instead, and begins another one if that has failed.
    Return,
}

/// Returns the steps that are due, each with its release.
pub fn due(state: &State) -> impl Iterator<Item = (&Release, Step)> {
    super::current(state).filter_map(|release| Some((release, next(release)?)))
}

/// Returns the next step of a release. The restore point comes last, so that it is as new as possible.
#[must_use]
pub fn next(release: &Release) -> Option<Step> {
    let trial = (!release.untried.is_empty()).then_some(Step::TryRoutes);
    let unsaved = release
        .data
        .iter()
        .position(|data| data.snapshot.is_empty() && data.failure.is_empty());
    match release.phase {
        ReleasePhase::Returning => {
            (release.rollback.as_ref()?.step == RollbackStep::Due).then_some(Step::Return)
        }
        ReleasePhase::Switching | ReleasePhase::Watching => None,
        _ if is_failed_return(release) => Some(Step::Return),
        _ if !release.is_open() || !release.running_jobs.is_empty() => None,
        ReleasePhase::Restoring => {
            (release.data.iter().all(|it| it.restored.is_some())).then_some(Step::Switch)
        }
        ReleasePhase::Stopping => None,
        ReleasePhase::Saving => Some(unsaved.map_or(Step::Switch, Step::Save)),
        ReleasePhase::Preparing => {
            let first = release
                .unfetched
                .first()
                .cloned()
                .map(Step::Fetch)
                .or(trial);
            if release.gate.is_some() {
                return first;
            }
            first
                .or(unsaved.map(Step::Save))
                .or((!release.returns_data()).then_some(Step::Switch))
        }
    }
}

/// Returns the nodes that are asked in turn to fetch a service's next image: those that run it, or else those that could.
///
/// A service may have no task for a moment, as after a reboot. If no node were asked then, a release without its image
/// would go on, and run its migration.
#[must_use]
pub fn fetching_nodes<'a>(state: &'a State, service: &Service) -> Vec<&'a Node> {
    // The last task of a job has ended.
    let running: BTreeSet<NodeId> = state
        .tasks_of_service(service.id)
        .filter(|task| service.spec.job || state.is_ready(task))
        .filter_map(|task| task.node)
        .collect();
    let nodes = state.nodes().values().map(AsRef::as_ref);
    if running.is_empty() {
        nodes
            .filter(|node| node.status.state != NodeState::Down && could_run(node, service))
            .collect()
    } else {
        nodes.filter(|node| running.contains(&node.id)).collect()
    }
}

fn could_run(node: &Node, service: &Service) -> bool {
    node.spec.availability == Availability::Active
        && !node.spec.witness
        && crate::meets_constraints(node, service)
}

/// Returns true for a rollback that has failed to return the data of an automatic update.
#[must_use]
pub fn is_failed_return(release: &Release) -> bool {
    release.is_automatic
        && release.returns_data()
        && release.result == ReleaseResult::Failed
        && !release.is_applied()
}

/// Returns the changed routes of a service's next configuration that lead to tasks which run already. After a failed update,
/// those may be the tasks of its previous configuration.
pub fn routes_to_try<'a>(
    state: &State,
    service: &'a Service,
    next: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Route> + use<'a> {
    let stays = |task: &Task| {
        state.is_ready(task) && state.template(task).is_some_and(|it| **it == next.template)
    };
    let has_tasks = state.tasks_of_service(service.id).any(|it| stays(it));
    let served = service
        .specs()
        .find(|it| has_tasks && it.template == next.template);
    served
        .into_iter()
        .flat_map(|served| next.routes_beyond(served))
}

/// Returns the running jobs of a stack that its services wait for. A migration that is killed may be left half done.
#[must_use]
pub fn running_jobs(state: &State, stack: &str) -> Vec<String> {
    let jobs = state.services_of_stack(stack).filter(|job| {
        state.is_awaited_job(job)
            && state
                .tasks_of_service(job.id)
                .any(|task| state.is_ready(task) || task.is_starting())
    });
    jobs.map(|job| job.spec.name.clone()).collect()
}

/// Returns true while a job or a one-off command of a stack runs. An automatic update would end it.
#[must_use]
pub fn has_running_job(state: &State, stack: &str) -> bool {
    state
        .services_of_stack(stack)
        .filter(|service| service.spec.job || service.spec.template.one_off.is_some())
        .flat_map(|job| state.tasks_of_service(job.id))
        .any(|task| state.is_ready(task) || task.is_starting())
}

/// Returns a description of the leader's present work; empty if it only waits for tasks.
#[must_use]
pub fn activity(release: &Release) -> String {
    let open = release.data.iter().filter(|it| it.restored.is_none());
    let volumes = || api::text::few(open.map(|it| it.volume.as_str()));
    match (next(release), release.phase) {
        _ if !release.is_open() || release.is_applied() => String::new(),
        _ if !release.running_jobs.is_empty() => {
            let job = &release.running_jobs[0];
            format!(
                "waiting for the running job {job}; if it hangs, end it with {}",
                Command::service_scale(job, 0)
            )
        }
        (Some(Step::Fetch(service)), _) => format!("fetching the image of {service}"),
        (Some(Step::TryRoutes), _) => "trying the changed routes".into(),
        (Some(Step::Save(at)), _) => format!("backing up {}", release.data[at].volume),
        (Some(Step::Switch | Step::Return), _) => String::new(),
        (None, ReleasePhase::Preparing) if release.gate.is_some() => {
            "waiting for the end of the running jobs".into()
        }
        (None, ReleasePhase::Stopping) => "stopping the services for the restore point".into(),
        (None, ReleasePhase::Preparing) => format!("downloading the data of {}", volumes()),
        (None, _) => format!("stopping the services, and switching {}", volumes()),
    }
}
