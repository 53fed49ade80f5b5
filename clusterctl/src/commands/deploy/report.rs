//! The output of a deploy or a rollback: what changes, and whether the site is up afterwards.

use super::notices::Notices;
use crate::client::Client;
use crate::commands::rows::ServiceRow;
use crate::commands::{service, stack::history};
use crate::consent;
use crate::exit::Failure;
use crate::output::{self, few, plural};
use crate::screen;
use anyhow::Result;
use api::model::{
    Command, Cost, Cure, EffectKind, Message, ReleasePhase, ReleaseResult, ServiceStage,
};
use api::proto::{DeployStackReply, ListServicesRequest, ReleaseRow};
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
                let mut change = match (image(&self.before, name), image(after, name)) {
                    (Some(old), Some(new)) if old != new => format!("{old} -> {new}"),
                    (None, Some(new)) => format!("{verb} from {new}"),
                    _ => verb.into(),
                };
                if let Some(replacement) = done.replacements.get(name) {
                    change = format!("{change}, {replacement}");
                }
                rows.push((name, change));
            }
            let rest: Vec<String> = objects
                .iter()
                .filter(|entry| !StackObject::from_wire(entry).is_service())
                .map(|entry| in_words(entry))
                .collect();
            let rest = few(rest.iter().map(String::as_str));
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

    /// Returns true if a service doesn't run its tasks. One that failed before a release doesn't count for its result.
    async fn has_failing_service(&self) -> bool {
        let request = ListServicesRequest {
            stack: Some(self.stack.into()),
            with_progress: true,
            ..ListServicesRequest::default()
        };
        let rows = service::fetch(self.client, request)
            .await
            .unwrap_or_default();
        let mut progress = rows.iter().filter_map(|row| row.progress.as_ref());
        progress.any(|progress| progress.stage >= ServiceStage::Retrying)
    }

    /// Prints the result of a change that works. `result` begins the line that scripts read, and `tasks` ends it if that is true.
    pub async fn success(&self, done: &DeployStackReply, result: &str, tasks: &str) -> Result<()> {
        let Some(number) = done
            .release
            .or(done.restores)
            .filter(|_| screen::is_brief())
        else {
            if self.has_failing_service().await {
                return output::line(format!("{result}."));
            }
            return output::line(format!("{result}: {tasks}."));
        };
        let history = history::fetch(self.client, self.stack)
            .await
            .unwrap_or_default();
        let release = history
            .releases
            .into_iter()
            .find(|release| release.number == number)
            .unwrap_or_default();
        let result = if release.is_site_failing || release.live_urls.is_empty() {
            "deployed".to_owned()
        } else {
            format!(
                "live at {}",
                few(release.live_urls.iter().map(String::as_str))
            )
        };
        let restored = done.restores.filter(|earlier| *earlier != number);
        let restored =
            restored.map_or_else(String::new, |earlier| format!(" (a rollback to {earlier})"));
        let seconds = self.begun.elapsed().as_secs().max(1);
        output::line(format!(
            "Release {number}{restored} is {result} after {seconds} s."
        ))
    }
}

/// Returns an entry of a reply in the words of the manual.
fn in_words(entry: &str) -> String {
    let object = StackObject::from_wire(entry);
    match object.kind {
        "volume-policy" => format!("the protection of {}", object.name),
        "auto-update" => "automatic updates".into(),
        _ => entry.into(),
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
    let mut replacements: Vec<String> = done
        .replacements
        .iter()
        .map(|(name, replacement)| format!("{name} {replacement}"))
        .collect();
    replacements.sort();
    lines
        .chain(replacements)
        .chain(done.release.map(|number| format!("Release: {number}")))
        .collect()
}

/// Adds the leader's account of the release to the error of a wait. `number` is the release that was followed.
pub async fn explain(client: &Client, stack: &str, number: Option<u32>, failure: &mut Failure) {
    let history = history::fetch(client, stack).await.unwrap_or_default();
    let mut releases = history.releases.iter();
    let Some(own) = releases.find(|release| number.is_none_or(|number| release.number == number))
    else {
        return;
    };
    let title = match own.outcome() {
        ReleaseResult::Replaced if number.is_some() => return,
        ReleaseResult::Failed if is_applied(own) => format!("release {} has failed", own.number),
        ReleaseResult::Failed => format!(
            "release {} has failed before it changed any service",
            own.number
        ),
        _ => format!("stack {stack} is not ready"),
    };
    failure.facts[0] = format!("{title}: {}", failure.facts[0]);
    failure.facts.splice(1..1, own.aftermath.iter().cloned());

    let running = if is_applied(own) {
        Some(own)
    } else {
        releases.find(|release| is_applied(release))
    };
    let runs_bad_version = running.is_some_and(|release| {
        release.outcome() != ReleaseResult::Succeeded && !release.is_undone()
    });
    if let Some(target) = own.data_rollback_to {
        failure.cure = Cure::rollback_with_data(stack, target);
    } else if runs_bad_version && let Some(target) = history.rollback_to {
        let purpose = format!("to take the whole stack back to release {target}");
        failure.cure = Cure::new(purpose, Command::stack_rollback(stack));
    } else if own.is_undone() && !own.suspects.is_empty() {
        failure.cure = Cure::new(
            "to read all its output",
            Command::service_logs(&own.culprit),
        );
    } else if own.cause() == api::proto::FailureCause::Backup && own.commit.is_empty() {
        failure.cure = Cure {
            command: consent::repeated_with(&[EffectKind::NoRestorePoint.id(stack)]),
            cost: Cost::Data,
            ..Cure::by_hand("to go on without a way back for the data")
        };
    } else if own.is_undone() || !is_applied(own) {
        failure.cure = Cure::new("to see the state of the cluster", Command::status());
    }
}

fn is_applied(release: &ReleaseRow) -> bool {
    release
        .known_phase()
        .is_none_or(|phase| phase >= ReleasePhase::Switching)
}
