//! Refuses dependencies on scheduled jobs.

use crate::lookup;
use api::model::Service;
use api::state::State;

/// Returns the problems of a service that waits for a scheduled job, or that is one and is waited for.
pub fn dependency_problems(state: &State, service: &Service) -> Vec<String> {
    let is_scheduled = |name: &str| {
        let other = state.service_by_name(name);
        other.is_some_and(|other| other.spec.schedule.is_some())
    };
    let problem = |name: &str, job: &str| {
        format!(
            "service {name} depends on {job}, which would run only on its schedule; remove that dependency first"
        )
    };
    let spec = &service.spec;
    let awaited = spec
        .depends_on
        .iter()
        .filter(|on| is_scheduled(&on.service));
    let mut problems: Vec<String> = awaited.map(|on| problem(&spec.name, &on.service)).collect();
    if spec.schedule.is_some() {
        let waiting = lookup::services(state).filter(|other| {
            other
                .spec
                .depends_on
                .iter()
                .any(|on| on.service == spec.name)
        });
        problems.extend(waiting.map(|other| problem(&other.spec.name, &spec.name)));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deploy;
    use crate::testing::{apply, service, state_of};
    use api::model::{Dependency, JobSchedule, LEVEL, Schedule, StackService, Timestamp};
    use api::state::Op;

    /// Returns the error of giving the service `job` a schedule.
    fn refusal(state: &State) -> Option<String> {
        let job = state.service_by_name("job").unwrap();
        let mut changed = StackService {
            spec: job.spec.clone(),
            ..StackService::default()
        };
        changed.spec.template.container.image = "busybox".into();
        changed.spec.schedule = Some(JobSchedule {
            times: Schedule::new("@daily", "").unwrap(),
            ..JobSchedule::default()
        });
        let planned = deploy::single(state, &changed, Some(job.meta.revision), Timestamp(0), || 9);
        planned.err().map(|refusal| refusal.text.to_string())
    }

    #[test]
    fn a_schedule_needs_current_managers_and_no_dependents() {
        let mut state = state_of(vec![Op::CreateService(Box::new(service(1, "job")))]);
        assert!(
            refusal(&state)
                .unwrap()
                .contains("scheduled jobs: a manager of an earlier version")
        );
        apply(&mut state, vec![Op::RaiseLevel(LEVEL)]);
        assert_eq!(refusal(&state), None);
        let mut web = service(2, "web");
        web.spec.depends_on.push(Dependency {
            service: "job".into(),
            ..Dependency::default()
        });
        apply(&mut state, vec![Op::CreateService(Box::new(web))]);
        assert!(
            refusal(&state)
                .unwrap()
                .contains("service web depends on job")
        );
    }
}
