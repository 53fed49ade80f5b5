//! The output of a deploy or a rollback: what changes, and whether the site is up afterwards.

use super::notices::Notices;
use crate::client::Client;
use crate::commands::rows::ServiceRow;
use crate::commands::{service, stack::history};
use crate::exit::Failure;
use crate::output::{self, few, plural};
use crate::screen;
use anyhow::Result;
use api::model::{
    Command, Cure, FailureCause, Health, Message, ReleasePhase, ReleaseResult, UpdateOrder,
    UpdateState,
};
use api::proto::{DeployStackReply, ListRoutesRequest, ListServicesRequest, ReleaseRow};
use api::wire::StackObject;
use std::time::Instant;

/// Largest number of changed services that have a line each.
const SHOWN_MAX: usize = 12;

pub struct Report<'a> {
    client: &'a Client,
    stack: &'a str,
    /// The services before the change; only for a terminal.
    before: Vec<ServiceRow>,
    begun: Instant,
}

/// Returns the services of a stack, or none if it is new. The outcome of a deploy stands without them.
async fn services(client: &Client, stack: &str) -> Vec<ServiceRow> {
    let request = ListServicesRequest {
        stack: Some(stack.into()),
        with_health: true,
        ..ListServicesRequest::default()
    };
    service::fetch(client, request).await.unwrap_or_default()
}

impl<'a> Report<'a> {
    pub async fn begin(client: &'a Client, stack: &'a str) -> Self {
        let before = match screen::is_brief() {
            true => services(client, stack).await,
            false => Vec::new(),
        };
        Self {
            client,
            stack,
            before,
            begun: Instant::now(),
        }
    }

    /// Prints the changes and the remarks. `own` are the client's remarks.
    pub async fn changes(&self, done: &DeployStackReply, own: &[Message], mut notices: Notices) {
        let lines = match screen::is_brief() {
            true => self.summary(done, &services(self.client, self.stack).await),
            false => each_object(done),
        };
        lines.iter().for_each(screen::remark);
        own.iter()
            .chain(&done.remarks())
            .for_each(|note| notices.print(note));
        notices.finish();
    }

    fn summary(&self, done: &DeployStackReply, after: &[ServiceRow]) -> Vec<String> {
        let image = |rows: &[ServiceRow], name: &str| {
            let spec = &rows
                .iter()
                .find(|it| it.service.spec.name == name)?
                .service
                .spec;
            Some(spec.template.container.image.clone())
        };
        let (mut rows, mut others) = (Vec::new(), Vec::new());
        for (verb, objects) in [
            ("created", &done.created),
            ("updated", &done.updated),
            ("removed", &done.removed),
        ] {
            let decoded = objects.iter().map(|entry| StackObject::from_wire(entry));
            for StackObject { name, .. } in decoded.filter(|object| object.is_service()) {
                rows.push((
                    name,
                    match (image(&self.before, name), image(after, name)) {
                        (Some(old), Some(new)) if old != new => format!("{old} -> {new}"),
                        (None, Some(new)) => format!("{verb} from {new}"),
                        _ => verb.into(),
                    },
                ));
            }
            let rest = few(objects
                .iter()
                .map(String::as_str)
                .filter(|entry| !StackObject::from_wire(entry).is_service()));
            others.extend((!rest.is_empty()).then(|| format!("  Also {verb}: {rest}")));
        }
        let stack = self.stack;
        let mut lines = match (done.release, done.restores) {
            (_, Some(earlier)) => vec![format!("Rolling {stack} back to release {earlier}")],
            (Some(number), _) => vec![format!("Deploying {stack}, release {number}")],
            _ if rows.is_empty() && others.is_empty() => {
                return vec![format!("Nothing in {stack} has changed.")];
            }
            _ => vec![format!("Deploying {stack}")],
        };
        let more = rows.split_off(rows.len().min(SHOWN_MAX)).len();
        let width = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
        lines.extend(
            rows.iter()
                .map(|(name, change)| format!("  {name:width$}   {change}")),
        );
        lines.extend((more > 0).then(|| format!("  and {more} more")));
        lines.extend(others);
        let same = done
            .unchanged
            .iter()
            .filter(|entry| StackObject::from_wire(entry).is_service())
            .count();
        lines.extend((same > 0).then(|| {
            format!(
                "  {same} {} unchanged.",
                plural(same, "service is", "services are")
            )
        }));
        lines
    }

    /// Prints the result of a change that works. `line` is the one that scripts read.
    pub fn success(&self, done: &DeployStackReply, line: String) -> Result<()> {
        let Some(number) = done
            .release
            .or(done.restores)
            .filter(|_| screen::is_brief())
        else {
            return output::line(line);
        };
        let place = match few(done.urls.iter().map(String::as_str)) {
            urls if urls.is_empty() => urls,
            urls => format!(" at {urls}"),
        };
        let restored = done.restores.filter(|earlier| *earlier != number);
        let restored =
            restored.map_or_else(String::new, |earlier| format!(" (a rollback to {earlier})"));
        let seconds = self.begun.elapsed().as_secs().max(1);
        output::line(format!(
            "Release {number}{restored} is live{place} after {seconds} s."
        ))
    }
}

fn each_object(done: &DeployStackReply) -> Vec<String> {
    let lists = [
        ("created", &done.created),
        ("updated", &done.updated),
        ("removed", &done.removed),
        ("unchanged", &done.unchanged),
        ("Route:", &done.urls),
    ];
    let lines = lists
        .into_iter()
        .flat_map(|(word, all)| all.iter().map(move |it| format!("{word} {it}")));
    lines
        .chain(done.release.map(|number| format!("Release: {number}")))
        .collect()
}

/// Begins the error of a wait with the state of the release and of the site, and ends it with the way back. `number` is the
/// release that was followed.
pub async fn explain(client: &Client, stack: &str, number: Option<u32>, failure: &mut Failure) {
    let rows = services(client, stack).await;
    let history = history::fetch(client, stack).await.unwrap_or_default();
    let own = history
        .releases
        .iter()
        .find(|it| number.is_none_or(|number| it.number == number));
    let has_reached = |it: &&ReleaseRow| {
        it.known_phase()
            .is_none_or(|it| it >= ReleasePhase::Switching)
    };
    let is_applied = own.as_ref().is_none_or(has_reached);
    let release = match own.map(|it| (it.number, it.outcome())) {
        Some((_, ReleaseResult::Replaced)) if number.is_some() => return,
        Some((number, ReleaseResult::Failed)) if is_applied => {
            format!("release {number} has failed")
        }
        Some((number, ReleaseResult::Failed)) => {
            format!("release {number} has failed before it changed any service")
        }
        _ => format!("stack {stack} is not ready"),
    };
    let running = own
        .filter(has_reached)
        .or_else(|| history.releases.iter().find(has_reached));
    let is_suspect = running.is_some_and(|it| it.outcome() != ReleaseResult::Succeeded);
    if let Some(target) = history.rollback_to.filter(|_| is_suspect) {
        let purpose = format!("to take the whole stack back to release {target}");
        failure.cure = Cure::new(purpose, Command::stack_rollback(stack));
    } else if !is_applied {
        failure.cure = Cure::new("to see the state of the cluster", Command::status());
    }
    // Its tasks run, and take the route's requests.
    let is_closed = own.is_some_and(|own| {
        let mut culprits = rows.iter().filter(|it| it.service.spec.name == own.culprit);
        is_applied
            && FailureCause::try_from(own.cause()).is_ok_and(|it| it == FailureCause::Route)
            && culprits
                .any(|it| it.running > 0 && it.service.update.iter().all(|it| it.cause.is_none()))
    });
    let lasting = || {
        rows.iter()
            .filter(|it| !it.service.spec.job && it.wanted > it.completed)
    };
    let subject = |names: Vec<String>| {
        let verb = plural(names.len(), "is", "are");
        (!names.is_empty()).then(|| format!("{} {verb}", few(names.iter().map(String::as_str))))
    };
    // Visitors see the routes, so the services are named only without any.
    let names = |is_chosen: &dyn Fn(&ServiceRow) -> bool| {
        let chosen = || {
            lasting()
                .filter(|it| is_chosen(it))
                .map(|it| &it.service.spec)
        };
        let routes = chosen()
            .flat_map(|it| &it.routes)
            .filter(|it| it.redirect.is_none());
        let mut names = Vec::from_iter(routes.map(|it| it.url()));
        if names.is_empty() {
            names.extend(chosen().map(|it| it.name.clone()));
        }
        subject(names)
    };
    // The service that had a route may still serve it.
    let request = ListRoutesRequest {
        stack: stack.into(),
        ..ListRoutesRequest::default()
    };
    let routes = client.control().list_routes(request).await;
    let routes = routes.map(|it| it.into_inner().routes).unwrap_or_default();
    let has_stand_in = |row: &ServiceRow| {
        let mut own = routes
            .iter()
            .filter(|it| it.service == row.service.spec.name);
        row.running == 0 && own.any(|it| it.ready_tasks > 0)
    };
    // The old version doesn't serve the URLs that the release has added.
    let up = || {
        let served = routes.iter().filter(|it| {
            it.ready_tasks > 0 && it.route.iter().all(|route| route.redirect.is_none())
        });
        match routes.is_empty() {
            true => names(&|_| true),
            false => subject(served.map(|it| it.url.clone()).collect()),
        }
    };
    let culprit = rows
        .iter()
        .find(|row| is_applied && own.is_some_and(|own| own.culprit == row.service.spec.name));
    let update = culprit.and_then(|row| row.service.update.as_ref());
    // All its tasks were stopped. Those that return may not listen yet.
    let was_down = update
        .is_some_and(|update| matches!(update.cause, FailureCause::Crash | FailureCause::Route))
        && culprit.is_some_and(|row| {
            let at_once = row.service.spec.update.parallelism;
            (at_once == 0 || row.wanted <= at_once)
                && row.service.spec.update.order == UpdateOrder::StopFirst
                && row.service.spec.served_routes().next().is_some()
        });
    let up_text = if was_down { "coming back" } else { "still up" };
    let returning = culprit.filter(|_| {
        update.is_some_and(|update| {
            update.state == UpdateState::RollingBack && !update.cause.is_none()
        })
    });
    let returning =
        returning.map(|row| format!("{} is going back by itself", row.service.spec.name));
    let site = returning
        .or(names(&|it| it.running == 0 && !has_stand_in(it)).map(|it| format!("{it} down")))
        .or_else(|| {
            names(&|it| it.health == Some(Health::Fault) && !has_stand_in(it))
                .map(|it| format!("{it} partly or wholly down"))
        })
        // Without a release, the wait may have failed for a route.
        .or_else(|| {
            number
                .and_then(|_| up())
                .map(|it| format!("{it} {up_text}"))
        });
    match site.filter(|_| !is_closed) {
        Some(site) => failure.facts.insert(0, format!("{release}, and {site}")),
        None => failure.facts[0] = format!("{release}, and {}", failure.facts[0]),
    }
}
